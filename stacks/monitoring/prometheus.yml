global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  # The daemon of every node.
  - job_name: tscluster
    dockerswarm_sd_configs:
      - { host: "unix:///run/tscluster/tscluster.sock", role: nodes, port: 9323 }
    relabel_configs:
      - { source_labels: [__meta_dockerswarm_node_hostname], target_label: instance }

  # Each task of the services that are on this stack's network and have the label prometheus.port.
  - job_name: tasks
    dockerswarm_sd_configs:
      - { host: "unix:///run/tscluster/tscluster.sock", role: tasks }
    relabel_configs:
      - { source_labels: [__meta_dockerswarm_task_state], regex: running, action: keep }
      - { source_labels: [__meta_dockerswarm_network_name], regex: monitoring_default, action: keep }
      - { source_labels: [__meta_dockerswarm_service_label_prometheus_port], regex: '\d+', action: keep }
      - source_labels: [__address__, __meta_dockerswarm_service_label_prometheus_port]
        regex: '(.+):\d+;(\d+)'
        replacement: $1:$2
        target_label: __address__
      - { source_labels: [__meta_dockerswarm_service_name], target_label: job }
