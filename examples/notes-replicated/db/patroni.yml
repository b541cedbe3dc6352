# The script `member` adds the member's name, its addresses and the passwords.
scope: notes
log:
  level: WARNING
restapi:
  listen: 0.0.0.0:8008
etcd3:
  # Each Patroni uses only the etcd in its own container.
  hosts: ['127.0.0.1:2379']
  use_proxies: true
watchdog:
  mode: 'off'
postgresql:
  listen: 0.0.0.0:5432
  data_dir: /data/postgres
  pgpass: /tmp/pgpass
  use_unix_socket: true
  basebackup:
    checkpoint: fast
  parameters:
    unix_socket_directories: /tmp
    max_slot_wal_keep_size: 4GB
  pg_hba:
    - local all postgres peer
    - host all all all scram-sha-256
    - host replication replicator all scram-sha-256

# Only the first start reads this section. Keep it last, because `member` may cut it off.
bootstrap:
  # Text sorts as in the official image `postgres`. The Dockerfile builds this locale.
  initdb: [data-checksums, encoding: UTF8, locale: en_US.utf8]
  dcs:
    # A commit waits until a standby has it, and only that standby can become the primary.
    synchronous_mode: true
    synchronous_mode_strict: true
    # A lost primary is replaced after `ttl` seconds, for which Patroni allows no less than 20.
    ttl: 20
    loop_wait: 2
    retry_timeout: 9
    postgresql:
      use_pg_rewind: true
