"""An instance returns when the last of its maintenance periods ends."""

import random
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

import pytest

from tests.support.clock_shim import Clocks, pass_time
from tests.support.harness import until
from tests.system.client_agents.registrations import REGISTER, wait_synced
from tests.system.console.helpers import HISTORY, add_instance

PATH = "/v1/x/maintenance"
LIMIT = 8


def in_hours(hours):
    return (datetime.now(UTC) + timedelta(hours=hours)).isoformat()


def send(node, status=200, query="", **fields):
    response = node.request("PUT", PATH + query, {"Service": "web", **fields})
    assert response.status == status, response.text
    return response


def since(response):
    return response.headers["X-Rollcall-Undo-Index"]


def switch(node, instance, enable):
    node.put(f"/v1/agent/service/maintenance/{instance}?enable={enable}&reason=agent")


def reasons(node):
    return {
        row["Service"]["ID"]: sorted(c["Notes"] for c in row["Checks"] if c["Status"] != "passing")
        for row in node.get("/v1/health/service/web")
    }


class Model:
    """Applies each operation to the cluster, and to a set of reasons for each instance."""

    def __init__(self, rng, leader, agent, clocks):
        self.rng, self.leader, self.agent, self.clocks = rng, leader, agent, clocks
        self.hosts = {"bound": leader, "owned": leader, "client": agent}
        self.active = {name: set() for name in (*self.hosts, "external")}
        self.started, self.ended, self.hour = {}, [], 0
        self.register()

    def register(self):
        add_instance(self.leader, "external")
        for name, host in self.hosts.items():
            body = {"Name": "web", "ID": name, "Address": "10.0.0.9" if name == "owned" else ""}
            host.put(f"{REGISTER}?replace-existing-checks", body)

    def remove(self, names, removed):
        before = {name: self.active[name] & removed for name in names}
        for name in names:
            self.active[name] -= removed
        return before

    def expired(self):
        return {reason for reason, each in self.started.items() if 0 < each["end"] <= self.hour}

    def running(self):
        return sorted(set().union(*self.active.values()) & set(self.started))

    def start(self):
        if len(self.running()) >= LIMIT // 2:
            return
        ids = self.rng.choice([None, self.rng.sample(sorted(self.active), 2)])
        end = self.rng.choice([0, self.hour + 1, self.hour + 2])
        reason, time = f"r{len(self.started)}", f"{end - self.hour - 0.5}h" if end else ""
        response = send(self.leader, IDs=ids, Enable=True, Reason=reason, Duration=time)
        self.started[reason] = {"ids": ids and sorted(ids), "end": end, "response": response}
        for name in ids or self.active:
            self.active[name].add(reason)

    def undo_start(self):
        if self.running():
            reason = self.rng.choice(self.running())
            start = self.started[reason]
            send(self.leader, IDs=start["ids"], Undo=True, Since=since(start["response"]))
            self.remove(self.active, {reason})

    def end_period(self):
        if self.running():
            reason = self.rng.choice(self.running())
            fields = self.started[reason]["response"].json()
            response = send(self.leader, **fields)
            self.ended = [(response, fields, self.remove(self.active, {reason}))]

    def end_instance(self):
        name = self.rng.choice(sorted(self.active))
        response = send(self.leader, IDs=[name])
        self.ended = [(response, {"IDs": [name]}, self.remove([name], {"agent", *self.started}))]

    def undo_end(self):
        if self.ended:
            response, fields, removed = self.ended.pop()
            resumed = {name: each - self.expired() for name, each in removed.items()}
            status = 200 if any(resumed.values()) else 410
            send(self.leader, status, Enable=True, Undo=True, Since=since(response), **fields)
            for name, each in resumed.items():
                self.active[name] |= each

    def switch_service(self):
        name = self.rng.choice(sorted(self.hosts))
        for _ in range(self.rng.choice([1, 2])):
            switch(self.hosts[name], name, "agent" not in self.active[name])
        self.active[name] ^= {"agent"}

    def switch_node(self):
        name = self.rng.choice(["bound", "client"])
        enable = "node" not in self.active[name]
        self.hosts[name].put(f"/v1/agent/maintenance?enable={enable}&reason=node")
        self.active[name] ^= {"node"}

    def advance_clock(self):
        self.hour += 1
        pass_time(self.leader, {self.leader: self.clocks}, 3600)
        self.remove(self.active, self.expired())

    def restart_agent(self):
        self.agent.stop()
        until("the agent to leave", lambda: "client" not in reasons(self.leader))
        self.agent.start()
        self.ended = []  # history shows the leave as another end of the agent's periods

    def verify(self):
        expected = {name: sorted(each) for name, each in self.active.items()}
        wait_synced(self.agent)
        for node in (self.leader, self.agent):
            until(f"the periods {expected}", lambda node=node: reasons(node) == expected)
        rows = self.leader.get("/v1/health/service/web?passing")
        passing = {row["Service"]["ID"] for row in rows}
        assert passing == {name for name, each in expected.items() if not each}


