"""Maintenance outlives its instance and node, and `rollcall maint` manages it from any host."""

import shlex

import pytest

from tests.support.harness import until
from tests.system.client_agents.registrations import (
    REGISTER,
    TTL,
    checks,
    register,
    wait_connected,
    wait_synced,
)

HOST = "127.1.0.8"
DEREGISTER = "/v1/agent/service/deregister/"


def passing(node, service="web", consistent=True):
    query = "?passing&consistent" if consistent else "?passing"
    return sorted(row["Service"]["ID"] for row in node.get(f"/v1/health/service/{service}{query}"))


def periods(node, **options):
    rows = node.get("/v1/x/maintenance", **options)["Periods"]
    return sorted((row["ID"], row["Period"], row["Registered"]) for row in rows)


def maint(node, *flags, **options):
    return node.output("maint", *flags, **options)


@pytest.fixture
def leader(server):
    return server()


@pytest.fixture
def agent(leader, client_agent):
    return client_agent(leader, name="host")


def leave(leader, agent):
    agent.put("/v1/agent/leave")
    agent.wait_exit()
    until("the node's removal", lambda: not checks(leader, agent))


def start(agent):
    agent.start()
    wait_synced(agent)


def test_operators_period_outlives_a_restart_of_the_program(leader, agent):
    homes = {"owned": (leader, HOST), "bound": (leader, ""), "client": (agent, "")}

    def restart_programs():
        for name, (node, address) in homes.items():
            node.put(DEREGISTER + name)
            assert (name, "maint", False) in periods(leader)
            register(node, "web", ID=name, Address=address)

    for name, (node, address) in homes.items():
        register(node, "web", ID=name, Address=address)
        maint(agent, "-enable", f"-service={name}", "-reason=corrupt index")
        assert name not in passing(agent, consistent=False)
        node.put(f"/v1/agent/service/maintenance/{name}?enable=true")  # the program drains itself
    restart_programs()
    assert periods(leader) == [(name, "maint", True) for name in sorted(homes)]
    # Fabio recognizes only this ID.
    assert "_service_maintenance:client" in checks(leader, agent)
    for name, (node, _) in homes.items():
        node.put(f"/v1/agent/service/maintenance/{name}?enable=false")
    assert passing(leader) == passing(agent, consistent=False) == []

    for name, (node, _) in homes.items():
        node.put(DEREGISTER + name)
    assert maint(leader).count("not registered") == len(homes)
    for name, (node, address) in homes.items():
        maint(leader, "-disable", f"-service={name}")
        register(node, "web", ID=name, Address=address)
    assert passing(leader) == passing(agent, consistent=False) == sorted(homes)


def test_period_ends_with_a_permanent_deregistration_and_returns_with_its_undo(leader):
    body = {"Service": "web", "IDs": ["web"]}
    register(leader, "web", Address=HOST)
    maint(leader, "-enable", "-service=web")
    for deregister, saved in (
        (lambda: leader.put("/v1/x/deregister", body), []),
        (lambda: leader.put(DEREGISTER + "web"), [("web", "maint", False)]),
    ):
        deregister()
        assert periods(leader) == saved
        leader.put("/v1/x/deregister", body | {"Undo": True})
        assert periods(leader) == [("web", "maint", True)]
    maint(leader, "-enable", f"-host={HOST}")
    for fields in ({}, {"Undo": True}):
        leader.put("/v1/x/deregister", body | fields)
    maint(leader, "-disable", f"-host={HOST}")
    assert periods(leader) == [("web", "maint", True)]


def test_saved_period_belongs_to_one_service_on_one_host(leader):
    register(leader, "web", Address=HOST)
    maint(leader, "-enable", "-service=web")
    leader.put(DEREGISTER + "web")
    register(leader, "other", ID="web", Address=HOST)
    assert passing(leader, "other") == ["web"]
    maint(leader, "-enable", "-service=web")
    leader.put("/v1/x/deregister", {"Service": "other"})
    for address in ("127.1.0.9", HOST):
        leader.put(REGISTER, {"Name": "web", "Address": address, "Check": TTL}, source=address)
    assert passing(leader) == ["web"]
    assert periods(leader) == [(f"web@{HOST}", "maint", True)]


def test_periods_of_a_removed_node_can_be_listed_and_ended(leader, agent):
    for name in ("kept", "ended", "own"):
        register(agent, "web", ID=name)
    maint(leader, "-enable", "-service=web", "-all")
    maint(leader, "-disable", "-service=own")
    agent.put("/v1/agent/service/maintenance/own?enable=true")
    maint(agent, "-enable")
    leave(leader, agent)
    assert maint(leader).count("not registered") == 4
    for flags in (["-service=ended"], ["-service=own"], ["-node=host"]):
        maint(leader, "-disable", *flags)
    start(agent)
    assert passing(leader) == passing(agent, consistent=False) == ["ended", "own"]


@pytest.mark.ci
@pytest.mark.parametrize("event", ["emptied", "renamed"])
def test_periods_outlive_a_change_of_the_agent(leader, agent, event):
    register(agent, "web")
    maint(agent, "-enable", "-service=web")
    maint(agent, "-enable")
    if event == "emptied":
        agent.kill()
        agent.wipe()
        until("the failure", lambda: checks(leader, agent)["serfHealth"]["Status"] == "critical")
    else:
        leave(leader, agent)
        agent.name = agent.config["node_name"] = "renamed"
    start(agent)
    register(agent, "web")
    assert {"_node_maintenance", "_service_maintenance:web"} <= set(checks(leader, agent))
    maint(agent, "-disable", "-service=web")
    maint(agent, "-disable")
    assert passing(leader) == ["web"] and periods(leader) == []


