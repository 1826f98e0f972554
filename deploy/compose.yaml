# Three nodes on this host, from a checkout:
#
#   mkdir deploy/keys && (umask 077; openssl rand -hex 32 > deploy/keys/cluster.key)
#   sudo chown -R 65532 deploy/keys
#   export MUMBAI_GOSSIP_HTTP_TOKEN=$(openssl rand -hex 32)
#   docker compose -f deploy/compose.yaml up --build --detach
#   curl -H "Authorization: Bearer $MUMBAI_GOSSIP_HTTP_TOKEN" http://localhost:7100/members
#
# The nodes run as user 65532, who must own the encryption key. With rootless Podman, replace `sudo` by `podman unshare`.
x-node: &node
  image: localhost/mumbai-gossip
  pull_policy: never
  command:
    - run
    - --id=@hostname
    - --host=0.0.0.0
    - --port=9100
    - --seed=gossip:9100
    - --key-file=/keys/cluster.key
    - --state-dir=/state
    - --http=[::]:7100
  restart: on-failure
  # After a burst of writes, the handoff can take 20 seconds.
  stop_grace_period: 25s
  # This command fails until the node is ready.
  healthcheck: {test: [CMD, mumbai-gossip, services], interval: 5s}

# All nodes share the alias `gossip`, by which they find each other. Each node advertises its second alias, because its
# host name gets another address on every network that you add.
services:
  node-0:
    <<: *node
    build: {context: .., dockerfile: deploy/Containerfile}
    pull_policy: build
    hostname: node-0
    networks: {default: {aliases: [gossip, gossip-0]}}
    environment: {MUMBAI_GOSSIP_ADVERTISE: gossip-0, MUMBAI_GOSSIP_HTTP_TOKEN: "${MUMBAI_GOSSIP_HTTP_TOKEN:?see the first lines of this file}"}
    volumes: ["state-0:/state", "./keys:/keys:ro"]
    ports: ["127.0.0.1:7100:7100"]
  node-1:
    <<: *node
    depends_on: [node-0]
    hostname: node-1
    networks: {default: {aliases: [gossip, gossip-1]}}
    environment: {MUMBAI_GOSSIP_ADVERTISE: gossip-1, MUMBAI_GOSSIP_HTTP_TOKEN: "${MUMBAI_GOSSIP_HTTP_TOKEN}"}
    volumes: ["state-1:/state", "./keys:/keys:ro"]
  node-2:
    <<: *node
    depends_on: [node-0]
    hostname: node-2
    networks: {default: {aliases: [gossip, gossip-2]}}
    environment: {MUMBAI_GOSSIP_ADVERTISE: gossip-2, MUMBAI_GOSSIP_HTTP_TOKEN: "${MUMBAI_GOSSIP_HTTP_TOKEN}"}
    volumes: ["state-2:/state", "./keys:/keys:ro"]

volumes: {state-0: {}, state-1: {}, state-2: {}}
