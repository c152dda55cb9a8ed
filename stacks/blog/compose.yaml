# nginx and PHP-FPM on one volume, with MariaDB. It has no login. In this folder:
#   DB_PASSWORD=... tscluster stack deploy --build blog
services:
  nginx:
    build: { context: ., target: nginx }
    volumes: ["pages:/srv/pages:ro"]
    ports: ["8081:80"]

  php:
    build: { context: ., target: php }
    environment: { RELEASE: "${RELEASE:-1}" }
    secrets: [db_password]
    volumes: ["pages:/srv/pages"]
    deploy: { replicas: 2 }

  db:
    build: { context: ., target: db }
    healthcheck: { test: "mariadb-admin ping", interval: 10s, start_period: 2m, start_interval: 1s }
    secrets: [db_password]
    volumes: ["db:/var/lib/mysql"]
    stop_grace_period: 1m

volumes:
  db:
  pages:
    x-one-node: true # without it, the replicas of `php` get a folder on each of their nodes

secrets:
  db_password: { environment: DB_PASSWORD }