@pytest.mark.parametrize(
    "steps", [pytest.param(150, marks=pytest.mark.ci), pytest.param(1000, marks=pytest.mark.long)]
)
def test_random_operations_match_the_model(server, client_agent, seed, tmp_path, steps):
    rng, clocks = random.Random(seed), Clocks(tmp_path)
    leader = server(env=clocks.env)
    model = Model(rng, leader, client_agent(leader), clocks)
    weights = {
        model.start: 8,
        model.switch_service: 8,
        model.undo_start: 3,
        model.end_period: 3,
        model.end_instance: 2,
        model.undo_end: 4,
        model.switch_node: 2,
        model.register: 1,
        model.advance_clock: 1,
        model.restart_agent: 0.5,
    }
    model.verify()
    for operation in rng.choices(list(weights), list(weights.values()), k=steps):
        print(operation.__name__, reasons(leader))
        operation()
        model.verify()


@pytest.mark.ci
def test_concurrent_requests_keep_their_own_periods(cluster, client_agent):
    nodes = cluster()
    hosts = {"a": nodes[0], "b": client_agent(nodes[0])}
    for name, host in hosts.items():
        host.put(REGISTER, {"Name": "web", "ID": name})
    wait_synced(hosts["b"])
    with ThreadPoolExecutor(8) as pool:
        for _ in range(10):
            first = send(nodes[0], Enable=True, Reason="first").json()
            others = [pool.submit(switch, host, name, True) for name, host in hosts.items()]
            others.append(pool.submit(send, nodes[1], **first))
            starts = [pool.submit(send, node, Enable=True, Reason="same") for node in nodes]
            for each in others + starts:
                each.result()
            wait_synced(hosts["b"])
            assert reasons(nodes[0]) == {name: ["agent", "same", "same", "same"] for name in hosts}
            ends = [pool.submit(switch, host, name, False) for name, host in hosts.items()]
            ends += [pool.submit(send, nodes[2], **each.result().json()) for each in starts[1:]]
            for each in ends:
                each.result()
            wait_synced(hosts["b"])
            assert reasons(nodes[0]) == {name: ["same"] for name in hosts}
            send(nodes[0])


def test_previews_and_commands_name_other_periods(server):
    def preview(**fields):
        result = send(node, query="?dry-run", **fields).json()
        return {p["Reason"]: (p["Instances"], p["Ends"]) for p in result["Periods"]}

    node = server()
    for name in "ab":
        node.put(REGISTER, {"Name": "web", "ID": name})
    send(node, IDs=["a"], Enable=True, Reason="disk")
    assert preview(Enable=True) == {"disk": (1, False)}
    send(node, Enable=True, Reason="move", Until=in_hours(1))
    assert preview() == {"disk": (1, False), "move": (2, True)}
    assert preview(Period="all") == {"disk": (1, True), "move": (2, True)}
    send(node, 409, IDs=["a", "b"], Undo=True)
    send(node, 400, Enable=True, Period="mine")
    send(node)
    for name in "ab":
        node.output("maint", "-enable", f"-service={name}")
        warning = node.cli("maint", "-disable", f"-service={name}").stderr
        assert (b"stays in maintenance" in warning) == (name == "a")
    assert reasons(node) == {"a": ["disk"], "b": []}
    node.put("/v1/agent/maintenance?enable=true&reason=kernel")
    assert preview(Period="all") == {"disk": (1, True), "kernel": (2, False)}


