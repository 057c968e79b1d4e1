"""The change log: /v1/x/events and `rollcall history`."""

import random
import re
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.harness import until
from tests.support.ports import free_ports
from tests.system.console.helpers import (
    HISTORY,
    NO_HISTORY,
    REGISTER,
    add_instance,
    create_policy,
    create_token,
    index_of,
    run_in_shell,
    set_node_check,
    status_of,
)
from tests.system.history.bulk_keys import put_keys
from tests.system.history.terminal import run_on_terminal

pytestmark = pytest.mark.ci

AUTHOR = " 127.0.0.1 at node1"


def register_web(node, **fields):
    check = {"CheckID": "beat", "TTL": "10m"}
    body = {"Name": "web", "ID": "web-1", "Port": 80, "Address": "10.0.0.1", "Check": check}
    node.put(REGISTER, {**body, **fields})


def register_passing(node, number, address):
    check = {"CheckID": f"c{number}", "TTL": "10m", "Status": "passing"}
    body = {"Name": "web", "ID": f"web-{number}", "Port": 80, "Address": address, "Check": check}
    node.put(REGISTER, body)


def history_lines(node):
    """Return the history of web, oldest first, without times and column padding."""
    lines = node.output("history", "web").splitlines()[1:]
    return [" ".join(line.split()[1:]) for line in reversed(lines)]


def latest_event(node):
    return node.get("/v1/x/events?service=web&limit=1")[0]


def instance_states(node):
    """Return the status and the definition of each instance of web."""

    def status(checks):
        if any(check["CheckID"].startswith("_service_maintenance") for check in checks):
            return "maintenance"
        statuses = {check["Status"] for check in checks}
        return next(each for each in ("critical", "warning", "passing") if each in statuses)

    return {
        e["Service"]["ID"]: (status(e["Checks"]), e["Service"]["Meta"], e["Service"]["Port"])
        for e in node.get("/v1/health/service/web")
    }


def random_change(node, rng, service_id):
    """Change an instance. The request fails harmlessly if the instance is not registered."""
    actions = "pass warn fail fail pass enable disable deregister register register"
    action = rng.choice(actions.split())
    if action in ("pass", "warn", "fail"):
        check_id = f"{rng.choice('ab')}-{service_id}"
        node.request("PUT", f"/v1/agent/check/{action}/{check_id}?note={rng.random()}")
    elif action in ("enable", "disable"):
        enable = "true" if action == "enable" else "false"
        node.request("PUT", f"/v1/agent/service/maintenance/{service_id}?enable={enable}")
    elif action == "deregister":
        node.request("PUT", f"/v1/agent/service/deregister/{service_id}")
    else:
        body = {
            "Name": "web",
            "ID": service_id,
            "Address": f"10.0.0.{service_id[-1]}",
            "Port": rng.randrange(80, 83),
            "Meta": {"version": str(rng.randrange(3))},
            "Checks": [
                {"CheckID": f"a-{service_id}", "TTL": "10m"},
                {"CheckID": f"b-{service_id}", "TTL": "10m", "Status": "passing"},
            ],
        }
        node.put(REGISTER, body)


def test_each_random_change_is_reported_exactly_once(server, seed):
    node, rng = server(config=HISTORY), random.Random(seed)
    before, changes = instance_states(node), 0
    for step in range(150):
        service_id = f"web-{rng.randrange(3)}"
        random_change(node, rng, service_id)
        after = instance_states(node)
        if after != before:
            changes += 1
            event = latest_event(node)
            context = (step, before, after, event)
            assert event["Instance"] == service_id, context
            if service_id not in after:
                assert event["To"] == "away", context
            elif service_id in before and before[service_id][0] != after[service_id][0]:
                assert event["To"] == after[service_id][0], context
            else:
                assert event["Kind"] == "version", context
        before = after
    events = node.get("/v1/x/events?service=web&limit=500")
    assert sum(event["Count"] for event in events) == changes
    assert all(event["Count"] <= 3 for event in events if event["Kind"] != "flaps"), events


