# Written by `mumbai-gossip follow`. Put it into the directory of Traefik's file provider.
http:
  routers:
    api: {rule: "PathPrefix(`/`)", service: api, middlewares: [api-retry]}
  middlewares:
    # A host that has just died stays in the list for a while, and a retry can go to the same server again.
    # `initialInterval` adds a random delay. Without it, retries stay in step with steady traffic, and the round robin
    # gives them the dead host every time. Traefik retries only requests that it has not sent yet.
    # Avoid `passiveHealthCheck`: it also counts 5xx responses, so a few bad requests can take out every server.
    api-retry: {retry: {attempts: 20, initialInterval: 100ms}}
  serversTransports:
    api: {forwardingTimeouts: {dialTimeout: 1s, responseHeaderTimeout: 60s}}
  services:
    api:
      loadBalancer:
        serversTransport: api
        servers: [{% for address in addresses %}{url: "http://{{ address }}"}, {% endfor %}]
