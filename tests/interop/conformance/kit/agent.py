"""Configures the program under test, which is Rollcall or Consul, and waits until it is ready."""

from tests.interop.conformance.kit import wire
from tests.support.harness import TIMEOUT_S, until
from tests.support.ports import free_ports

NODE = "node1"
NODE_ID = "6f0bdf20-3c1b-4d2e-9a5e-0d1c2b3a4f5e"
SERVER_NODE = "server1"  # behind a client agent
# These settings concern only the agent that receives the requests.
LOCAL_SETTINGS = {"node_id", "ports", "service", "services", "check", "checks", "http_config"}
PORT_NAMES = ["http", "dns", "server", "serf_lan", "serf_wan"]
HIDDEN_REGISTRATION_S = 3


def poll(condition, timeout_s):
    """Like until(), but return whether the condition became true. A timeout is a result here."""
    try:
        until("a condition of the scenario", condition, timeout_s)
    except AssertionError:
        return False
    return True


def merge(base, overrides):
    merged = dict(base)
    for key, value in overrides.items():
        nested = isinstance(value, dict) and isinstance(merged.get(key), dict)
        merged[key] = merge(merged[key], value) if nested else value
    return merged


def configure(server, flags):
    """Give a Server that has not started the flags and settings of the recordings."""
    serf_lan, serf_wan = free_ports(2)
    disabled = {"grpc": -1, "grpc_tls": -1, "https": -1}
    server.config = {
        "node_id": NODE_ID,
        "ports": {**server.config["ports"], "serf_lan": serf_lan, "serf_wan": serf_wan, **disabled},
        "performance": {"raft_multiplier": 1},
        "disable_update_check": True,
        "use_streaming_backend": False,
    }
    mode = ["-server", "-bootstrap-expect=1", f"-data-dir={server.data_dir}"]
    server.args = [
        *([] if "-dev" in flags else mode),
        *(f"-node={NODE}", "-bind=127.0.0.1", "-client=127.0.0.1"),
        *flags,
    ]


def start_behind(server, client):
    """Turn a configured Server into a client agent of another one, and start that one."""
    shared = {key: value for key, value in client.config.items() if key not in LOCAL_SETTINGS}
    ports = {name: client.config["ports"][name] for name in ("server", "serf_wan")}
    server.config = merge(server.config, {**shared, "ports": ports})
    server.start(wait=False)
    poll(lambda: server.get("/v1/status/leader"), TIMEOUT_S)
    client.args = [arg for arg in client.args if arg not in ("-server", "-bootstrap-expect=1")]
    client.args.append(f"-retry-join={server.server_address}")


def wait_ready(server, token=""):
    """Wait for a leader, and return whether there is one.

    Then wait for the token and the node's registration. Server.wait_ready() requires the
    registration, but a scenario with ACLs and without a token cannot read it.
    """

    def get(path):
        headers = {"X-Consul-Token": token} if token else {}
        return wire.call(server.http_port, "GET", path, headers)

    def has_leader():
        reply = get("/v1/status/leader")
        return reply.status == 200 and reply.json

    def is_registered():
        if token and get("/v1/acl/token/self").status != 200:
            return False
        entry = get(f"/v1/catalog/node/{NODE}").json
        return entry and entry["Node"]["Meta"]

    if not poll(lambda: not server.running or has_leader(), TIMEOUT_S) or not server.running:
        return False
    is_hidden = not token and server.config.get("acl", {}).get("enabled")
    poll(is_registered, HIDDEN_REGISTRATION_S if is_hidden else TIMEOUT_S)
    return True
