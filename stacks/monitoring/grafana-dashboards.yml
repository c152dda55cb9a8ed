apiVersion: 1
providers:
  - { name: tscluster, type: file, options: { path: /etc/grafana/dashboards } }
