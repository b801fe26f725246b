# A pool in every trouble that examples/prometheus/alerts.yml knows, and one in none:
# promtool test rules tests/agent/alerts.yml
rule_files: [../../examples/prometheus/alerts.yml]
evaluation_interval: 1m
tests:
  - name: every alert fires, once for each cause
    interval: 1m
    input_series:
      - {series: 'up{job="p", instance="a"}', values: 1x30}
      - {series: 'up{job="p", instance="b"}', values: 1x30}
      - {series: 'gossip_members{job="p", instance="a", status="alive"}', values: 1x30}
      - {series: 'gossip_members{job="p", instance="b", status="alive"}', values: 2x30}
      - {series: 'gossip_members{job="p", instance="b", status="failed"}', values: 1x30}
      - {series: 'gossip_probes_total{job="p", instance="a", result="direct"}', values: 0+60x30}
      - {series: 'gossip_probes_total{job="p", instance="a", result="tcp"}', values: 0+60x30}
      - {series: 'gossip_dropped_total{job="p", instance="a", reason="decrypt"}', values: 0+9x30}
      - {series: 'gossip_member_flaps{job="p", instance="a", member="web-1"}', values: 3x30}
      - {series: 'gossip_member_flaps{job="p", instance="b", member="web-1"}', values: 4x30}
      - {series: 'gossip_health_score{job="p", instance="a"}', values: 5x30}
      - {series: 'gossip_kernel_drops_total{job="p", instance="a"}', values: 0+9x30}
      - {series: 'gossip_raft_majority{job="p", instance="a"}', values: 0x30}
      - {series: 'gossip_raft_voters{job="p", instance="a"}', values: 3x30}
      - {series: 'gossip_raft_failure_tolerance{job="p", instance="a"}', values: 0x30}
      - {series: 'gossip_raft_conflict{job="p", instance="a"}', values: 1x30}
      - {series: 'gossip_raft_majority{job="p", instance="b"}', values: 0x30}
      - {series: 'gossip_agent_write_successful{job="p", instance="a"}', values: 0x30}
      - {series: 'gossip_agent_reload_successful{job="p", instance="a"}', values: 0x30}
      - {series: 'gossip_http_certificate_days{job="p", instance="a"}', values: 3x30}
      - {series: 'gossip_services{job="p", instance="a", status="critical"}', values: 1x30}
      - series: 'gossip_service_instances{job="p", instance="a", service="db", status="passing"}'
        values: 0x30
      - series: 'gossip_service_instances{job="p", instance="b", service="db", status="passing"}'
        values: 0x30
      - series: 'gossip_service_instances{job="p", instance="b", service="db", status="critical"}'
        values: 2x30
      - {series: 'gossip_services{job="large", instance="c", status="critical"}', values: 7x30}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="GossipServiceDown"}', value: 1}
          - {labels: '{alertname="GossipServicesDown"}', value: 1}
          - {labels: '{alertname="GossipNoMajority"}', value: 1}
          - {labels: '{alertname="GossipNoFailureTolerance"}', value: 1}
          - {labels: '{alertname="GossipTwoRaftGroups"}', value: 1}
          - {labels: '{alertname="GossipPoolSplit"}', value: 1}
          - {labels: '{alertname="GossipMemberFailed"}', value: 1}
          - {labels: '{alertname="GossipUdpBlocked"}', value: 1}
          - {labels: '{alertname="GossipWrongKey"}', value: 1}
          - {labels: '{alertname="GossipFlapping"}', value: 1}
          - {labels: '{alertname="GossipUnhealthy"}', value: 1}
          - {labels: '{alertname="GossipPacketsLost"}', value: 1}
          - {labels: '{alertname="GossipNotWritten"}', value: 1}
          - {labels: '{alertname="GossipCertificateEnds"}', value: 1}
          - {labels: '{alertname="GossipNotReloaded"}', value: 1}
    alert_rule_test:
      - eval_time: 25m
        alertname: GossipFlapping
        exp_alerts:
          - exp_labels: {severity: ticket, job: p, member: web-1}
            exp_annotations:
              summary: web-1 failed and came back 4 times in an hour.
              description: Ask for the cause with `gossip why web-1`.
      - eval_time: 25m
        alertname: GossipServiceDown
        exp_alerts:
          - exp_labels: {severity: page, job: p, service: db}
            exp_annotations:
              summary: No instance of db in p is healthy.
              description: See the reasons with `gossip services db`.

  - name: a pool in health has none, nor one in which a single agent is behind
    interval: 1m
    input_series:
      - {series: 'up{job="p", instance="a"}', values: 1x30}
      - {series: 'gossip_members{job="p", instance="a", status="alive"}', values: 1x30}
      - {series: 'gossip_members{job="p", instance="a", status="failed"}', values: 0x30}
      - {series: 'gossip_raft_majority{job="p", instance="a"}', values: 1x30}
      - {series: 'gossip_raft_voters{job="p", instance="a"}', values: 1x30}
      - {series: 'gossip_raft_failure_tolerance{job="p", instance="a"}', values: 0x30}
      - {series: 'gossip_raft_conflict{job="p", instance="a"}', values: 0x30}
      - {series: 'gossip_raft_leader{job="p", instance="a"}', values: 1x30}
      - {series: 'gossip_raft_majority{job="p", instance="b"}', values: 0x30}
      - {series: 'gossip_agent_write_successful{job="p", instance="a"}', values: 1x30}
      - {series: 'gossip_agent_reload_successful{job="p", instance="a"}', values: 1x30}
      - {series: 'gossip_http_certificate_days{job="p", instance="a"}', values: 60x30}
      - {series: 'gossip_services{job="p", instance="a", status="critical"}', values: 0x30}
      - series: 'gossip_service_instances{job="p", instance="a", service="db", status="warning"}'
        values: 1x30
      - series: 'gossip_service_instances{job="p", instance="b", service="db", status="passing"}'
        values: 0x30
    promql_expr_test:
      - expr: ALERTS
        eval_time: 25m
        exp_samples: []
