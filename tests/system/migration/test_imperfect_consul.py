"""One failed server, rejected record or rate limit of Consul does not stop a live migration."""

import contextlib
import http.server
import json
import signal
import threading
import uuid

import pytest

from tests.support.harness import MANAGEMENT_TOKEN, until
from tests.system.migration.consul_snapshots import CONSUL_TOKEN
from tests.system.migration.consul_stand_in import FENCED, ConsulStandIn, Handler
from tests.system.migration.following import (
    CURRENT,
    RECENT,
    STATUS,
    blocking_query,
    fence_off,
    fence_on,
    follow,
    nodes_with,
    register,
    statuses,
    take_over,
    wait_status,
)

pytestmark = [pytest.mark.ci, pytest.mark.parallel(3)]

READ_ALL = 'service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }'
MANAGEMENT = [{"ID": "00000000-0000-0000-0000-000000000001", "Name": "global-management"}]


@pytest.fixture
def node(consul, server):
    started = server(acl=True)
    follow([started], consul)
    return started


def add_instance(node, service_id, name="pay", **fields):
    check = {"TTL": "1h", "Status": "passing"}
    body = {"ID": service_id, "Name": name, "Port": 1, "Check": check, **fields}
    node.put("/v1/agent/service/register", body)


def exported_ids(consul, name="pay"):
    return sorted(row["Service"]["ID"] for row in consul.get(f"/v1/health/service/{name}"))


def add_policy(consul, rules, policy_id=None):
    """Create a policy, or replace its rules. The stand-in accepts any rules."""
    name = f"p{uuid.uuid4().hex}"
    if not isinstance(consul, ConsulStandIn):
        return consul.put("/v1/acl/policy", {"Name": name, "Rules": rules})["ID"]
    with consul.change():
        listed = {"ID": policy_id or str(uuid.uuid4()), "Name": name, "ModifyIndex": consul.index}
        policies = consul.answers["/v1/acl/policies"]
        policies[:] = [*(policy for policy in policies if policy["ID"] != policy_id), listed]
        consul.answers[f"/v1/acl/policy/{listed['ID']}"] = {**listed, "Rules": rules}
    return listed["ID"]


def add_token(consul, *policies, **fields):
    return consul.put("/v1/acl/token", {"Policies": [{"ID": p} for p in policies], **fields})


def access_of(node, token):
    response = node.request("GET", "/v1/health/service/orders", token=token["SecretID"])
    return "refused" if response.status == 403 else "reads" if response.json() else "nothing"


# ---- servers ----


class OtherServer(http.server.ThreadingHTTPServer):
    """A further server of a stand-in's cluster. Its fault is None, "frozen" or "partitioned"."""

    is_filtered = False

    def __init__(self, consul):
        super().__init__(("127.0.0.1", 0), Handler)
        self.consul, self.fault, self.ended = consul, None, threading.Event()
        self.url = f"http://127.0.0.1:{self.server_port}"
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def close(self):
        self.ended.set()
        self.shutdown()
        self.server_close()

    def handle_error(self, request, client_address):
        """Rollcall closes the connections that it has given up."""

    def respond(self, *request):
        response = self.fault or self.consul.respond(*request)
        if self.fault == "frozen":
            self.ended.wait()
        return (500, b"No cluster leader", 0) if self.fault else response


def renewal_succeeds(response):
    """Only Consul itself may fail a renewal."""
    assert "connection to the server was lost" not in response.text
    return response.status == 200


def assert_failover(node, healthy, start_fault):
    """The server that node uses fails. The waiting requests and the mirror must leave it."""
    session = node.put("/v1/session/create", {"TTL": "10m"})["ID"]
    node.put("/v1/kv/watched", "1")
    index = node.get("/v1/kv/watched")[0]["ModifyIndex"]
    with blocking_query(node, f"/v1/kv/watched?index={index}") as result:
        start_fault()
        renew = f"/v1/session/renew/{session}"
        until("a renewal", lambda: renewal_succeeds(node.request("PUT", renew)))
        node.wait_logged("A Consul server has failed")
        node.put("/v1/kv/watched", "2")
        assert result()[0]["ModifyIndex"] > index
    register(healthy, "db", "p")
    add_instance(node, "pay-1")
    until("both directions", lambda: nodes_with(node, "p") and exported_ids(healthy))
    wait_status(node, Error="")


