# Alerts for a pool whose agents run with --metrics-addr, scraped as one job.
# Check them with: promtool check rules alerts.yml
groups:
  - name: gossip
    rules:
      - alert: GossipServiceDown
        expr: max by (job, service) (gossip_service_instances{status=~"passing|warning"}) == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: No instance of {{ $labels.service }} in {{ $labels.job }} is healthy.
          description: See the reasons with `gossip services {{ $labels.service }}`.

      # In a pool with more than 100 services, which have no series of their own.
      - alert: GossipServicesDown
        expr: >-
          min by (job) (gossip_services{status="critical"}) > 0
          unless on (job) gossip_service_instances
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} services of {{ $labels.job }} have no healthy instance."
          description: List them with `gossip services`.

      - alert: GossipNoMajority
        expr: max by (job) (gossip_raft_majority) == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: Keys and locks of {{ $labels.job }} cannot be changed, as no majority is left.
          description: See who is away with `gossip doctor`.

      - alert: GossipNoFailureTolerance
        expr: min by (job) (gossip_raft_failure_tolerance and gossip_raft_voters > 1) == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: The Raft group of {{ $labels.job }} loses its majority if one more voter fails.
          description: See who is away with `gossip doctor`, and start or replace that agent.

      - alert: GossipTwoRaftGroups
        expr: max by (job) (gossip_raft_conflict) == 1 or sum by (job) (gossip_raft_leader) > 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }} has two Raft groups, so two clients can hold one lock."
          description: Find their members with `gossip doctor`, and merge the groups.

      - alert: GossipPoolSplit
        expr: min by (job) (gossip_members{status="alive"}) < 0.9 * count by (job) (up == 1)
        for: 5m
        labels: {severity: page}
        annotations:
          summary: Some agents of {{ $labels.job }} see only a part of the pool.
          description: Ask one of them who does not answer it, with `gossip reachability`.

      - alert: GossipMemberFailed
        expr: max by (job) (gossip_members{status="failed"}) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} members of {{ $labels.job }} have failed and are not back."
          description: List them with `gossip members --status failed`.

      - alert: GossipUdpBlocked
        expr: >-
          sum by (job, instance) (rate(gossip_probes_total{result=~"helped|tcp"}[10m]))
          > 0.1 * sum by (job, instance) (rate(gossip_probes_total[10m]))
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} reaches members only through others or over TCP."
          description: A firewall drops its UDP packets, or theirs. See `gossip reachability`.

      - alert: GossipWrongKey
        expr: rate(gossip_dropped_total{reason="decrypt"}[10m]) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} gets packets that none of its keys opens."
          description: Somebody has another key. Compare them with `gossip keys`.

      - alert: GossipFlapping
        expr: max by (job, member) (gossip_member_flaps) >= 3
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.member }} failed and came back {{ $value }} times in an hour."
          description: Ask for the cause with `gossip why {{ $labels.member }}`.

      - alert: GossipUnhealthy
        expr: gossip_health_score > 2
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} is too slow to judge others."
          description: Look at its CPU, and at `gossip info`.

      - alert: GossipPacketsLost
        expr: increase(gossip_kernel_drops_total[10m]) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: The receive buffer of {{ $labels.instance }} overflows.
          description: Raise net.core.rmem_max, and look at `gossip info`.

      - alert: GossipNotWritten
        expr: gossip_agent_write_successful == 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} cannot write its files: is the disk full?"
          description: Its log names the file, and `gossip doctor` there the folder.

      # Certificates that are renewed every few days need a lower number.
      - alert: GossipCertificateEnds
        expr: gossip_http_certificate_days < 14
        labels: {severity: ticket}
        annotations:
          summary: The certificate of {{ $labels.instance }} ends in {{ $value | printf "%.0f" }} days.
          description: Renew the file of http_cert_file, then run `gossip reload` there.

      - alert: GossipNotReloaded
        expr: gossip_agent_reload_successful == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} could not use its new settings."
          description: Its log says why. Look at the files with `gossip validate`.
