"""Commands show their effect on callers first, and ask for confirmation only at a terminal."""

import http.server
import threading

import pytest

from tests.support.harness import until
from tests.system.history.terminal import on_terminal
from tests.system.routes.split_weights import SPLIT, document, register

LOST = "Warning: No healthy instance will remain for lookups and the route a of orders."
QUESTION = "Type yes to continue"
DRAIN = ["maint", "-enable", "-service=8001"]


def passing(node):
    return [entry["Service"]["ID"] for entry in node.get("/v1/health/service/orders?passing&stale")]


def warnings(node, query="", **selection):
    return [s["Warning"] for s in node.put(f"/v1/x/impact{query}", selection)["Services"]]


def roll_back(node, lookups=True):
    register(node, 8001, "stable")
    register(node, 9001, "canary")
    node.put(SPLIT, document(stable=100, canary=0) | {"Lookups": lookups})
    return node


@pytest.mark.parametrize(
    "command",
    [
        DRAIN,
        ["maint", "-enable", "-service=orders", "-all"],
        ["maint", "-enable"],
        ["services", "deregister", "-id=8001"],
    ],
    ids=["instance", "service", "host", "deregister"],
)
def test_loss_of_the_last_usable_instance_needs_confirmation(server, command):
    node = roll_back(server())
    status, output = on_terminal(node, command, b"no\n")
    assert (status, passing(node)) == (1, ["8001"])
    assert output.index(LOST) < output.index(QUESTION) < output.index("Nothing was changed")
    status, _ = on_terminal(node, command, b"yes\n")
    assert (status, passing(node)) == (0, [])


def test_script_gets_the_same_text_and_no_question(server):
    node = roll_back(server())
    result = node.cli(*DRAIN)
    assert result.stdout == b'Service maintenance is now enabled for "8001"\n'
    split = "The other instances have 0% of the traffic split (stable=100 canary=0)."
    assert result.stderr.decode().startswith(f"{LOST} {split}")
    node.output("maint", "-disable", "-service=8001")
    until("the consumer", lambda: passing(node) and "Consumers: " in node.output(*DRAIN))
    node.output("maint", "-disable", "-service=8001")
    status, output = on_terminal(node, [*DRAIN, "-yes"], b"no\n")
    assert (status, LOST in output, QUESTION in output) == (0, True, False)


def test_harmless_drain_is_silent_and_a_deregistration_still_asks(server):
    node = roll_back(server())
    register(node, 8002, "stable")
    status, output = on_terminal(node, ["services", "deregister", "-id=8002"], b"no\n")
    assert status == 1 and "Callers of orders will use its other instances." in output
    status, output = on_terminal(node, DRAIN, b"no\n")
    assert (status, output.strip()) == (0, 'Service maintenance is now enabled for "8001"')


def test_deregistration_of_a_file_shows_the_combined_effect(server, tmp_path):
    node = server()
    register(node, 8001)
    register(node, 8002)
    file = tmp_path / "orders.json"
    file.write_text('{"services": [{"name":"orders","id":"8001"}, {"name":"orders","id":"8002"}]}')
    status, output = on_terminal(node, ["services", "deregister", str(file)], b"no\n")
    assert (status, passing(node)) == (1, ["8001", "8002"])
    assert LOST in output and "Deregister 2 instances?" in output


def test_lookups_and_each_route_have_their_own_effect(server):
    node = roll_back(server(), lookups=False)
    [warning] = warnings(node, IDs=["8001"])
    assert "remain for the route a of orders." in warning
    preview = node.put("/v1/x/deregister?dry-run", {"Service": "orders", "IDs": ["8001"]})
    assert (preview["Risky"], preview["Routes"], preview["Warning"]) == (True, 1, warning)
    assert warnings(node, IDs=["9001"]) == [""]

    node.delete(SPLIT)
    assert warnings(node, IDs=["8001"]) == [""]
    node.put("/v1/routes/service/orders/next", "/next/* subset=canary")
    assert "remain for the route next of" in warnings(node, IDs=["9001"])[0]
    register(node, 9001, "canary", Check={"TTL": "1h", "Status": "warning"})
    assert "remain for lookups with ?passing" in warnings(node, IDs=["8001"])[0]
    assert node.request("PUT", "/v1/x/impact", {}).status == 400


def test_leave_of_a_client_agent_with_acls(server, client_agent):
    node = server(acl=True)
    agent = client_agent(node, acl=True)
    agent.token = node.token
    register(agent, 8001)
    until("the instance", lambda: passing(node) == ["8001"])
    status, output = on_terminal(agent, ["leave"], b"no\n")
    assert (status, LOST in output, passing(node)) == (1, True, ["8001"])

    token = node.create_token('service "orders" { policy = "write" }')
    assert "Warning" not in agent.output(*DRAIN, token=token)
    agent.output("maint", "-disable", "-service=8001")
    token = node.create_token('agent_prefix "" { policy = "write" }')
    assert agent.output("leave", token=token) == "Graceful leave complete\n"


def test_restore_lists_the_tokens_before_it_asks(server, tmp_path):
    node = server(acl=True)
    node.output("snapshot", "save", tmp_path / "backup")
    token = node.create_token('acl = "read"')
    restore = ["snapshot", "restore", str(tmp_path / "backup")]
    status, output = on_terminal(node, restore, b"no\n")
    assert status == 1 and output.index("Tokens to remove (1)") < output.index(QUESTION)
    assert node.request("GET", "/v1/acl/token/self", token=token).status == 200
    result = node.cli(*restore)
    assert b"Tokens to remove (1)" in result.stderr
    assert result.stdout.startswith(b"Restored snapshot\n")
    assert on_terminal(node, restore, b"yes\n")[0] == 0


@pytest.mark.long
@pytest.mark.parametrize("acl", [False, True])
def test_drain_works_without_a_leader_and_without_servers(cluster, client_agent, acl):
    servers = cluster(acl=acl)
    survivor = servers.followers()[0]
    agent = client_agent(survivor, acl=acl)
    agent.token = survivor.token
    register(agent, 8001)
    until("the instance", lambda: passing(survivor) == ["8001"])
    for node in servers:
        if node is not survivor:
            node.kill()
    until("the loss of the leader", lambda: survivor.get("/v1/status/leader") == "")
    output = survivor.put("/v1/x/impact", {"Node": agent.name})
    assert output["Services"][0]["Warning"] in LOST
    assert "maintenance is now enabled" in agent.output(*DRAIN)
    survivor.kill()
    output = agent.output("maint", "-enable")
    assert "effect on callers is unknown" in output and "maintenance is now enabled" in output


def test_snapshot_of_rollcall_is_not_sent_to_consul(server, tmp_path):
    """Consul would store the file, and then crash at each start."""
    requests = []

    class Consul(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            requests.append(self.path.partition("?")[0])
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            self.send_error(404)

        do_PUT = do_GET

    node, file = server(), str(tmp_path / "backup.snap")
    node.output("snapshot", "save", file)
    with http.server.HTTPServer(("127.0.0.1", 0), Consul) as consul:
        threading.Thread(target=consul.serve_forever, daemon=True).start()
        address = f"-http-addr=127.0.0.1:{consul.server_port}"
        result = node.cli("snapshot", "restore", address, file)
        consul.shutdown()
    assert b"the agent is Consul, which cannot read" in result.stderr
    assert "/v1/snapshot" not in requests
