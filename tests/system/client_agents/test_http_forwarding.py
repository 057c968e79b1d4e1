"""A client agent forwards requests to a server, which treats them as that agent's."""

import base64
import contextlib
import gzip
from concurrent.futures import ThreadPoolExecutor

import h2.events
import pytest

from tests.support import http2, zones
from tests.support.feed_client import Subscriber
from tests.support.harness import client_options, until
from tests.support.pki import Pki
from tests.support.ports import free_ports


@pytest.fixture(scope="module")
def pki(binary, tmp_path_factory):
    return Pki(binary, tmp_path_factory.mktemp("pki"))


@pytest.fixture(scope="module")
def leader(module_server):
    """Its host-local rules would reject every request of these tests."""
    guards = {
        "allow_write_http_from": ["127.0.0.2/32"],
        "block_endpoints": ["/v1/kv/"],
        "response_headers": {"X-Host": "server"},
    }
    config = {"http_config": guards, "ui_config": {"enabled": False}}
    return module_server(name="leader", config=config, env={"ROLLCALL_SERVING_THREADS": "1"})


@pytest.fixture(scope="module")
def agent(module_server, leader, pki):
    config = {
        "node_meta": {"zone": "a"},
        "ports": {"https": free_ports(1)[0]},
        "tls": {"https": pki.stanza(pki.server)},
        "http_config": {"response_headers": {"X-Host": "agent"}},
        "ui_config": {"enabled": True, "content_path": "/console/"},
    }
    return module_server(name="alpha", **client_options(leader, config))


@pytest.fixture(scope="module")
def other(module_server, leader):
    guards = {"allow_write_http_from": ["127.0.0.1/32"], "block_endpoints": ["/v1/operator/"]}
    config = {"node_meta": {"zone": "b"}, "http_config": guards}
    return module_server(name="beta", **client_options(leader, config))


def index_of(node, path):
    return node.request("GET", path).headers["X-Consul-Index"]


def blocking_queries(node):
    gauges = node.get("/v1/agent/metrics")["Gauges"]
    return sum(g["Value"] for g in gauges if g["Name"] == "consul.rpc.queries_blocking")


def test_bodies_and_headers_pass_through(agent):
    value = b"0123456789" * 50_000
    assert agent.put("/v1/kv/large", value) is True
    plain = agent.request("GET", "/v1/kv/large?raw")
    packed = agent.request("GET", "/v1/kv/large?raw", headers={"Accept-Encoding": "gzip"})
    assert plain.body == gzip.decompress(packed.body) == value
    for response in (plain, packed):
        assert response.headers.get_all("X-Host") == ["agent"]
        assert len(response.headers.get_all("Date")) == 1
        assert response.headers.get_all("X-Consul-Default-Acl-Policy") == ["allow"]


def test_etag_passes_through(agent):
    etag = agent.request("GET", "/v1/routes").headers["ETag"]
    assert agent.request("GET", "/v1/routes", headers={"If-None-Match": etag}).status == 304


def test_web_ui_is_served_at_the_path_of_the_agent(agent):
    assert agent.request("GET", "/").headers["Location"] == "/console/"
    page = agent.request("GET", "/console/")
    assert page.status == 200 and "<html" in page.text
    assert agent.request("HEAD", "/console/").headers["Content-Length"] == str(len(page.body))


def test_agent_applies_its_own_guards(other):
    assert other.request("PUT", "/v1/kv/guarded", "x", source="127.0.0.2").status == 403
    assert other.request("PUT", "/v1/snapshot", "x" * 1000, source="127.0.0.2").status == 403
    assert other.request("GET", "/v1/operator/usage").status == 403
    browser = {"Origin": "http://example.test"}
    assert other.request("POST", "/v1/query", {}, headers=browser).status == 403
    assert other.request("GET", "/v1/kv/a", headers={**browser, "Host": "x.test"}).status == 403
    assert other.request("GET", "/v1/kv/guarded").status == 404


def test_session_depends_on_the_agent(agent):
    headers = {"X-Forwarded-For": "10.1.1.1"}  # a server would give this one to the cluster
    session = agent.put("/v1/session/create", {"TTL": "60s"}, headers=headers)["ID"]
    (info,) = agent.get(f"/v1/session/info/{session}")
    assert (info["Node"], info["NodeChecks"]) == ("alpha", ["serfHealth"])


def test_history_names_the_agent(agent):
    agent.put("/v1/kv/authored", "x", headers={"X-Rollcall-Agent-Caller": "10.9.9.9"})
    history = agent.request("GET", "/v1/x/kv-history/authored").text
    assert '"alpha"' in history and "10.9.9.9" not in history


def test_forwarding_headers_are_ignored_outside_tunnels(leader):
    headers = {"X-Rollcall-Agent-Caller": "127.0.0.2"}
    assert leader.request("PUT", "/v1/session/create", headers=headers).status == 403


def test_blocking_event_lists_are_filtered_for_each_agent(leader, agent, other):
    until("earlier queries to end", lambda: blocking_queries(leader) == 0)
    with ThreadPoolExecutor() as pool:
        lists = [pool.submit(node.get, "/v1/event/list?index=1") for node in (agent, other)]
        until("both queries to wait", lambda: blocking_queries(leader) == 2)
        for name in ("alpha", "beta"):
            agent.put(f"/v1/event/fire/for-{name}?node={name}")
        results = [each.result() for each in lists]
    results += [node.get("/v1/event/list") for node in (agent, other)]
    names = [[event["Name"] for event in events] for events in results]
    assert names == [["for-alpha"], ["for-beta"]] * 2


def test_near_agent_means_each_agent(agent, other):
    for name, position in (("alpha", 0), ("beta", 1)):
        coordinate = {"Vec": [position] + [0] * 7, "Error": 0.1, "Height": 0.00001}
        agent.put("/v1/coordinate/update", {"Node": name, "Coord": coordinate})
    for node in (agent, other, agent, other):
        assert node.get("/v1/catalog/nodes?near=_agent")[0]["Node"] == node.name


@pytest.mark.parametrize("query", ["passing", "passing&near=nowhere"], ids=["cached", "forwarded"])
def test_lookup_prefers_the_zone_of_the_agent(agent, other, query):
    zones.register_all(agent, "a1 a2 a3 b1 b2 b3")
    for _ in range(2):
        assert zones.health(agent, query) == "a1 a2 a3"
        assert zones.health(other, query) == "b1 b2 b3"


def test_feed_is_streamed(agent):
    with contextlib.closing(Subscriber(agent, "key=fed/")) as feed:
        feed.read_change()
        agent.put("/v1/kv/fed/a", "value")
        while "fed/a" not in feed.items:
            feed.read_change()


def test_http2_caller(agent, pki):
    agent.put("/v1/kv/h2/large", "x" * 300_000)
    port = agent.config["ports"]["https"]
    with contextlib.closing(http2.Client(port, pki.context(), window=2**20)) as client:
        client.connection.increment_flow_control_window(2**20)
        write = client.request("PUT", "/v1/kv/h2/small", b"value")
        read = client.request("GET", "/v1/kv/h2/large?raw")
        client.flush()
        bodies, pending = {write: b"", read: b""}, {write, read}
        for event in client.events():
            if isinstance(event, h2.events.DataReceived):
                bodies[event.stream_id] += event.data
            elif isinstance(event, h2.events.StreamEnded):
                pending.remove(event.stream_id)
                if not pending:
                    break
    assert bodies == {write: b"true", read: b"x" * 300_000}
    assert base64.b64decode(agent.get("/v1/kv/h2/small")[0]["Value"]) == b"value"


def test_tunnels_need_no_http_or_dns_port_on_the_server(server, client_agent):
    closed = server(start=False, config={"ports": {"http": -1, "dns": -1}})
    closed.start(wait=False)
    agent = client_agent(closed)
    assert agent.put("/v1/kv/a", "x") is True
    assert agent.query(f"{closed.name}.node.consul").answer
    agent.stop()
    closed.stop()
