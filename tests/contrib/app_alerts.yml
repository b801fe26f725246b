# promtool test rules tests/contrib/app_alerts.yml
rule_files: [../../examples/prometheus/app_alerts.yml]
evaluation_interval: 15s
tests:
  - name: every alert fires, once for each cause
    interval: 1m
    input_series:
      - {series: 'gossip_worker_up{job="p", worker="a"}', values: 1x20}
      - {series: 'gossip_worker_up{job="p", worker="c"}', values: 0x20}
      - {series: 'gossip_worker_problems{job="p", worker="a", code="tcp"}', values: 1x20}
      - {series: 'gossip_worker_problems{job="p", worker="a", code="owner"}', values: 1x20}
      - {series: 'gossip_worker_problems{job="p", worker="a", code="overload"}', values: 1x20}
      - {series: 'gossip_worker_problems{job="p", worker="a", code="store"}', values: 1x20}
      - {series: 'gossip_worker_problems{job="p", worker="b", code="store"}', values: 1x20}
      - series: 'gossip_app_job_late_seconds{job="p", worker="a", app="shop", name="bill"}'
        values: 0+60x20
      - series: 'gossip_app_job_late_seconds{job="p", worker="b", app="shop", name="bill"}'
        values: 0+60x20
      - series: 'gossip_app_function_calls_total{job="p", worker="a", app="shop", name="add"}'
        values: 0+100x20
      - series: 'gossip_app_function_errors_total{job="p", worker="a", app="shop", name="add"}'
        values: 0+6x20
      - series: 'gossip_app_job_exceptions_total{job="p", worker="a", app="shop", name="bill"}'
        values: 0x10 1x10
      - series: 'gossip_app_job_timeouts_total{job="p", worker="a", app="shop", name="mail"}'
        values: 0x10 1x10
      - series: 'gossip_app_limit_unsure_total{job="p", worker="a", app="shop", name="logins"}'
        values: 0+1x20
      - {series: 'gossip_worker_problems{job="p", worker="a", code="function-error"}', values: 1x20}
      - {series: 'gossip_worker_problems{job="p", worker="a", code="handover"}', values: 1x20}
      - {series: 'gossip_worker_problems{job="p", worker="a", code="task-error"}', values: 1x20}
      - {series: 'gossip_worker_problems{job="p", worker="a", code="task-stuck"}', values: 1x20}
      - {series: 'gossip_worker_problems{job="p", worker="a", code="service"}', values: 1x20}
      - {series: 'gossip_worker_problems{job="p", worker="b", code="task-error"}', values: 1x20}
      - series: 'gossip_app_task_waiting{job="p", worker="a", app="shop", name="poll"}'
        values: 4x20
      - series: 'gossip_service_attempts_total{job="p", worker="a", service="web"}'
        values: 0+100x20
      - series: 'gossip_service_errors_total{job="p", worker="a", service="web"}'
        values: 0+6x20
      # A service without instances has errors, but no attempts.
      - series: 'gossip_service_attempts_total{job="p", worker="a", service="gone"}'
        values: 0x20
      - series: 'gossip_service_errors_total{job="p", worker="a", service="gone"}'
        values: 0+6x20
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="GossipWorkerSilent"}', value: 1}
          - {labels: '{alertname="GossipWorkerCutOff"}', value: 1}
          - {labels: '{alertname="GossipKeysCannotMove"}', value: 1}
          - {labels: '{alertname="GossipStoreFailing"}', value: 1}
          - {labels: '{alertname="GossipOverloaded"}', value: 1}
          - {labels: '{alertname="GossipCallsFailing"}', value: 1}
          - {labels: '{alertname="GossipJobLate"}', value: 1}
          - {labels: '{alertname="GossipJobFailing"}', value: 2}
          - {labels: '{alertname="GossipLimitUnsure"}', value: 1}
          - {labels: '{alertname="GossipFunctionSick"}', value: 1}
          - {labels: '{alertname="GossipHandoverFailing"}', value: 1}
          - {labels: '{alertname="GossipTaskFailing"}', value: 1}
          - {labels: '{alertname="GossipTaskStuck"}', value: 1}
          - {labels: '{alertname="GossipTasksWaiting"}', value: 1}
          - {labels: '{alertname="GossipRequestsFailing"}', value: 2}
          - {labels: '{alertname="GossipInstanceFailing"}', value: 1}
    alert_rule_test:
      - eval_time: 15m
        alertname: GossipStoreFailing
        exp_alerts:
          - exp_labels: {severity: page, job: p}
            exp_annotations:
              summary: The store of p fails at 2 workers.
              description: See its error with `gossip app`.

  - name: a deploy fires none, nor do a few errors
    interval: 15s
    input_series:
      - {series: 'gossip_worker_up{job="p", worker="old"}', values: 1x40 0 stale}
      - {series: 'gossip_worker_up{job="p", worker="new"}', values: _x40 1x40}
      - {series: 'gossip_worker_problems{job="p", worker="new", code="owner"}', values: _x40 1 0x39}
      - series: 'gossip_app_function_calls_total{job="p", worker="old", app="shop", name="add"}'
        values: 0+100x40 stale
      - series: 'gossip_app_function_errors_total{job="p", worker="old", app="shop", name="add"}'
        values: 0+4x40 stale
      - series: 'gossip_app_limit_unsure_total{job="p", worker="new", app="shop", name="logins"}'
        values: _x40 0 3x39
      - {series: 'gossip_worker_problems{job="p", worker="a", code="task-error"}', values: 0x9 1x8 0x62}
      - {series: 'gossip_worker_problems{job="p", worker="a", code="task-stuck"}', values: 0x9 1x3 0x67}
      - {series: 'gossip_worker_problems{job="p", worker="a", code="service"}', values: 0x9 1x8 0x62}
      - series: 'gossip_app_task_waiting{job="p", worker="a", app="shop", name="poll"}'
        values: _x40 9x3 0x36
      - series: 'gossip_service_attempts_total{job="p", worker="a", service="web"}'
        values: 0+100x80
      - series: 'gossip_service_errors_total{job="p", worker="a", service="web"}'
        values: 0+4x80
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[20m])
        eval_time: 20m
        exp_samples: []
