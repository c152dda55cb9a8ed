FROM docker.io/library/debian:13-slim AS base
ENV DEBIAN_FRONTEND=noninteractive LANG=C.UTF-8
RUN apt-get update

FROM base AS db
RUN mkdir /etc/postgresql-common && echo 'create_main_cluster = false' >/etc/postgresql-common/createcluster.conf \
 && apt-get install -y --no-install-recommends postgresql-17
ENV PATH=/usr/lib/postgresql/17/bin:/usr/bin PGDATA=/var/lib/postgresql/data
COPY start-db /usr/bin/
USER postgres
STOPSIGNAL SIGINT
CMD ["sh", "/usr/bin/start-db"]

FROM base AS redis
RUN apt-get install -y --no-install-recommends redis-server
USER redis
CMD ["redis-server", "--dir", "/var/lib/redis", "--protected-mode", "no", "--appendonly", "yes", "--appendfsync", "always"]

FROM base AS app
RUN apt-get install -y --no-install-recommends gunicorn python3-flask python3-psycopg2 python3-redis wget \
 && install -d -o www-data /uploads
WORKDIR /app
COPY *.py ./
USER www-data
CMD ["gunicorn", "--bind", "0.0.0.0:8000", "--threads", "32", "web:app"]
