# A web app with PostgreSQL, Redis, a worker, a migration and uploads. It has no login. In this folder:
#   DB_PASSWORD=... tscluster stack deploy --build
name: orders

x-app: &app
  build: { context: ., target: app }
  environment: { RELEASE: "${RELEASE:-1}" }
  secrets: [db_password]
  depends_on:
    migrate: { condition: service_completed_successfully }

x-check: &check { interval: 10s, start_period: 2m, start_interval: 1s }

services:
  web:
    <<: *app
    healthcheck: { <<: *check, test: "wget -qO- http://127.0.0.1:8000/" }
    x-routes:
      - { host: orders.internal, port: 8000, tls: internal }
    # Without the route of `files`, as during a rename, uploads arrive here. They must fail, not vanish.
    read_only: true
    tmpfs: [/tmp]
    deploy:
      replicas: 2
      update_config: { failure_action: rollback }

  # `files` and `worker` share a folder, and so a node. `web` has no volume, and runs anywhere.
  files:
    <<: *app
    healthcheck: { <<: *check, test: "wget -qO- http://127.0.0.1:8000/" }
    volumes: ["uploads:/uploads"]
    x-routes:
      - { host: orders.internal, path: /uploads, port: 8000, tls: internal }

  worker:
    <<: *app
    command: python3 worker.py
    stop_signal: SIGINT
    volumes: ["uploads:/uploads:ro"]

  migrate:
    <<: *app
    command: python3 migrate.py
    restart: "no"
    depends_on:
      db: { condition: service_healthy }

  db:
    build: { context: ., target: db }
    healthcheck: { <<: *check, test: "pg_isready -h 127.0.0.1" }
    secrets: [db_password]
    volumes: ["./data:/var/lib/postgresql"]
    stop_grace_period: 1m

  redis:
    build: { context: ., target: redis }
    volumes: ["queue:/var/lib/redis"]

volumes:
  queue:
  uploads:

secrets:
  db_password: { environment: DB_PASSWORD }
