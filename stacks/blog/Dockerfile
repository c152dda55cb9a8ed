FROM docker.io/library/debian:13-slim AS base
ENV DEBIAN_FRONTEND=noninteractive LANG=C.UTF-8
RUN apt-get update

FROM base AS db
RUN apt-get install -y --no-install-recommends mariadb-server \
 && rm -rf /var/lib/mysql && install -d -o mysql /var/lib/mysql /run/mysqld
COPY start-db /usr/bin/
USER mysql
CMD ["sh", "/usr/bin/start-db"]

FROM base AS php
RUN apt-get install -y --no-install-recommends php8.4-fpm php8.4-mysql && install -d -o www-data /srv/pages
COPY posts.php /srv/
STOPSIGNAL SIGQUIT
CMD ["php-fpm8.4", "--nodaemonize", "--force-stderr"]

FROM base AS nginx
RUN apt-get install -y --no-install-recommends nginx
STOPSIGNAL SIGQUIT
CMD ["nginx"]
