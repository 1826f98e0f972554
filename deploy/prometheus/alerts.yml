# Rules for Prometheus. The targets of a job are nodes of one cluster, but need not be all of them.
groups:
  - name: mumbai-gossip
    rules:
      - alert: GossipClusterSplit
        # Another node sees more members, or there are more nodes with HTTP than this one sees.
        expr: |
          mumbai_gossip_members{state="alive"} < on (job) group_left () max by (job) (mumbai_gossip_members{state="alive"})
          or mumbai_gossip_members{state="alive"} + 1 < on (job) group_left () count by (job) (mumbai_gossip_members{state="alive"})
        for: 2m
        annotations:
          summary: "{{ $labels.instance }} sees only some of the members"
          action: Check the seeds, the network, and that all nodes have the same cluster name and keys.
      - alert: GossipAgentIsolated
        expr: mumbai_gossip_isolated == 1
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} lost all its peers at once, so its list of services may be stale"
          action: Check the host's network and encryption keys before --isolation-timeout passes.
      - alert: GossipAgentPartitioned
        expr: mumbai_gossip_partitioned == 1 unless mumbai_gossip_isolated == 1
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} lost most of its peers at once, so its list of services may be stale"
          action: Check the network between the hosts before --isolation-timeout passes. If the hosts are gone for good, run `mumbai-gossip retire HOST`.
      - alert: GossipServiceDown
        # A service whose instances were all stopped on purpose does not count.
        expr: |
          sum without (state) (mumbai_gossip_service_instances{state=~"failing|unreachable"}) > 0
          and sum without (state) (mumbai_gossip_service_instances{state="passing"}) == 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} sees no passing instance of {{ $labels.service }}"
          action: Run `mumbai-gossip services` on that host. Remove what is gone for good with `mumbai-gossip retire HOST` or `mumbai-gossip delete --force KEY`.
      - alert: GossipOneWayPeer
        expr: mumbai_gossip_one_way_peers > 0
        for: 1m
        annotations:
          summary: "A peer of {{ $labels.instance }} sends gossip but receives none"
          action: Check the inbound firewall rules of the host that `mumbai-gossip services` shows as unreachable.
      - alert: GossipIdConflict
        expr: mumbai_gossip_id_conflict == 1
        for: 1m
        annotations:
          summary: "Another node has the id of {{ $labels.instance }}"
          action: Give each node a unique --id. The node that started later refuses registrations.
      - alert: GossipCannotSave
        # Two minutes outlast a brief stall, and the pause before a snapshot of up to 10 MB is tried again.
        expr: mumbai_gossip_unsaved_age_seconds > 120
        annotations:
          summary: "{{ $labels.instance }} cannot save its state"
          action: Check that its state directory is writable, and that the disk is neither full nor hung.
      - alert: GossipNotSynchronized
        expr: mumbai_gossip_synchronized == 0
        for: 2m
        annotations:
          summary: "{{ $labels.instance }} is not ready, because it lacks the cluster's entries"
          action: Its log names the seeds that it waits for, and the way out.
      - alert: GossipRefusesInput
        expr: rate(mumbai_gossip_refused_total{reason!~"sender.*|pong.unsolicited|seal.other-key|entry.unknown"}[5m]) > 0.1
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} refuses datagrams: {{ $labels.reason }}"
          action: Its log names the sender and the remedy. seal.time means that clocks differ.
      - alert: GossipStoreFull
        expr: mumbai_gossip_free_entries < 0.25 * mumbai_gossip_entries
        annotations:
          summary: "{{ $labels.instance }} has room for only {{ $value }} new keys"
          action: Delete unused keys, or raise --max-entries on all nodes.
      - alert: GossipTombstonesNearLimit
        # Like GossipStoreFull, it fires above 80% of the limit.
        expr: mumbai_gossip_free_tombstones < 0.25 * mumbai_gossip_tombstones
        annotations:
          summary: "{{ $labels.instance }} can remember only {{ $value }} more deletions"
          action: Delete fewer distinct keys, or raise --max-tombstones and the memory limit on all nodes. Beyond the limit, deleted keys can come back.
