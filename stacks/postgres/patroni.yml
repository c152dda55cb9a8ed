# start-pg.py adds the member's name, its addresses and the password.
scope: postgres
etcd3:
  hosts: [etcd-1:2379, etcd-2:2379, etcd-3:2379]
restapi:
  listen: 0.0.0.0:8008

# Only a new database reads this part. It then lives in etcd: see "Change a setting" in README.md.
bootstrap:
  dcs:
    ttl: 20 # the least that Patroni allows; at least loop_wait + 2 * retry_timeout
    loop_wait: 2
    retry_timeout: 9
    # A commit waits for either replica, and the one that is ahead follows a dead primary.
    synchronous_mode: quorum
    synchronous_mode_strict: true
    # That replica has every commit, however far an unfinished bulk load is ahead of it.
    maximum_lag_on_failover: 1099511627776
    # The primary goes on without etcd while it reaches all other members.
    failsafe_mode: true
    # It keeps the log that an absent member will need, up to max_slot_wal_keep_size.
    member_slots_ttl: 30d
    postgresql:
      parameters: { max_connections: 100 }

postgresql:
  listen: 0.0.0.0:5432
  data_dir: /data/pg
  pgpass: /dev/shm/pgpass
  use_unix_socket: true
  use_unix_socket_repl: true
  # A former primary drops what it never acknowledged, or else copies the new one.
  use_pg_rewind: true
  remove_data_directory_on_rewind_failure: true
  basebackup: { checkpoint: fast }
  pg_hba:
    - local all,replication postgres peer
    - host all,replication all all scram-sha-256
  parameters:
    unix_socket_directories: /run/postgresql
    # These three suit a host with 1 GB of memory and 10 GB of disk.
    shared_buffers: 128MB
    jit: "off"
    max_slot_wal_keep_size: 2GB
    # A long query of a dead client would keep its locks.
    client_connection_check_interval: 2s
    # After a failover, commits wait until the remaining replica has reconnected.
    wal_retrieve_retry_interval: 1s
