# Three nodes of fnd on one machine. In a release folder:
#   docker build -t fnd . && docker compose up -d
# docs/topics/installing.md says what the added privileges give up.
x-node: &node
  image: fnd
  restart: unless-stopped
  stop_grace_period: 90s
  cap_add: [SYS_ADMIN, SYS_PTRACE, LEASE, NET_ADMIN]
  security_opt: [apparmor=unconfined]

x-settings: &settings
  FND_REQUIRE_ISOLATION: "1"

x-join: &join
  FND_JOIN: n1:8081
  FND_JOIN_TOKEN_FILE: /join/token

services:
  # Nodes advertise their names, because a restart may give the containers other addresses.
  n1:
    <<: *node
    hostname: n1
    environment:
      <<: *settings
      FND_ADVERTISE: n1
    ports: ["9081:8080", "127.0.0.1:18080:18080"]
    volumes: ["n1:/var/lib/fnd"]

  n2:
    <<: *node
    hostname: n2
    environment:
      <<: [*settings, *join]
      FND_ADVERTISE: n2
    ports: ["9082:8080"]
    volumes: ["n2:/var/lib/fnd", "join:/join:ro"]
    depends_on:
      join-token: { condition: service_completed_successfully }

  n3:
    <<: *node
    hostname: n3
    environment:
      <<: [*settings, *join]
      FND_ADVERTISE: n3
    ports: ["9083:8080"]
    volumes: ["n3:/var/lib/fnd", "join:/join:ro"]
    depends_on:
      join-token: { condition: service_completed_successfully }

  # Gets a join token from n1 at the first start. Members need none, so later starts do not wait.
  join-token:
    image: fnd
    depends_on: [n1]
    environment:
      FND_URL: http://n1:8080
      # The token stays on Docker's network, within this machine.
      FND_ALLOW_HTTP: "1"
      FND_TOKEN_FILE: /var/lib/fnd/admin.token
    volumes: ["n1:/var/lib/fnd:ro", "join:/join"]
    entrypoint:
      - /bin/sh
      - -c
      - |
        umask 077
        for attempt in $$(seq 60); do
          [ -s /join/token ] && exit
          [ -s $$FND_TOKEN_FILE ] && fnd join-tokens create --ttl 1h >/join/token && exit
          sleep 1
        done
        echo 'n1 gave no join token; see: docker compose logs n1' >&2
        exit 1

volumes:
  n1:
  n2:
  n3:
  join:
