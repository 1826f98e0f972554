# Written by `mumbai-gossip follow`. Put it into the directory of Traefik's file provider.
http:
  routers:
    api: {rule: "PathPrefix(`/`)", service: api, middlewares: [api-retry]}
  middlewares:
    # A host that has just died stays in the list for a while.
    api-retry: {retry: {attempts: 3}}
  serversTransports:
    api: {forwardingTimeouts: {dialTimeout: 1s}}
  services:
    api:
      loadBalancer:
        serversTransport: api
        servers: [{% for address in addresses %}{url: "http://{{ address }}"}, {% endfor %}]
