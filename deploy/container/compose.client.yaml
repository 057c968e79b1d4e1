# A web server with a client agent, added to the three servers of compose.yaml:
#
#   docker compose -f deploy/container/compose.yaml -f deploy/container/compose.client.yaml up --build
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
      ROLLCALL_LOCAL_CONFIG: |
        {"service": {"name": "web", "port": 80, "check": {"http": "http://127.0.0.1:80/", "interval": "5s"}}}
    volumes: ["web-agent:/var/lib/rollcall"]
  web:
    image: nginx
    network_mode: service:web-agent

volumes:
  web-agent:
