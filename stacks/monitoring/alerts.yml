# Every manager reports the whole cluster, so the rules take one value with max.
groups:
  - name: tscluster
    rules:
      # A manager that is dead reports no problem.
      - alert: NoLeader
        expr: (max(swarm_manager_leader) or vector(0)) < 1
        for: 1m
        annotations: { summary: "The cluster has no leader and accepts no changes." }
      - alert: Problem
        expr: max by (code, kind, subject) (tscluster_problems{level!="advice"}) > 0
        for: 1m
        annotations: { summary: "{{ $labels.kind }} {{ $labels.subject }}: {{ $labels.code }}. Run: tscluster doctor" }
