# promtool test rules deploy/prometheus/alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      # Three nodes and 100 members without HTTP. c has lost them all.
      - {series: 'mumbai_gossip_members{job="gossip", instance="a", state="alive"}', values: 102x10}
      - {series: 'mumbai_gossip_members{job="gossip", instance="b", state="alive"}', values: 102x10}
      - {series: 'mumbai_gossip_members{job="gossip", instance="c", state="alive"}', values: 2x10}
      - {series: 'mumbai_gossip_members{job="gossip", instance="a", state="dead"}', values: 0x10}
      - {series: 'mumbai_gossip_members{job="gossip", instance="c", state="dead"}', values: 100x10}
      # Another cluster, in two halves of the same size.
      - {series: 'mumbai_gossip_members{job="halves", instance="d", state="alive"}', values: 1x10}
      - {series: 'mumbai_gossip_members{job="halves", instance="e", state="alive"}', values: 1x10}
      - {series: 'mumbai_gossip_members{job="halves", instance="f", state="alive"}', values: 1x10}
      - {series: 'mumbai_gossip_members{job="halves", instance="g", state="alive"}', values: 1x10}
      # A third one is complete: one of its nodes was stopped.
      - {series: 'mumbai_gossip_members{job="complete", instance="h", state="alive"}', values: 2x4 1x5}
      - {series: 'mumbai_gossip_members{job="complete", instance="i", state="alive"}', values: 2x4 1x5}
      - {series: 'mumbai_gossip_members{job="complete", instance="j", state="alive"}', values: 2x4 stale}
      # b recovers within a minute.
      - {series: 'mumbai_gossip_isolated{instance="b"}', values: 0x8 1 0}
      - {series: 'mumbai_gossip_isolated{instance="c"}', values: 0x4 1x5}
      # An isolated agent is partitioned too, but gets only one alert.
      - {series: 'mumbai_gossip_partitioned{instance="c"}', values: 0x4 1x5}
      - {series: 'mumbai_gossip_partitioned{instance="d"}', values: 0x4 1x5}
      # api is down, web still has a passing instance, and old was stopped on purpose.
      - {series: 'mumbai_gossip_service_instances{instance="a", service="api", state="passing"}', values: 2x4 0x5}
      - {series: 'mumbai_gossip_service_instances{instance="a", service="api", state="failing"}', values: 0x4 1x5}
      - {series: 'mumbai_gossip_service_instances{instance="a", service="api", state="unreachable"}', values: 0x4 1x5}
      - {series: 'mumbai_gossip_service_instances{instance="a", service="web", state="passing"}', values: 1x10}
      - {series: 'mumbai_gossip_service_instances{instance="a", service="web", state="failing"}', values: 1x10}
      - {series: 'mumbai_gossip_service_instances{instance="a", service="old", state="passing"}', values: 0x10}
      - {series: 'mumbai_gossip_service_instances{instance="a", service="old", state="failing"}', values: 0x10}
      - {series: 'mumbai_gossip_service_instances{instance="a", service="old", state="deregistered"}', values: 2x10}
      - {series: 'mumbai_gossip_one_way_peers{instance="a"}', values: 0x4 1x5}
      - {series: 'mumbai_gossip_id_conflict{instance="a"}', values: 0x4 1x5}
      # b's disk has been stalled only briefly.
      - {series: 'mumbai_gossip_unsaved_age_seconds{instance="a"}', values: 0+60x10}
      - {series: 'mumbai_gossip_unsaved_age_seconds{instance="b"}', values: 0x8 30 90}
      - {series: 'mumbai_gossip_synchronized{instance="a"}', values: 1x10}
      - {series: 'mumbai_gossip_synchronized{instance="b"}', values: 0x10}
      # Answers to forgotten probes are usual.
      - {series: 'mumbai_gossip_refused_total{instance="a", reason="pong.unsolicited"}', values: 0+60x10}
      - {series: 'mumbai_gossip_refused_total{instance="a", reason="seal.key"}', values: 0+60x10}
      - {series: 'mumbai_gossip_entries{instance="a"}', values: 50000x10}
      - {series: 'mumbai_gossip_free_entries{instance="a"}', values: 15536x10}
      # Registrations of writers that are away take the rest.
      - {series: 'mumbai_gossip_entries{instance="b"}', values: 30000x10}
      - {series: 'mumbai_gossip_free_entries{instance="b"}', values: 5536x10}
      - {series: 'mumbai_gossip_tombstones{instance="a"}', values: 850000x10}
      - {series: 'mumbai_gossip_free_tombstones{instance="a"}', values: 198576x10}
      - {series: 'mumbai_gossip_tombstones{instance="b"}', values: 830000x10}
      - {series: 'mumbai_gossip_free_tombstones{instance="b"}', values: 218576x10}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="GossipClusterSplit", alertstate="firing", job="gossip", instance="c", state="alive"}', value: 1}
          - {labels: 'ALERTS{alertname="GossipClusterSplit", alertstate="firing", job="halves", instance="d", state="alive"}', value: 1}
          - {labels: 'ALERTS{alertname="GossipClusterSplit", alertstate="firing", job="halves", instance="e", state="alive"}', value: 1}
          - {labels: 'ALERTS{alertname="GossipClusterSplit", alertstate="firing", job="halves", instance="f", state="alive"}', value: 1}
          - {labels: 'ALERTS{alertname="GossipClusterSplit", alertstate="firing", job="halves", instance="g", state="alive"}', value: 1}
          - {labels: 'ALERTS{alertname="GossipAgentIsolated", alertstate="firing", instance="c"}', value: 1}
          - {labels: 'ALERTS{alertname="GossipAgentPartitioned", alertstate="firing", instance="d"}', value: 1}
          - {labels: 'ALERTS{alertname="GossipServiceDown", alertstate="firing", instance="a", service="api"}', value: 1}
          - {labels: 'ALERTS{alertname="GossipOneWayPeer", alertstate="firing", instance="a"}', value: 1}
          - {labels: 'ALERTS{alertname="GossipIdConflict", alertstate="firing", instance="a"}', value: 1}
          - {labels: 'ALERTS{alertname="GossipCannotSave", alertstate="firing", instance="a"}', value: 1}
          - {labels: 'ALERTS{alertname="GossipNotSynchronized", alertstate="firing", instance="b"}', value: 1}
          - {labels: 'ALERTS{alertname="GossipRefusesInput", alertstate="firing", instance="a", reason="seal.key"}', value: 1}
          - {labels: 'ALERTS{alertname="GossipStoreFull", alertstate="firing", instance="b"}', value: 1}
          - {labels: 'ALERTS{alertname="GossipTombstonesNearLimit", alertstate="firing", instance="a"}', value: 1}
  - name: GossipServiceDown keeps firing when the host of a failing instance dies, until the instance is removed
    interval: 1m
    input_series:
      - {series: 'mumbai_gossip_service_instances{instance="a", service="api", state="passing"}', values: 1 0x9}
      - {series: 'mumbai_gossip_service_instances{instance="a", service="api", state="failing"}', values: 0 1x3 0x5}
      - {series: 'mumbai_gossip_service_instances{instance="a", service="api", state="unreachable"}', values: 0x4 1x3 0x1}
      - {series: 'mumbai_gossip_service_instances{instance="a", service="api", state="deregistered"}', values: 0x8 1x1}
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[8m30s])
        eval_time: 10m
        # Every minute from 2 to 8.
        exp_samples: [{labels: '{alertname="GossipServiceDown", alertstate="firing", instance="a", service="api"}', value: 7}]
  - name: GossipCannotSave ends with the first save that succeeds
    interval: 1m
    input_series:
      - {series: 'mumbai_gossip_unsaved_age_seconds{instance="a"}', values: 0+60x30 0x69}
      - {series: 'mumbai_gossip_failed_saves_total{instance="a"}', values: 0+60x30 1800x69}
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[100m])
        eval_time: 100m
        # Every minute from 3 to 30.
        exp_samples: [{labels: '{alertname="GossipCannotSave", alertstate="firing", instance="a"}', value: 28}]