@pytest.mark.parametrize("fault", ["frozen", "partitioned"])
def test_requests_leave_a_failed_server(consul, server, fault):
    node = server(acl=True)
    with contextlib.closing(OtherServer(consul)) as first:
        node.output("follow", f"-consul-token={CONSUL_TOKEN}", f"{first.url},{consul.url}")
        node.token = CONSUL_TOKEN
        assert_failover(node, consul, lambda: setattr(first, "fault", fault))
        node.restart()  # a new leader must not wait for that server either
        register(consul, "db", "q")
        until("the mirror", lambda: nodes_with(node, "q"))


@pytest.mark.consuls(CURRENT)
@pytest.mark.parametrize("fault", ["frozen", "partitioned"])
@pytest.mark.parametrize(("leader_at", "failed_at"), [(0, 0), (2, 0), (2, 2)])
def test_requests_leave_a_failed_real_server(
    real_consul, network, server, fault, leader_at, failed_at
):
    """Rollcall uses the first server, which can also fail because its leader does."""
    consul = real_consul(3, acl=True)
    leader = consul.get("/v1/status/leader").partition(":")[0]
    consul.sort(key=lambda each: (each.host == leader) != (leader_at == 0))
    node = server(acl=True)
    follow([node], consul)
    faults = {
        "frozen": lambda: consul[failed_at].signal(signal.SIGSTOP),
        "partitioned": lambda: network.isolate(consul[failed_at]),
    }
    assert_failover(node, consul[1], faults[fault])


@pytest.mark.consuls(*RECENT)
def test_a_server_with_services_is_not_moved(start_consul, server):
    consul = start_consul(host=False)
    if isinstance(consul, ConsulStandIn):
        register(consul, "server-1", "exporter")
    else:
        consul.put("/v1/agent/service/register", {"Name": "exporter"})
    until("the instance", lambda: nodes_with(consul, "exporter"))
    node = server(acl=True)
    flags = "-check-only", f"-consul-token={CONSUL_TOKEN}", consul.url
    assert "on Consul's servers: 1 (exporter" in node.output("follow", *flags, status=2)
    follow([node], consul)
    assert "keep the servers running" in node.output("follow", "status")
    assert "move only its services" in node.output("follow", "move-host", "server-1", status=1)
    assert "server-1 still has services" in take_over(node, consul, status=1)


# ---- records ----


def test_a_rejected_record_affects_only_itself(node, consul, monkeypatch):
    for service_id in ("a", "b", "c", "d"):
        add_instance(node, service_id)
    until("the export", lambda: exported_ids(consul) == ["a", "b", "c", "d"])
    respond, resumed = consul.respond, threading.Event()

    def reject(method, target, secret, body):
        resumed.wait()  # all changes are then in one pass
        is_poisoned = b"poison" in body or b'"ID":"a"' in body
        return (409, b"unwanted", 0) if is_poisoned else respond(method, target, secret, body)

    monkeypatch.setattr(consul, "respond", reject)
    node.put("/v1/agent/service/deregister/a")
    add_instance(node, "b", Tags=["poison"])
    node.put("/v1/agent/check/fail/service:b")
    node.put("/v1/agent/check/fail/service:c")
    node.put("/v1/agent/service/deregister/d")
    add_instance(node, "e")
    resumed.set()
    until("the other changes", lambda: exported_ids(consul) == ["a", "b", "c", "e"])
    found = statuses(consul, f"{node.name}-rollcall")
    assert found["service:b"] == found["service:c"] == "critical"
    assert "unwanted" in wait_status(node, Error="cannot export b on the node")["Error"]
    monkeypatch.undo()
    wait_status(node, Error="")
    assert exported_ids(consul) == ["b", "c", "e"]