def test_history_shows_ongoing_failures_and_changed_fields(server):
    node = server(config=HISTORY)
    register_web(node, Meta={"version": "1"})
    for status in ("pass", "fail", "pass", "fail"):
        node.put(f"/v1/agent/check/{status}/beat?note=no%20disk")
    assert history_lines(node) == [
        f"web (web-1) registered with version 1{AUTHOR}",
        f"web (web-1) is passing{AUTHOR}",
        f"web (web-1) failed for 0s no disk{AUTHOR}",
        f"web (web-1) passing -> critical no disk{AUTHOR}",
    ]
    updates = [
        ({"Meta": {"version": "2"}}, "version changed from 1 to 2"),
        ({"Meta": {"version": "3"}}, "version changed from 2 to 3"),
        ({"Port": 81}, "port changed from 80 to 81"),
        ({"Tags": ["new"]}, "tags changed from (none) to new"),
        ({"Meta": {"version": "3", "zone": "a"}}, "metadata zone changed from (none) to a"),
        ({"Meta": {"version": "3"}}, "metadata zone changed from a to (none)"),
        ({"Meta": {"version": "3", "canary": ""}}, "metadata canary added"),
        ({"Weights": {"Passing": 1, "Warning": 4}}, "warning weight changed from 1 to 4"),
    ]
    fields = {}
    for update, _ in updates:
        fields.update(update)
        register_web(node, **fields)
    lines = [line.removeprefix("web (web-1) ").removesuffix(AUTHOR) for line in history_lines(node)]
    assert lines[4:] == [text for _, text in updates]


def test_failures_with_the_same_cause_are_grouped(server):
    node = server(config=HISTORY)
    for number in range(4):
        register_passing(node, number, f"10.0.0.{number + 1}")
    notes = (
        "10.0.0.1:80%20refused",
        "10.0.0.2:80%20refused",
        "disk%20full",
        "10.0.0.4:80%20refused",
    )
    for number, note in enumerate(notes):
        node.put(f"/v1/agent/check/fail/c{number}?note={note}")
    output = node.output("history", "web")
    assert re.search("3 instances of web passing -> critical .*refused", output)
    assert re.search(r"web \(web-2\) passing -> critical +disk full", output)


def test_groups_keep_the_order_and_show_their_time_span(server):
    node = server(config=HISTORY)
    register_passing(node, 1, "10.0.0.1")
    node.put("/v1/agent/service/deregister/web-1")
    register_passing(node, 2, "10.0.0.2")
    time.sleep(1.1)  # a span below one second is not shown
    register_passing(node, 3, "10.0.0.3")
    first, second, group = history_lines(node)
    assert first.startswith("web (web-1) registered") and "-> deregistered" in second
    assert re.match(r"2 instances of web \(web-3, web-2\) registered \(over \w+\)", group)


def test_history_explains_an_outage_and_a_deregistration_is_undone(server):
    node = server()
    for number in range(3):
        register_passing(node, number, f"10.0.0.{number}")
    note = "503%20Service%20Unavailable:%20no%20space%20left"
    for number in range(3):
        node.put(f"/v1/agent/check/fail/c{number}?note={note}")
    node.put("/v1/agent/service/maintenance/web-1?enable=true&reason=new%20disk")
    output = node.output("history", "web")
    assert "3 instances of web passing -> critical" in output and "no space left" in output
    assert "critical -> maintenance" in output and "new disk" in output and "127.0.0.1" in output

    assert node.get("/v1/x/events?service=api") == []
    [event] = node.get("/v1/x/events?service=web&limit=1")
    assert (event["To"], event["Instance"]) == ("maintenance", "web-1")
    assert node.get(f"/v1/x/events?service=web&at={event['Index'] - 1}")[0]["To"] == "critical"
    assert status_of(node, "GET", "/v1/x/events?limit=many") == 400
    assert status_of(node, "GET", "/v1/x/events?from=soon") == 400

    def check_ids():
        return [check["CheckID"] for check in node.get("/v1/health/service/web")[2]["Checks"]]

    before = check_ids()
    node.put("/v1/agent/service/deregister/web-2")
    assert "web (web-2) critical -> deregistered" in node.output("history", "-limit=1", "web")
    assert node.output("services", "undo", "web", "web-2") == "Restored instance: web-2\n"
    assert check_ids() == before


def test_check_update_has_an_author_and_ttl_expiry_has_none(server):
    node = server(acl=True)
    create_policy(node, "web", 'service "web" { policy = "write" }')
    robot = create_token(node, "web", description="robot")
    check = {"CheckID": "beat", "TTL": "1h", "Status": "passing"}
    service = {"Name": "web", "Port": 80, "Address": "10.0.0.1"}
    node.put(REGISTER, {**service, "Check": check})
    node.put("/v1/agent/check/warn/beat?note=slow", token=robot["SecretID"])
    event = latest_event(node)
    assert (event["To"], event["Why"], event["By"]) == ("warning", "slow", "robot")
    node.put(REGISTER, {**service, "Check": {**check, "TTL": "1s"}})
    node.put("/v1/agent/check/warn/beat?note=slower", token=robot["SecretID"])
    until("the TTL to expire", lambda: latest_event(node)["To"] == "critical", 30)
    assert "By" not in latest_event(node)


def test_tables_fit_a_terminal_and_pipes_get_whole_lines(server):
    node = server(config=HISTORY)
    register_web(node)
    node.put("/v1/agent/check/pass/beat")
    note = "the%20disk%20of%20the%20database%20is%20full%20" * 4
    node.put(f"/v1/agent/check/fail/beat?note={note}")
    node.put("/v1/kv/k?note=why", "value " * 30)
    for args in (("history",), ("explain", "web"), ("kv", "history", "k")):
        output = run_on_terminal(node, *args, zone="JST-9")
        table = output.split("\n\n")[1] if args[0] == "explain" else output
        assert max(map(len, table.splitlines())) <= 80, output
        assert "(JST)" in output and re.search(r"\b\d\d:\d\d:\d\d\.\d{3} ", output)
        piped = node.output(*args)
        assert "T" in piped and "(JST)" not in piped
    piped = node.output("history", "web")
    assert re.search(r"^\S+T\S+Z .* the disk of .* full *127", piped, re.MULTILINE)


def test_misspelled_names_get_a_suggestion(server):
    node = server(config=HISTORY)
    add_instance(node, "web-1")
    node.put("/v1/kv/app/limit", "1")
    for command, suggestion in (
        ("history wbe", "web"),
        ("history WE", "web"),
        ("history web-1", "web"),
        ("history -node=n2", "n1"),
        ("kv history APP/limit", "app/limit"),
        ("kv history app/limti", "app/limit"),
        ("history -key=app/limti", "app/limit"),
    ):
        assert f'Did you mean "{suggestion}"?' in node.output(*command.split()), command
    assert "Did you mean" not in node.output("history", "-key=app/", "-by=nobody")
    assert "in this time range" in node.output("history", "-from=0s", "web")
    node.put(REGISTER, {"Name": "Customer-billing", "Port": 80})
    assert 'Did you mean "Customer-billing"?' in node.output("explain", "BILL", status=1)


