# PostgreSQL with a nightly backup by restic. docs/reference/backups.md has the commands.
services:
  db:
    image: postgres:17-alpine
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/db_password
    secrets: [db_password]
    volumes:
      - data:/var/lib/postgresql/data
      - socket:/run/postgresql
      - copy:/copy

  backup:
    image: postgres:17-alpine
    x-schedule: "30 3 * * *"
    x-schedule-timeout: 2h
    x-sticky: false # it follows the database, not its own volumes
    init: true
    # Files that are read while a database writes them do not restore. pg_basebackup makes a
    # consistent copy of the volume, for which the node needs room.
    command:
      - sh
      - -ec
      - |
        rm -rf /copy/next
        pg_basebackup --username postgres --checkpoint fast --pgdata /copy/next
        cd /copy/next
        /tools/restic unlock
        /tools/restic backup .
        /tools/restic forget --host "$$(hostname)" --keep-within 7d --keep-weekly 8 --prune
        rm -rf /copy/next
    hostname: "{{.Service.Name}}" # restic groups snapshots by it
    environment:
      RESTIC_REPOSITORY_FILE: /run/secrets/restic_repository
      RESTIC_PASSWORD_FILE: /run/secrets/restic_password
      RESTIC_CACHE_DIR: /tools/cache
    secrets: [restic_repository, restic_password]
    volumes:
      - socket:/run/postgresql
      - copy:/copy
      - tools:/tools
    deploy:
      placement:
        constraints: [node.services==db]

  # PostgreSQL's image has no restic. This puts it on every node that the database may move to.
  restic:
    image: restic/restic:0.18.0
    entrypoint: [cp, -f, /usr/bin/restic, /tools/]
    volumes:
      - tools:/tools
    deploy:
      mode: global-job

# The job saves the database, so the cluster's own backups need not pause it.
volumes:
  data: { x-backup: false }
  socket: { x-backup: false }
  copy: { x-backup: false }
  tools: { x-backup: false }

secrets:
  db_password: { external: true }
  restic_repository: { external: true }
  restic_password: { external: true }