@pytest.mark.consuls(*RECENT)
def test_a_write_without_effect_is_reported(node, consul):
    add_instance(node, "Job")
    add_instance(node, "job")
    wait_status(node, Error="differ only in case")
    add_instance(node, "other", name="mail")
    until("another instance", lambda: exported_ids(consul, "mail"))
    node.put("/v1/agent/service/deregister/job")
    until("the remaining instance", lambda: exported_ids(consul) == ["Job"])
    wait_status(node, Error="")


@pytest.mark.consuls(*RECENT)
def test_a_check_belongs_to_an_instance_whose_id_has_another_case(node, consul):
    check = {"CheckID": "c", "Name": "c", "ServiceID": "mail", "Status": "critical"}
    register(consul, "db", "mail", Checks=[check])
    register(consul, "db", "mail", Service={"ID": "Mail", "Service": "mail"})
    path = "/v1/health/service/mail"
    until("the new ID", lambda: [row["Service"]["ID"] for row in node.get(path)] == ["Mail"])
    assert nodes_with(node, "mail", "?passing") == []


def test_indented_responses_do_not_duplicate_instances(node, consul, monkeypatch):
    respond = consul.respond

    def indent(*request):
        status, body, index = respond(*request)
        text = json.dumps(json.loads(body), indent=4).encode() if status == 200 else body
        return status, text, index

    monkeypatch.setattr(consul, "respond", indent)
    add_instance(node, "a")
    until("the export", lambda: exported_ids(consul))
    register(consul, "db", "p")
    until("the next comparison", lambda: nodes_with(node, "p"))
    assert nodes_with(node, "pay") == [node.name]


# ---- tokens ----


def test_an_unusable_policy_affects_only_its_tokens(node, consul):
    readers, changing = add_policy(consul, READ_ALL), add_policy(consul, "")
    role = {"ID": str(uuid.uuid4()), "Name": "changing", "Policies": [{"ID": changing}]}
    with consul.change():
        consul.answers["/v1/acl/roles"].append(role)
    own = [add_token(consul, readers, changing), add_token(consul, readers, Roles=[role])]
    other = add_token(consul, readers)
    until("the tokens", lambda: {access_of(node, token) for token in [*own, other]} == {"reads"})

    add_policy(consul, 'service "orders" { policy = ', changing)
    wait_status(node, Error="the tokens of one policy are refused")
    until("their removal", lambda: {access_of(node, token) for token in own} == {"refused"})
    with consul.change():
        listed = consul.answers["/v1/acl/tokens"]
        next(t for t in listed if t["SecretID"] == other["SecretID"])["Policies"] = []
    new = add_token(consul, readers)
    until(
        "other tokens", lambda: [access_of(node, t) for t in (other, new)] == ["nothing", "reads"]
    )

    add_policy(consul, "", changing)
    until("their return", lambda: {access_of(node, token) for token in own} == {"reads"})
    wait_status(node, Error="")


def test_a_failing_list_does_not_delay_revocations_or_grant_access(node, consul):
    readers = add_policy(consul, READ_ALL)
    old = add_token(consul, readers)
    until("the token", lambda: access_of(node, old) == "reads")
    consul.before_request = lambda _, path: path == "/v1/acl/policies" and (500, "broken")
    denied = add_token(consul, readers, add_policy(consul, 'service "orders" { policy = "deny" }'))
    consul.delete(f"/v1/acl/token/{old['AccessorID']}")
    until("the revocation", lambda: access_of(node, old) == "refused")
    assert access_of(node, denied) == "refused"
    wait_status(node, Error="broken")
    consul.before_request = lambda *_: None
    until("the token with both policies", lambda: access_of(node, denied) == "nothing")