def test_acl_changes_are_logged_and_filtered_history_says_so(server):
    node = server(acl=True)
    create_policy(node, "writer", 'service "web" { policy = "write" }')
    rules = 'service "web" { policy = "read" }\nnode_prefix "" { policy = "read" }'
    create_policy(node, "viewer", rules)
    bob = create_token(node, "global-management", description="Bob's laptop")["SecretID"]
    robot = create_token(node, "writer", description="robot")["AccessorID"]
    viewer = create_token(node, "viewer", description="on call")["SecretID"]

    body = {"AccessorID": robot, "Description": "robot", "Policies": [{"Name": "viewer"}]}
    node.put(f"/v1/acl/token/{robot}", body, token=bob)
    changed = r"changed token robot +removed policy writer, added policy viewer +Bob"
    assert re.search(changed, node.output("history", "-by=bob"))
    node.delete(f"/v1/acl/token/{robot}", token=bob)
    assert re.search(r"deleted token robot +Bob", node.output("history", "-limit=1"))
    output = node.output("history")
    assert "created policy writer" in output and "settings" not in output

    add_instance(node, "web-1")
    add_instance(node, "db-1", Service="db")
    output = node.output("history", token=viewer)
    assert "web-1" in output and "robot" not in output and "not allowed to read" in output
    output = node.output("history", "db", token=viewer)
    assert "not allowed to read" in output and "No history found" not in output

    powerless = create_token(node, description="nobody")["SecretID"]
    output = node.output("history", token=powerless, status=1)
    rules = 'node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }'
    assert f"not allowed to read any changes: it needs {rules}" in output
    output = node.output("explain", token=powerless, status=1)
    assert "not allowed to read any services" in output and "needs attention" not in output


def test_commands_say_where_history_starts_after_a_large_restore(server, tmp_path):
    node, path = server(config=HISTORY), tmp_path / "old.snap"
    register_web(node)
    node.put("/v1/kv/k", "one")
    node.output("snapshot", "save", path)
    node.put("/v1/kv/k", "two")
    assert "History starts" not in node.output("history") + node.output("kv", "history", "k")
    for number in range(20):  # too much data to keep the history across the restore
        node.put(f"/v1/kv/large/{number}", b"x" * 500_000)
    node.output("snapshot", "restore", path)
    assert "History starts at 2" in node.output("history")
    assert "History starts at 2" in node.output("history", "web")
    node.put("/v1/kv/k", "three")
    assert "History starts at 2" in node.output("kv", "history", "k")
    node.output("kv", "undo", "k")
    assert node.output("kv", "get", "k") == "one\n"
    node.put("/v1/kv/new", "1")
    assert "History starts" not in node.output("kv", "history", "new")


def test_disabled_history_is_empty_and_undo_fails(server):
    node = server(config=NO_HISTORY)
    node.put("/v1/kv/k", "v")
    assert node.get("/v1/x/events") == [] and node.get("/v1/x/kv-history/k") == []
    assert status_of(node, "PUT", "/v1/x/kv-undo/k") == 410


def wait_for_output(node, text, *args):
    until(f"{text!r} in the output of {args}", lambda: text in node.output(*args), 30)


def test_any_server_explains_and_a_failover_is_not_a_deregistration(cluster):
    # The suggested command assumes that all servers have the same HTTP port.
    servers = cluster(own_addresses=True, config={"ports": {"http": free_ports(1)[0]}})
    *others, owner = servers
    # An instance without an address stays on its node. One with an address moves to a survivor.
    owner.put(REGISTER, {"Name": "batch", "ID": "batch-1", "Port": 7, "Check": {"TTL": "10m"}})
    register_web(owner, Check={"TTL": "10m", "Status": "passing"})
    for each in servers:
        wait_for_output(each, "batch-1", "explain", "-stale", "batch")
    for each in others:
        output = each.output("explain", "batch")
        assert f"curl 'http://{each.http_address}/" in output
        run_in_shell(each, output.splitlines()[-1])
        wait_for_output(each, "1 of 1 ", "explain", "batch")
        owner.put("/v1/agent/check/fail/service:batch-1")

    owner.kill()
    wait_for_output(others[0], f"owning server changed from {owner.name} to", "history", "web")
    for each in others:
        output = each.output("history", "web")
        assert "deregistered" not in output and "unreachable" not in output
    assert "Deregistered" not in others[0].output("explain", "web")
    wait_for_output(others[0], "batch (batch-1) critical -> unreachable", "history", "batch")


def summaries(node, query=""):
    return [event["Summary"] for event in node.get(f"/v1/x/events?{query}")]


def test_server_failure_is_one_entry_and_instances_keep_their_identity(cluster):
    servers = cluster()
    owner, survivor = servers.followers()
    register_web(owner, Check={"CheckID": "beat", "TTL": "10m", "Status": "passing"})
    for number in range(12):
        owner.put(REGISTER, {"Name": f"job{number}", "Address": f"10.0.1.{number}", "Port": 80})
    for status in ("fail", "pass"):
        owner.put(f"/v1/agent/check/{status}/beat?note=refused")
    before = survivor.get("/v1/x/events?limit=1")[0]["Index"]

    def since_failure(query=""):
        return [e for e in survivor.get(f"/v1/x/events?{query}") if e["Index"] > before]

    owner.kill()
    until("the failover", lambda: any(e.get("Moved") == 13 for e in since_failure()), 30)
    expected = [f"node {owner.name} passing -> unreachable, 13 instances moved"]
    assert [event["Summary"] for event in since_failure()] == expected
    assert [event["Summary"] for event in since_failure(f"node={owner.name}")] == expected

    survivor.put("/v1/agent/check/fail/beat?note=refused")
    event = latest_event(survivor)
    assert (event["Summary"], event["Count"]) == ("web (web-1) passing -> critical", 1)


def test_return_of_a_client_agent_is_one_recovery(server, client_agent):
    node = server()
    agent = client_agent(node, name="host")
    register_passing(agent, 1, "10.0.0.1")
    agent.put(REGISTER, {"Name": "db", "Check": {"TTL": "10m"}})
    until("the registrations", lambda: node.get("/v1/health/service/db"))
    agent.kill()
    until("the failure", lambda: not node.get("/v1/health/service/web?passing"), 60)
    agent.start()
    until("the recovery", lambda: node.get("/v1/health/service/web?passing"), 60)
    for query, state in (("", "passing"), ("service=web", "passing"), ("service=db", "critical")):
        events = node.get(f"/v1/x/events?{query}&limit=2")
        changes = [(e["Type"], e["From"], e["To"], e["Count"]) for e in events]
        assert changes == [("health", "away", state, 1), ("health", state, "away", 1)], query


def test_changes_from_different_states_stay_separate(server):
    node = server()
    register_web(node)
    register_passing(node, 2, "10.0.0.2")
    node.put("/v1/agent/service/maintenance/web-2?enable=true")
    node.put("/v1/agent/check/pass/beat")
    node.put("/v1/agent/service/maintenance/web-2?enable=false")
    assert summaries(node)[:2] == ["web (web-2) maintenance -> passing", "web (web-1) is passing"]
    node.put("/v1/agent/check/fail/beat")
    for instance in ("web-1", "web-2"):
        node.put(f"/v1/agent/service/deregister/{instance}")
    assert summaries(node)[:2] == [
        "web (web-2) passing -> deregistered",
        "web (web-1) critical -> deregistered",
    ]


def test_large_delete_is_one_entry_at_its_own_index(server):
    node = server(config=HISTORY)
    put_keys(node, "app/", 5000)
    node.put("/v1/kv/other", "1")
    assert summaries(node, "key=app/4999") == ["created app/4999"]  # fills the response cache
    index = index_of(node, "/v1/kv/other") + 1
    node.delete("/v1/kv/app/?recurse")
    [event] = node.get("/v1/x/events?limit=1")
    assert (event["Text"], event["Index"]) == ("deleted 5000 keys below app/", index)
    assert (event["Kind"], event["Go"], event["By"]) == ("note", ["keys", "app/"], "127.0.0.1")
    assert summaries(node, "key=app/4999") == ["deleted app/4999", "created app/4999"]
    output = node.output("history")
    assert "deleted 5000 keys below app/" in output and "created other" in output


