# A web server with a client agent, added to the three servers of compose.yaml. While they run, create its token:
#
#   CONSUL_HTTP_TOKEN=$(sed -n 's/^ROLLCALL_MANAGEMENT_TOKEN=//p' .env) \
#       rollcall acl token create -http-addr=127.0.0.1:8501 -service-identity=web -node-identity=web-1:dc1
#
# Add its SecretID to .env as WEB_TOKEN, and run:
#
#   docker compose --env-file .env -f deploy/container/compose.yaml -f deploy/container/compose.client.yaml up --build
#
# Both containers share one network namespace, like two programs on one host. The web server reaches the agent at
# 127.0.0.1:8500, and the agent checks the web server at 127.0.0.1:80.
services:
  web-agent:
    image: rollcall
    depends_on: [registry-1] # builds the image
    hostname: web-1
    restart: unless-stopped
    user: "8500:8500"
    read_only: true
    tmpfs: [/tmp]
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    command:
      - agent
      - -data-dir=/var/lib/rollcall
      - -retry-join=registry-1
      - -retry-join=registry-2
      - -retry-join=registry-3
    environment:
      ROLLCALL_ENCRYPT: ${ROLLCALL_ENCRYPT:?set it to the key of the servers}
      ROLLCALL_LOCAL_CONFIG: |
        {"acl": {"tokens": {"agent": "${WEB_TOKEN:?set it to the token of web}", "default": "${WEB_TOKEN}"}},
         "service": {"name": "web", "port": 80, "check": {"http": "http://127.0.0.1:80/", "interval": "5s"}}}
    volumes: ["web-agent:/var/lib/rollcall"]
  web:
    image: nginx
    network_mode: service:web-agent

volumes:
  web-agent:
