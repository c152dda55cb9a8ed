# Every manager reports the whole cluster, so the rules take one value with max or min.
groups:
  - name: tscluster
    rules:
      - alert: NoLeader
        expr: (max(swarm_manager_leader) or vector(0)) < 1
        for: 1m
        annotations: { summary: "The cluster has no leader and accepts no changes." }
      - alert: NodeDown
        expr: max by (node) (tscluster_node_up) < 1
        for: 2m
        annotations: { summary: "Node {{ $labels.node }} is down." }
      - alert: ServiceLacksTasks
        expr: max by (service) (tscluster_service_replicas_desired - tscluster_service_replicas_running) > 0
        for: 5m
        annotations: { summary: "Tasks are missing. Run: tscluster service explain {{ $labels.service }}" }
      - alert: TasksKeepFailing
        expr: max by (service, reason) (increase(tscluster_task_failures_total[15m])) > 3
        annotations: { summary: "Tasks of {{ $labels.service }} keep failing: {{ $labels.reason }}." }
      - alert: JobRunFailed
        expr: max by (service, outcome) (increase(tscluster_job_runs_total{outcome=~"failed|missed"}[1d])) > 0
        annotations: { summary: "A run failed or was missed. Run: tscluster service ps {{ $labels.service }}" }
      - alert: CertificateExpires
        expr: min by (node) (tscluster_certificate_expiry_seconds) / 86400 < 7
        annotations: { summary: "The certificate of {{ $labels.node }} expires within a week." }