def test_scan_limit_does_not_hide_a_service_and_can_be_continued(server):
    node = server(config=HISTORY)
    node.put("/v1/kv/first", "1")
    add_instance(node, "web-1")
    put_keys(node, "app/", 51000)
    for query in ("service=web", "node=n1", "key=first"):
        response = node.request("GET", f"/v1/x/events?{query}")
        assert len(response.json()) == 1 and "X-Rollcall-Cut" not in response.headers, query

    response = node.request("GET", "/v1/x/events?by=nobody")
    cut = response.headers["X-Rollcall-Cut"]
    assert f"use -to={cut}" in node.output("history", "-by=nobody")
    rest = node.request("GET", f"/v1/x/events?to={cut}&limit=500")
    assert "X-Rollcall-Cut" not in rest.headers and "created first" in rest.text
    assert "web (web-1)" in node.output("history")

    node.delete("/v1/kv/app/?recurse")
    assert summaries(node, "limit=1") == ["deleted more than 50000 keys below app/"]


def test_service_is_found_after_many_changes_to_other_services(server):
    node = server(config=HISTORY)
    add_instance(node, "web-1")
    for port in range(1, 821):
        services = ({"Service": "db", "ID": f"db-{n}", "Port": port} for n in range(64))
        node.put(
            "/v1/txn", [{"Service": {"Verb": "set", "Node": "n1", "Service": s}} for s in services]
        )
    response = node.request("GET", "/v1/x/events?service=web")
    assert [event["Instance"] for event in response.json()] == ["web-1"]
    assert "X-Rollcall-Cut" not in response.headers


def test_entries_name_their_subject_and_their_real_cause(server):
    node = server(config=HISTORY)
    add_instance(node, "web-1")
    set_node_check(node, "n1", "10.0.0.1", "ping", "critical", Output="100% packet loss")
    assert summaries(node, "limit=1") == ["node n1 passing -> critical"]
    assert latest_event(node)["Summary"] == "web (web-1) passing -> critical (node n1)"
    node.put("/v1/catalog/deregister", {"Node": "n1"})
    assert summaries(node, "limit=2") == [
        "web (web-1) critical -> deregistered",
        "node n1 passing -> critical",
    ]

    register_passing(node, 2, "10.0.0.2")
    check = {"Name": "Disk", "Notes": "call ops", "TTL": "10m", "ServiceID": "web-2"}
    node.put("/v1/agent/check/register", check)
    assert (latest_event(node)["To"], latest_event(node)["Why"]) == ("critical", "no result yet")


def test_json_check_output_has_a_short_form(server):
    node = server(config=HISTORY)
    register_passing(node, 1, "10.0.0.1")
    output = '{"error": "database is down"}'
    node.put("/v1/agent/check/update/c1", {"Status": "critical", "Output": output})
    event = latest_event(node)
    assert (event["Why"], event["ShortWhy"]) == (output, "database is down")


def test_undo_is_marked(server):
    node = server(config=HISTORY)
    node.put("/v1/kv/limit", "1")
    node.put("/v1/kv/limit", "2")
    node.put("/v1/x/kv-undo/limit?note=typo")
    undo, change = node.get("/v1/x/events?limit=2")
    assert (undo["Undo"], undo["Why"]) == (True, "typo") and "Undo" not in change
    assert re.search(r"changed limit +undo: typo", node.output("history"))


def test_acl_change_wakes_a_blocking_query(server):
    node = server(acl=True)
    index = index_of(node, "/v1/x/events")
    with ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(summaries, node, f"index={index}&limit=1")
        create_policy(node, "writer", 'service "web" { policy = "write" }')
        assert waiting.result() == ["created policy writer"]


@pytest.mark.ci
def test_two_recoveries_of_a_node_are_not_one_failure(server, client_agent):
    node = server()
    agent = client_agent(node, name="host")

    def is_critical():
        return node.get("/v1/health/node/host")[0]["Status"] == "critical"

    for _ in range(2):
        agent.kill()
        until("the failure", is_critical)
        agent.start()
        until("the recovery", lambda: not is_critical())
    history = node.output("history")
    assert "node host unreachable -> passing" in history and "failed for" not in history
