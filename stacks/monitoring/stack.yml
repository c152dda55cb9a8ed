# Prometheus, and Grafana on port 3000 with two dashboards. See docs/monitoring.md.
# Every daemon needs --metrics-addr. Then:
#   tscluster secret create grafana_password PASSWORD_FILE
#   tscluster stack deploy -c stacks/monitoring/stack.yml monitoring
services:
  prometheus:
    image: prom/prometheus:v3.5.0
    # Only root may use the socket. Prometheus has no login, so its port is not published.
    user: root
    volumes:
      # The folder, because a restarted daemon makes a new socket.
      - /run/tscluster:/run/tscluster:ro
      - prometheus:/prometheus
    configs:
      - { source: prometheus, target: /etc/prometheus/prometheus.yml }
      - { source: alerts, target: /etc/prometheus/alerts.yml }
    deploy:
      placement:
        constraints: [node.role == manager]

  grafana:
    image: grafana/grafana:12.1.0
    environment:
      GF_SECURITY_ADMIN_PASSWORD__FILE: /run/secrets/grafana_password
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/cluster.json
    secrets: [grafana_password]
    ports: ["3000:3000"]
    volumes:
      - grafana:/var/lib/grafana
    configs:
      - { source: datasources, target: /etc/grafana/provisioning/datasources/tscluster.yml }
      - { source: dashboards, target: /etc/grafana/provisioning/dashboards/tscluster.yml }
      - { source: cluster, target: /etc/grafana/dashboards/cluster.json }
      - { source: services, target: /etc/grafana/dashboards/services.json }

volumes:
  prometheus:
  grafana:

secrets:
  grafana_password: { external: true }

configs:
  prometheus: { file: ./prometheus.yml }
  alerts: { file: ./alerts.yml }
  datasources: { file: ./grafana-datasources.yml }
  dashboards: { file: ./grafana-dashboards.yml }
  cluster: { file: ./cluster.json }
  services: { file: ./services.json }