@pytest.mark.consuls(*RECENT)
def test_the_deleted_token_of_the_mirror_is_refused(node, consul):
    token = consul.put("/v1/acl/token", {"Policies": MANAGEMENT})
    until("the token", lambda: access_of(node, token) == "reads")
    node.output("follow", f"-consul-token={token['SecretID']}", consul.url)
    consul.delete(f"/v1/acl/token/{token['AccessorID']}")
    until("the revocation", lambda: access_of(node, token) == "refused")
    assert "not found" in node.output("follow", "status", status=2, token=MANAGEMENT_TOKEN)
    follow([node], consul)


# ---- rate limits ----


@pytest.mark.consuls(*RECENT)
def test_revocations_arrive_while_a_read_limit_delays_policies(node, consul):
    old = add_token(consul, add_policy(consul, READ_ALL))
    until("the token", lambda: access_of(node, old) == "reads")
    node.signal(signal.SIGSTOP)
    new = add_token(consul, add_policy(consul, READ_ALL))
    for _ in range(150):
        add_policy(consul, "")
    consul.set_limits(read_rate=25)
    until("the limit", lambda: consul.request("GET", "/v1/query").status == 429, interval_s=0)
    consul.delete(f"/v1/acl/token/{old['AccessorID']}")
    node.signal(signal.SIGCONT)
    until("the revocation", lambda: access_of(node, old) == "refused")
    until("the oldest policy", lambda: access_of(node, new) == "reads", timeout_s=120)
    wait_status(node, Error="")


@pytest.mark.consuls(*RECENT)
def test_a_write_limit_is_neither_an_error_nor_a_fence(start_consul, server):
    consul = start_consul(host=False)
    node = server(acl=True)
    follow([node], consul)
    consul.set_limits(write_rate=2)
    until("the limit", lambda: consul.request("DELETE", "/v1/kv/missing").status == 503)
    for number in range(3):
        add_instance(node, f"pay-{number}")
    until("the export", lambda: len(exported_ids(consul)) == 3)
    assert not node.logged("write fence")
    output = node.output("follow", "take-over", "-exec=true", status=1)
    assert "Consul still accepts writes" in output and node.get(STATUS)["Writer"] == "consul"


def test_the_status_fails_while_the_export_cannot_catch_up(node, consul):
    consul.before_request = lambda _, path: path == "/v1/catalog/register" and (503, FENCED)
    add_instance(node, "a")
    wait_status(node, Error="The clusters were last equal")
    node.output("follow", "status", status=2)
    consul.before_request = lambda *_: None
    wait_status(node, Error="")


# ---- the fence ----


def test_a_server_without_an_address_prevents_the_take_over(start_consul, server, monkeypatch):
    consul = start_consul(host=False)
    node = server(acl=True)
    follow([node], consul)
    raft = {"Servers": [{"Node": "server-1"}, {"Node": "server-2"}]}
    path = "/v1/operator/raft/configuration"
    monkeypatch.setattr(consul, "before_request", lambda _, asked: asked == path and (200, raft))
    output = take_over(node, consul, status=1)
    assert "on the Consul server server-2" in output and "Writes are paused" not in output


@pytest.mark.consuls(CURRENT)
def test_every_real_server_needs_the_fence(real_consul, server):
    consul = real_consul(3, acl=True, config={"autopilot": {"cleanup_dead_servers": False}})
    node = server(acl=True)
    follow([node], consul)
    limits = {"limits": {"request_limits": {"mode": "enforcing", "write_rate": 0}}}
    leader = consul.get("/v1/status/leader").partition(":")[0]
    omitted = next(each for each in consul if each.host != leader)
    commands = (s.reload_command("zz-limits.json", limits) for s in consul if s is not omitted)
    flags = f"-exec={' && '.join(commands)}", f"-undo-exec={fence_off(consul)}"
    assert f"server {omitted.host}" in node.output("follow", "take-over", *flags, status=1)

    omitted.signal(signal.SIGSTOP)
    output = node.output("follow", "take-over", f"-exec={fence_on(consul)}", status=1)
    assert f"on the Consul server {omitted.name}" in output
    omitted.signal(signal.SIGCONT)
    until("the server", lambda: len(omitted.get("/v1/status/peers")) == 3)
    assert "Rollcall has taken over" in take_over(node, consul)
