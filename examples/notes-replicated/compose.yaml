name: notes

x-member: &member
  build: db
  init: true
  restart: always
  stop_grace_period: 60s
  shm_size: 256m
  healthcheck:
    test: [CMD, member, health]
    interval: 30s
    # Five failures span two minutes, which outlasts the change to a new primary.
    retries: 5
    start_period: 10m
  x-fnd:
    replica_group: db
    primary_check: ':8008/primary'

x-environment: &environment
  MEMBERS: pg1 pg2 pg3
  PGPASSWORD: ${DB_PASSWORD:?}
  REPLICATION_PASSWORD: ${REPLICATION_PASSWORD:?}

services:
  web:
    build: ../notes/web
    ports: ['3000:3000']
    environment:
      DATABASE_URL: postgres://postgres:${DB_PASSWORD}@db:5432/postgres
    depends_on:
      pg1: { condition: service_healthy }
      pg2: { condition: service_healthy }
      pg3: { condition: service_healthy }
    restart: always
    x-fnd:
      host: notes.example.com
  pg1:
    <<: *member
    environment: { <<: *environment, MEMBER: pg1 }
    volumes: ['pg1:/data']
  pg2:
    <<: *member
    environment: { <<: *environment, MEMBER: pg2 }
    volumes: ['pg2:/data']
  pg3:
    <<: *member
    environment: { <<: *environment, MEMBER: pg3 }
    volumes: ['pg3:/data']

volumes:
  pg1:
  pg2:
  pg3:
