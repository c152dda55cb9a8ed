FROM docker.io/library/debian:13-slim AS base
ENV DEBIAN_FRONTEND=noninteractive LANG=C.UTF-8
RUN apt-get update

FROM base AS etcd
RUN apt-get install -y --no-install-recommends etcd-server etcd-client
USER etcd
CMD ["etcd"]
