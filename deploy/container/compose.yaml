# Three servers on one machine. docs/guides/containers.md shows how to create the key and the token in .env:
#
#   docker compose --env-file .env -f deploy/container/compose.yaml up --build
#
# The servers publish HTTP on 127.0.0.1, ports 8501 to 8503, and DNS on ports 8601 to 8603. The cluster
# tolerates the failure of any one server.
#
# docs/concepts/ownership.md explains two optional settings: unique_service_ids, for containers that return with
# the same service ID and a new address, and registration_scope "host", for clients such as Nomad.
name: rollcall

x-server: &server
  image: rollcall
  restart: unless-stopped
  user: "8500:8500" # without capabilities, the entrypoint cannot switch from root to this user
  stop_grace_period: 30s
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  command:
    - agent
    - -server
    - -bootstrap-expect=3
    - -data-dir=/var/lib/rollcall
    - -client=0.0.0.0
    - -retry-join=registry-1
    - -retry-join=registry-2
    - -retry-join=registry-3
  environment:
    ROLLCALL_ENCRYPT: ${ROLLCALL_ENCRYPT:?set it to 32 random bytes in base64}
    ROLLCALL_MANAGEMENT_TOKEN: ${ROLLCALL_MANAGEMENT_TOKEN:?set it to a random UUID}
    # DNS only reads names, so this token lets it resolve all of them and do nothing else.
    ROLLCALL_LOCAL_CONFIG: |
      {"acl": {"tokens": {"dns": "${ROLLCALL_MANAGEMENT_TOKEN}"}}}

services:
  registry-1:
    <<: *server
    build:
      context: ../..
      dockerfile: deploy/container/Containerfile
    hostname: registry-1
    ports: ["127.0.0.1:8501:8500", "127.0.0.1:8601:8600/udp", "127.0.0.1:8601:8600/tcp"]
    volumes: ["registry-1:/var/lib/rollcall"]
  registry-2:
    <<: *server
    hostname: registry-2
    ports: ["127.0.0.1:8502:8500", "127.0.0.1:8602:8600/udp", "127.0.0.1:8602:8600/tcp"]
    volumes: ["registry-2:/var/lib/rollcall"]
  registry-3:
    <<: *server
    hostname: registry-3
    ports: ["127.0.0.1:8503:8500", "127.0.0.1:8603:8600/udp", "127.0.0.1:8603:8600/tcp"]
    volumes: ["registry-3:/var/lib/rollcall"]

volumes:
  registry-1:
  registry-2:
  registry-3:
