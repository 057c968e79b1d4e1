"""GET /v1/x/metrics/services exports the health of each service to Prometheus."""

import re
import signal

import pytest

from tests.support.harness import until
from tests.system.console.helpers import NO_HISTORY, REGISTER, add_instance, set_node_check

PATH = "/v1/x/metrics/services"
STATES = ("passing", "warning", "critical", "maintenance", "away")
VALUE = r'"(?:[^"\\\x00-\x1f]|\\["\\n])*"'
SAMPLE = re.compile(rf"(\w+)\{{((?:\w+={VALUE},?)+)\}} (\d+)")


def scrape(node, **options):
    """Verify the rules of the text format, and return the value of each series."""
    response = node.request("GET", PATH, **options)
    assert response.status == 200, response.text
    assert response.headers["Content-Type"].startswith("text/plain; version=0.0.4")
    series, families = {}, []
    for line in response.body.decode().removesuffix("\n").split("\n"):
        if line.startswith("# TYPE "):
            families.append(line.split()[2])
        elif not line.startswith("# HELP "):
            name, labels, value = SAMPLE.fullmatch(line).groups()
            assert name == families[-1] and f"{name}{{{labels}}}" not in series, line
            series[f"{name}{{{labels}}}"] = int(value)
    assert len(set(families)) == len(families) == 5
    return series


def service(name, owner="", routes=0, unavailable=0, **counts):
    """Return the series of one service."""
    labels = f'datacenter="dc1",service_name="{name}"'
    return {
        **{f'rollcall_service_instances{{{labels},state="{s}"}}': counts.get(s, 0) for s in STATES},
        f"rollcall_service_routes{{{labels}}}": routes,
        f"rollcall_service_unavailable{{{labels}}}": unavailable,
        f"rollcall_service_last_resort{{{labels}}}": 0,
        f'rollcall_service_info{{{labels},owner="{owner}"}}': 1,
    }


def without_consul(series):
    return {name: value for name, value in series.items() if 'service_name="consul"' not in name}


def pin_route(node, name, route="main", **fields):
    node.put(f"/v1/routes/service/{name}/{route}", {"Path": f"/{name}/{route}", **fields})


@pytest.mark.parametrize("config", [{}, {**NO_HISTORY, "ui_config": {"enabled": False}}], ids=str)
def test_instances_are_counted_in_each_state(server, config):
    node = server(config=config)
    states = ["passing"] * 4 + ["warning"] * 3 + ["critical"] * 2
    for number, status in enumerate(states):
        add_instance(node, f"web-{number}", status=status, Meta={"owner": "shop"})
    add_instance(node, "web-away", node="n2", Meta={"owner": "shop"})
    set_node_check(node, "n2", "10.0.0.2", "serfHealth", "critical")
    node.put(REGISTER, {"Name": "db"})
    node.put("/v1/agent/service/maintenance/db?enable=true")
    db = service("db", maintenance=1)
    web = service("web", "shop", passing=4, warning=3, critical=2, away=1)
    assert without_consul(scrape(node)) == web | db

    add_instance(node, "web-0", status="critical", Meta={"owner": "shop"})
    node.put("/v1/agent/service/deregister/db")
    web = service("web", "shop", passing=3, warning=3, critical=3, away=1)
    assert without_consul(scrape(node)) == web


def test_pinned_routes_keep_the_series_of_a_service_without_instances(server):
    node = server()
    node.put(REGISTER, {"Name": "Web"})
    pin_route(node, "web")
    pin_route(node, "web", "second")
    pin_route(node, "web", "off", Enabled=False)
    pin_route(node, "retired", Enabled=False)
    assert without_consul(scrape(node)) == service("web", routes=2, passing=1)
    node.put("/v1/agent/service/deregister/Web")
    assert without_consul(scrape(node)) == service("web", routes=2, unavailable=1)


def test_unusual_names_and_owners_keep_the_scrape_valid(server):
    node = server()
    add_instance(node, "1", Service='a"\\\nb\x01é', Meta={"owner": 'Team "A"\n\\\r'})
    for name in ("%FE", "%FF", "%5CXFF"):
        node.put(f"/v1/kv/routes/{name}/main", "GET /main")
    raw = b'{"Name": "raw\xc3", "Meta": {"owner": "\xff"}}'
    node.put(REGISTER, raw)
    node.put(REGISTER, {"Name": "c\x7f\u009b", "Meta": {"owner": "\u202e"}})
    series = scrape(node)
    assert service(r"c\\X7F\\XC2\\X9B", r"\\XE2\\X80\\XAE", passing=1).items() <= series.items()
    expected = service(r"a\"\\\nb\\X01é", r"Team \"A\"\n\\\\X0D", passing=1)
    assert expected.items() <= series.items()
    assert any('service_name="raw' in name for name in series)


def test_token_sees_only_its_services_and_never_an_empty_list_for_a_missing_rule(server):
    node = server(acl=True)
    add_instance(node, "web-1")
    add_instance(node, "web-2", node="n2", status="critical")
    add_instance(node, "db-1", Service="db")
    pin_route(node, "secret")
    services, nodes = 'service "web" { policy = "read" }\n', 'node "n1" { policy = "read" }\n'
    assert scrape(node, token=node.create_token(services + nodes)) == service("web", passing=1)
    agent = 'agent_prefix "" { policy = "read" }'
    for rules, missing in ((services, "node:read"), (nodes, "service:read"), (agent, "service")):
        response = node.request("GET", PATH, token=node.create_token(rules))
        assert response.status == 403 and missing in response.text


def test_client_agent_forwards_the_scrape(server, client_agent):
    node = server()
    add_instance(node, "web-1")
    assert without_consul(scrape(client_agent(node))) == service("web", passing=1)


@pytest.mark.ci
@pytest.mark.elections
def test_series_survive_the_owning_leader_and_need_a_quorum(cluster):
    servers = cluster(own_addresses=True, acl=True)
    leader, followers = servers.leader(), servers.followers()
    leader.put(REGISTER, {"Name": "web", "Address": "10.0.0.1", "Meta": {"owner": "shop"}})
    expected = service("web", "shop", passing=1)
    assert [without_consul(scrape(node)) for node in servers] == [expected] * 3

    leader.kill()
    servers.leader()
    until(
        "a new owning server",
        lambda: followers[0].get("/v1/catalog/service/web")[0]["Node"] != leader.name,
    )
    assert [without_consul(scrape(node)) for node in followers] == [expected] * 2

    followers[0].signal(signal.SIGKILL)
    followers[0].wait_exit()
    until("the loss of the leader", lambda: followers[1].get("/v1/status/leader") == "")
    assert followers[1].request("GET", PATH).status == 503


@pytest.mark.ci
def test_restarted_server_never_exports_its_old_counts(cluster):
    servers = cluster(acl=True)
    leader, follower = servers.leader(), servers.followers()[0]
    add_instance(leader, "web-1")
    assert without_consul(scrape(follower)) == service("web", passing=1)
    follower.stop()
    add_instance(leader, "web-1", status="critical")
    others = [node for node in servers if node is not follower]
    for node in others:
        node.signal(signal.SIGSTOP)
    follower.start(wait=False)
    follower.wait_listening()
    status = follower.request("GET", PATH).status
    for node in others:
        node.signal(signal.SIGCONT)
    assert status == 503

    def caught_up():
        response = follower.request("GET", PATH)
        assert response.status in (200, 503), response.text
        return response.status == 200 and response.text

    assert 'service_name="web",state="critical"} 1' in until("a scrape", caught_up)