@pytest.mark.parametrize("own_is_first", [True, False])
def test_late_or_repeated_end_keeps_other_periods(server, own_is_first):
    node = server()
    for name in "ab":
        node.put(REGISTER, {"Name": "web", "ID": name})
    if own_is_first:
        send(node, Enable=True, Reason="deployment")
    switch(node, "a", True)
    send(node, IDs=["b"], Enable=True, Reason="disk")
    if not own_is_first:
        send(node, Enable=True, Reason="deployment")
    for fields in ({}, {}, {"Undo": True}):
        node.request("PUT", PATH, {"Service": "web", **fields})
        assert reasons(node) == {"a": ["agent"], "b": ["disk"]}
    send(node, Period="all")
    assert reasons(node) == {"a": [], "b": []}


def test_operators_with_the_same_selection_end_their_own_periods(server):
    node = server(acl=True)
    node.put(REGISTER, {"Name": "web"})
    send(node, Enable=True, Reason="disk")
    token = node.create_token('service "web" { policy = "write" }')
    for enable in (True, False, False):
        node.put(PATH, {"Service": "web", "Enable": enable}, token=token)
    assert reasons(node) == {"web": ["disk"]}
    assert b"started in the console" in node.cli("maint", "-disable", "-service=web").stderr
    assert reasons(node) == {"web": []}


def test_limit_allows_renewals_and_the_agent_api(server):
    node = server()
    node.put(REGISTER, {"Name": "web"})
    send(node, Enable=True, Reason="disk", Until=in_hours(1))
    for hours in range(2, 2 * LIMIT):
        send(node, Enable=True, Reason="renewed", Until=in_hours(hours))
    send(node, 409, Enable=True, Reason="other")
    switch(node, "web", True)
    assert reasons(node) == {"web": ["agent", "disk", *["renewed"] * (LIMIT - 1)]}


@pytest.mark.ci
def test_periods_follow_their_instance(cluster):
    nodes, instance = cluster(), {"Name": "web", "Address": "10.0.0.9"}
    nodes[0].put(REGISTER, instance)
    period = send(nodes[0], Enable=True, Reason="disk").json()
    send(nodes[0], Enable=True, Reason="fan")
    switch(nodes[0], "web", True)
    nodes[1].put(REGISTER, {**instance, "Port": 81})
    for undo in (False, True):
        nodes[2].put("/v1/x/deregister", {"Service": "web", "IDs": ["web"], "Undo": undo})
    assert reasons(nodes[2]) == {"web": ["agent", "disk", "fan"]}
    send(nodes[2], **period)
    assert reasons(nodes[2]) == {"web": ["agent", "fan"]}


@pytest.mark.ci
def test_periods_that_change_while_an_agent_is_disconnected(server, client_agent):
    leader = server()
    agent = client_agent(leader)

    def expect(*expected):
        wait_synced(agent)
        for node in (leader, agent):
            until(f"{expected}", lambda node=node: reasons(node) == {"web": list(expected)})

    agent.put(REGISTER, {"Name": "web"})
    expect()
    send(leader, Enable=True, Reason="timed", Until=in_hours(1))
    expect("timed")
    leader.stop()
    switch(agent, "web", True)
    leader.start()
    expect("agent", "timed")

    agent.kill()
    send(leader, Period="all")
    send(leader, Enable=True, Reason="disk")
    agent.start()
    expect("disk")
    for enable in (True, False):
        switch(agent, "web", enable)
    expect("disk")

    send(leader, Period="all")
    send(leader, Enable=True, Reason="fan")
    expect("fan")
    leader.stop()
    for enable in (True, False):
        switch(agent, "web", enable)
    assert agent.request("GET", "/v1/agent/health/service/id/web").status == 503
    leader.start()
    expect("fan")


@pytest.mark.parametrize("with_index", [False, True])
def test_undo_ignores_another_service_that_had_the_id(server, with_index):
    node = server(config=HISTORY)
    add_instance(node, "slot", Service="payroll")
    send(node, Service="payroll", Enable=True, Reason="confidential")
    fields = {"Since": since(send(node, Service="payroll"))} if with_index else {}
    node.put("/v1/catalog/deregister", {"Node": "n1", "ServiceID": "slot"})
    add_instance(node, "slot")

    node.request("PUT", PATH, {"Service": "web", "Enable": True, "Undo": True, **fields})
    assert reasons(node) == {"slot": []}