def test_checks_from_the_catalog_api_return_with_the_agent(leader, agent):
    register(agent, "web")
    for check in ({"Name": "disk", "Status": "warning"}, {"Name": "audit", "ServiceID": "web"}):
        body = {"Node": "host", "Address": "127.0.0.1", "SkipNodeUpdate": True, "Check": check}
        leader.put("/v1/catalog/register", body)
    leave(leader, agent)
    start(agent)
    found = checks(leader, agent)
    assert (found["disk"]["Status"], found["audit"]["Status"]) == ("warning", "critical")


def test_restore_keeps_a_saved_period(leader, tmp_path):
    service = {"Node": "db", "Address": "10.0.0.5", "Service": {"Service": "web"}}
    leader.put("/v1/catalog/register", service)
    leader.output("snapshot", "save", tmp_path / "before.snap")
    maint(leader, "-enable", "-service=web")
    maint(leader, "-enable", "-node=db")
    leader.put("/v1/catalog/deregister", {"Node": "db"})
    leader.output("snapshot", "restore", tmp_path / "before.snap")
    assert periods(leader) == [("", "node", True), ("web", "maint", True)]


def test_maintenance_of_a_host_covers_later_instances(leader):
    path = "/v1/agent/maintenance?enable="
    assert leader.request("PUT", path + "true", source=HOST).status == 400
    register(leader, "web", Address=HOST)
    register(leader, "web", ID="elsewhere", Address="127.1.0.9")

    def by_command(enable):
        maint(leader, f"-host={HOST}", *(["-enable", "-duration=1h"] if enable else ["-disable"]))

    def by_host(enable):
        leader.put(path + str(enable).lower(), source=HOST)

    for begin, end in ((by_command, by_host), (by_host, by_command)):
        begin(True)
        leader.put(DEREGISTER + "web")
        for name in ("web", "later"):
            register(leader, "web", ID=name, Address=HOST)
        assert passing(leader) == ["elsewhere"] and f"Host:\n  Name:   {HOST}" in maint(leader)
        leader.put(DEREGISTER + "later")
        end(False)
        assert passing(leader) == ["elsewhere", "web"] and periods(leader) == []


def test_only_the_host_itself_can_drain_it_without_node_permission(server):
    leader = server(acl=True)
    rules = 'service "web" { policy = "write" } node_prefix "x" { policy = "write" }'
    token = leader.create_token(rules)
    body = {"Host": HOST, "Period": "node", "Enable": True}

    def status(source, **fields):
        options = {"token": token, "source": source}
        return leader.request("PUT", "/v1/x/maintenance", body | fields, **options).status

    register(leader, "web", Address=HOST)
    assert (status("127.1.0.9"), status(HOST)) == (403, 200)
    register(leader, "db", Address=HOST)
    assert (status(HOST), status(HOST, Host=f"x://{HOST}")) == (403, 400)
    assert periods(leader, token=token) == []

    assert status(HOST, Service="web", Enable=False) == 200
    register(leader, "later", Address=HOST)
    assert (passing(leader), passing(leader, "later")) == (["web"], [])


def test_durations_end_and_never_shorten_a_period(leader, agent):
    for name in ("short", "long"):
        register(agent, "web", ID=name)
    maint(agent, "-enable", "-service=long")
    assert "It ends at" in maint(agent, "-enable", "-service=short", "-duration=1s")
    maint(agent, "-enable", "-service=long", "-duration=1s")
    maint(agent, "-enable", "-duration=1s")
    until("the ends", lambda: periods(leader) == [("long", "maint", True)])


def test_maintenance_of_a_service_keeps_that_of_an_instance(leader):
    for name in ("broken", "sound"):
        register(leader, "web", ID=name, Address=HOST)
    maint(leader, "-enable", "-service=broken")
    for flag in ("-enable", "-disable"):
        maint(leader, flag, "-service=web", "-all")
    assert passing(leader) == ["sound"]


def test_disable_names_the_commands_for_other_periods(leader):
    register(leader, "web", Address=HOST)
    for reason in ("audit", "disk"):
        leader.put("/v1/x/maintenance", {"Service": "web", "Enable": True, "Reason": reason})
    for line in maint(leader, "-disable", "-service=web", status=1).splitlines()[1:]:
        assert passing(leader) == []
        leader.output(*shlex.split(line, comments=True)[1:])
    assert passing(leader) == ["web"]


@pytest.mark.ci
def test_disconnected_agent_applies_and_ends_periods(network):
    leader = network.server()
    agent = network.client_agent(leader)
    for name in ("held", "timed"):
        register(agent, "web", ID=name)
    maint(agent, "-enable", "-service=held")
    agent.put(DEREGISTER + "held")
    maint(agent, "-enable", "-service=timed", "-duration=10s")
    assert passing(agent, consistent=False) == []
    network.isolate(agent)
    wait_connected(agent, connected=False)
    register(agent, "web", ID="held")
    until("the end", lambda: passing(agent, consistent=False))
    assert passing(agent, consistent=False) == ["timed"]
    assert "disconnected" in maint(agent, "-disable", "-service=held", status=1)
    network.heal()
    wait_synced(agent)
    assert passing(leader) == passing(agent, consistent=False) == ["timed"]
