# Alerts for the workers of apps, scraped at one address of their metrics route.
# Check them with: promtool check rules app_alerts.yml
groups:
  - name: gossip-apps
    rules:
      # After a minute the pool marks a blocked worker as failed, and its series ends.
      - alert: GossipWorkerSilent
        expr: gossip_worker_up == 0
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.worker }} does not answer: it is blocked, or its TCP port is closed."
          description: Find out which with `gossip doctor`.

      - alert: GossipWorkerCutOff
        expr: gossip_worker_problems{code=~"tcp|udp|seeds"} > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.worker }} does not reach some members ({{ $labels.code }})."
          description: Run `gossip doctor` on its machine for the firewall rule.

      - alert: GossipKeysCannotMove
        expr: gossip_worker_problems{code="owner"} > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: Keys cannot move to or from {{ $labels.worker }}, so their calls wait.
          description: See the member at fault with `gossip app`.

      - alert: GossipStoreFailing
        expr: count by (job) (gossip_worker_problems{code="store"} > 0)
        for: 1m
        labels: {severity: page}
        annotations:
          summary: The store of {{ $labels.job }} fails at {{ $value }} workers.
          description: See its error with `gossip app`.

      - alert: GossipOverloaded
        expr: gossip_worker_problems{code="overload"} > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.worker }} refuses calls, because a function is overloaded."
          description: See which one with `gossip app`.

      - alert: GossipCallsFailing
        expr: >-
          sum by (job, app, name) (rate(gossip_app_function_errors_total[5m]))
          > 0.05 * sum by (job, app, name) (rate(gossip_app_function_calls_total[5m]))
        for: 5m
        labels: {severity: page}
        annotations:
          summary: Over 5 % of the calls of {{ $labels.name }} in {{ $labels.app }} fail.
          description: Compare its exceptions and refusals with `gossip app {{ $labels.app }}`.

      - alert: GossipJobLate
        expr: max by (job, app, name) (gossip_app_job_late_seconds) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: The job {{ $labels.name }} of {{ $labels.app }} is late, or its run hangs.
          description: See the worker at fault with `gossip app {{ $labels.app }}`.

      - alert: GossipJobFailing
        expr: >-
          sum by (job, app, name) (increase(gossip_app_job_exceptions_total[15m])) > 0
          or sum by (job, app, name) (increase(gossip_app_job_timeouts_total[15m])) > 0
        labels: {severity: ticket}
        annotations:
          summary: The job {{ $labels.name }} of {{ $labels.app }} has raised an exception, or timed out.
          description: Find its worker with `gossip app {{ $labels.app }}`, and read that log.

      - alert: GossipLimitUnsure
        expr: sum by (job, app, name) (rate(gossip_app_limit_unsure_total[2m])) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: Takes of the limit {{ $labels.name }} in {{ $labels.app }} reach no owner.
          description: Look for a blocked worker or port with `gossip doctor`.

      - alert: GossipFunctionSick
        expr: gossip_worker_problems{code=~"function-error|function-late|function-stuck"} > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: A function fails, hangs or is late at {{ $labels.worker }} ({{ $labels.code }}).
          description: See which one with `gossip app`.

      - alert: GossipHandoverFailing
        expr: count by (job) (gossip_worker_problems{code="handover"} > 0)
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: An app of {{ $labels.job }} cannot read or move entries at {{ $value }} workers.
          description: See which ones with `gossip app`.

      - alert: GossipTaskFailing
        expr: count by (job) (gossip_worker_problems{code="task-error"} > 0)
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: Tasks of {{ $labels.job }} keep failing, or cannot start, at {{ $value }} workers.
          description: See the task and the cause with `gossip app`.

      - alert: GossipTaskStuck
        expr: gossip_worker_problems{code="task-stuck"} > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: A canceled task does not end at {{ $labels.worker }}, so its key cannot move.
          description: See the task and its key with `gossip app`.

      - alert: GossipTasksWaiting
        expr: count by (job, app, name) (min_over_time(gossip_app_task_waiting[2m]) > 0)
        for: 3m
        labels: {severity: page}
        annotations:
          summary: Some keys of {{ $labels.name }} in {{ $labels.app }} have no task.
          description: Look for a full or stuck worker with `gossip app {{ $labels.app }}`.

      - alert: GossipRequestsFailing
        expr: >-
          sum by (job, service) (rate(gossip_service_errors_total[5m]))
          > 0.05 * sum by (job, service) (rate(gossip_service_attempts_total[5m]))
        for: 5m
        labels: {severity: page}
        annotations:
          summary: Over 5 % of the attempts to reach {{ $labels.service }} fail.
          description: See its instances with `gossip services`.

      # Retries hide one failing instance from the share of errors.
      - alert: GossipInstanceFailing
        expr: count by (job) (gossip_worker_problems{code="service"} > 0)
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: Requests to a service or an instance keep failing at {{ $value }} workers.
          description: See the service and the address with `gossip doctor`.
