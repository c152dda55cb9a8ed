# PostgreSQL on three hosts, of which any one may die. README.md says how to use it.
name: postgres

x-common: &common
  build: { context: ., target: postgres }
  init: true
  networks: [private]

x-one-on-each-host: &one-on-each-host
  replicas: 3
  placement: { max_replicas_per_node: 1 }

# An update waits for these checks, which also fail because of other members. A restart would not
# help with that, so it comes only after an hour of failures, or two for a new task.
x-patient: &patient { interval: 10s, retries: 360, start_period: 1h, start_interval: 2s }

# A dead host's connections end, and its locks with them: idle ones after 10 seconds, and others after 13. In that order,
# no lock passes from one dead session to the next. A TCP user time-out would also cut clients that read slowly.
x-find-dead-peers: &find-dead-peers
  net.ipv4.tcp_keepalive_time: 3
  net.ipv4.tcp_keepalive_intvl: 1
  net.ipv4.tcp_keepalive_probes: 7
  net.ipv4.tcp_retries2: 5

services:
  # Applications connect to this proxy. It is the only service on their network.
  primary:
    <<: *common
    command: haproxy -f /haproxy.cfg
    environment: { MEMBERS_NETWORK: "${COMPOSE_PROJECT_NAME:?}_private" }
    sysctls: *find-dead-peers
    healthcheck: { <<: *patient, test: "curl -fsS http://127.0.0.1:8404/" }
    x-progress-deadline: 2h
    networks: [private, clients]
    configs: [haproxy.cfg]
    deploy:
      replicas: 2
      placement: { max_replicas_per_node: 1 }

  pg:
    <<: *common
    command: python3 /start-pg.py
    hostname: "pg-{{.Task.Slot}}"
    environment: { PATRONICTL_CONFIG_FILE: /patroni.yml, PGPASSFILE: /dev/shm/passwords }
    sysctls: *find-dead-peers
    healthcheck:
      <<: *patient
      test: >-
        curl -fs -X OPTIONS http://127.0.0.1:8008/primary ||
        { curl -fsS -X OPTIONS 'http://127.0.0.1:8008/replica?lag=16MB' &&
        curl -sS http://127.0.0.1:8008/patroni | grep '"replication_state": "streaming"'; } ||
        { echo 'this member neither leads nor keeps up with a primary'; exit 1; }
    x-progress-deadline: 2h
    stop_grace_period: 1m
    shm_size: 256m
    secrets: [admin_password, db_password]
    volumes: ["pg:/data"]
    configs: [start-pg.py, patroni.yml]
    deploy: *one-on-each-host

  # Patroni records here which member is the primary, and which may follow it.
  etcd:
    <<: *common
    command: python3 /start-etcd.py
    hostname: "etcd-{{.Task.Slot}}"
    environment:
      # Patroni writes all the time. With etcd's defaults, that history would fill disk and memory.
      ETCD_AUTO_COMPACTION_RETENTION: 10m
      ETCD_SNAPSHOT_COUNT: 5000
      ETCD_MAX_WALS: 2
    healthcheck: { <<: *patient, test: "curl -fsS http://127.0.0.1:2379/health" }
    volumes: ["etcd:/data"]
    configs: [start-etcd.py]
    deploy: *one-on-each-host

  # Copies the database into the volume `archive`, before the cluster's backup saves that at 03:30.
  backup:
    <<: *common
    command: sh /backup.sh
    x-schedule: "30 2 * * *"
    x-schedule-timeout: 12h
    secrets: [admin_password]
    volumes: ["archive:/data"]
    configs: [backup.sh, dump-archive.sh]

  # Hands that copy back if all members are empty.
  archive:
    <<: *common
    command: busybox httpd -f -p 8080 -h /data
    volumes: ["archive:/data"]

networks:
  private: { internal: true }
  clients: { internal: true }

volumes:
  # The cluster's backup would pause the members, and a paused primary looks dead.
  pg: { name: "${COMPOSE_PROJECT_NAME:?}_pg-{{.Task.Slot}}", x-backup: false }
  etcd: { name: "${COMPOSE_PROJECT_NAME:?}_etcd-{{.Task.Slot}}", x-backup: false }
  archive:

configs:
  backup.sh: { file: backup.sh }
  dump-archive.sh: { file: dump-archive.sh }
  haproxy.cfg: { file: haproxy.cfg }
  patroni.yml: { file: patroni.yml }
  start-etcd.py: { file: start-etcd.py }
  start-pg.py: { file: start-pg.py }

secrets:
  admin_password: { environment: ADMIN_PASSWORD }
  db_password: { environment: DB_PASSWORD }
