FROM docker.io/library/debian:13-slim AS base
ENV DEBIAN_FRONTEND=noninteractive LANG=C.UTF-8
RUN apt-get update

FROM base AS postgres
RUN mkdir /etc/postgresql-common && echo 'create_main_cluster = false' >/etc/postgresql-common/createcluster.conf \
 && apt-get install -y --no-install-recommends postgresql-17
# The volumes outlast this image, so their owner must not depend on the order of packages.
RUN usermod --uid 5432 postgres && groupmod --gid 5432 postgres \
 && install -d -o postgres -g postgres /data /run/postgresql \
 && apt-get install -y --no-install-recommends patroni python3-etcd etcd-server etcd-client haproxy busybox curl
# Another date makes the builder repeat the next step, which takes Debian's updates. Add your own packages to it.
ARG UPDATED=2027-01-01
RUN apt-get update && apt-get upgrade -y --with-new-pkgs --no-install-recommends \
 && apt-get install -y --no-install-recommends locales \
 && echo 'en_US.UTF-8 UTF-8' >>/etc/locale.gen && locale-gen
ENV PATH=/usr/lib/postgresql/17/bin:/usr/sbin:/usr/bin PYTHONUNBUFFERED=1
USER postgres
