# Three members of etcd, for three nodes or more. In this folder: tscluster stack deploy --build etcd
services:
  member:
    build: { context: ., target: etcd }
    # Members find each other by these names, which resolve before they are healthy.
    hostname: "etcd-{{.Task.Slot}}"
    environment:
      RELEASE: ${RELEASE:-1}
      ETCD_NAME: "etcd-{{.Task.Slot}}"
      ETCD_DATA_DIR: /var/lib/etcd/data
      ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
      ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
      ETCD_ADVERTISE_CLIENT_URLS: "http://etcd-{{.Task.Slot}}:2379"
      ETCD_INITIAL_ADVERTISE_PEER_URLS: "http://etcd-{{.Task.Slot}}:2380"
      ETCD_INITIAL_CLUSTER: etcd-1=http://etcd-1:2380,etcd-2=http://etcd-2:2380,etcd-3=http://etcd-3:2380
    # It passes only with a quorum, so an update waits until the member has joined again.
    healthcheck: { test: "etcdctl endpoint health", interval: 10s, start_period: 2m, start_interval: 2s }
    volumes: ["data:/var/lib/etcd"]
    # Whoever reaches a node can read and write all keys. Remove this if only services use them.
    ports: ["0.0.0.0:2379:2379"]
    deploy:
      replicas: 3
      placement: { max_replicas_per_node: 1 } # a lost host then costs one member

volumes:
  data:
    name: "etcd-{{.Task.Slot}}"
