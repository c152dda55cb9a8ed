# nginx and PHP-FPM on one volume, with MariaDB. It has no login. In this folder:
#   DB_PASSWORD=... tscluster stack deploy --build
name: blog

services:
  nginx:
    build: { context: ., target: nginx }
    volumes:
      - ./nginx.conf:/etc/nginx/nginx.conf:ro
      - ./pages:/srv/pages:ro
    ports: ["8081:80"]

  php:
    build: { context: ., target: php }
    environment: { RELEASE: "${RELEASE:-1}" }
    secrets: [db_password]
    volumes:
      - ./php-fpm.conf:/etc/php/8.4/fpm/php-fpm.conf
      - ./pages:/srv/pages
    deploy: { replicas: 2 }

  db:
    build: { context: ., target: db }
    healthcheck: { test: "mariadb-admin ping", interval: 10s, start_period: 2m, start_interval: 1s }
    secrets: [db_password]
    volumes:
      - ./init.sql:/docker-entrypoint-initdb.d/init.sql
      - ./data:/var/lib/mysql
    stop_grace_period: 1m

secrets:
  db_password: { environment: DB_PASSWORD }
