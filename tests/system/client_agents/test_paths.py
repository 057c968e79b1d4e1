"""The path of a request does not change its result.

Each test sends the same random operations on one path: to the leader, to alternating followers,
through a client agent or through another datacenter. After each operation, all reads on that path
must match path_model.py. A failure prints the operations so far, and SEED repeats them.
"""

import copy
import difflib
import pprint
import random
from dataclasses import replace

import pytest

from tests.support.harness import until
from tests.system.client_agents.members import wait_health
from tests.system.client_agents.path_deployment import CALLERS, PATHS, Deployment, decoded
from tests.system.client_agents.path_model import Instance, Model

pytestmark = [pytest.mark.ci, pytest.mark.parallel(4)]

# The intended differences: the paths, origins or instances that each applies to, and its reason.
DIFFERENCES = {
    "event/list ignores dc": ({"datacenter"}, "It describes the receiving node, as in Consul."),
    "catalog/register ignores dc": ({"datacenter"}, "The body names it, as in Consul."),
    "no /v1/agent requests": ({"catalog"}, "The instance has no agent, as in Consul."),
    "asynchronous writes": (
        {"agent", "server-file"},
        "An agent waits at most 1 s for the servers, and a reload does not wait.",
    ),
    "old address stays": (
        {"cluster"},
        "The same ID with another address at another server may be a second host (ownership.md).",
    ),
    "defined in a file": (
        {"agent-file", "server-file"},
        "A start or reload registers it again, as in Consul.",
    ),
    "kept by catalog/deregister": (
        {"cluster", "server"},
        "A cleanup script must not cause an outage (differences.md).",
    ),
    "undoes catalog/deregister": ({"agent"}, "Its agent registers it again, as in Consul."),
    "not restored": ({"agent", "server-file"}, "Its agent knows that it was deregistered."),
}
# The possible origins of each instance. "server" is bound to the node of the first server.
INSTANCES = {
    "cluster": ["cluster"],
    "server": ["server"],
    "server-file": ["server"],
    "agent": ["agent"],
    "agent-file": ["agent"],
    "catalog": ["catalog"],
    "moving": ["cluster", "agent"],
}
NODES = {"catalog": "external", "agent": "host"}
# The model does not describe these reads. Their responses must equal those of the leader.
OTHER_READS = [
    "health/service/web?zone=a",
    "health/checks/web",
    "health/node/host",
    "health/state/critical",
    "catalog/service/web",
    "catalog/services",
    "catalog/node/host",
    "routes",
    "session/list",
    "kv/?keys",
    "health/service/web?filter=Service.Meta.zone==b&zone=b",
    "routes/render/caddy?zone=b",
]

# The operations of one round, with their counts. Those of the first table run for each instance.
INSTANCE_OPERATIONS = {"register": 4, "set_status": 2, "maintain": 2, "deregister": 1, "undo": 1}
OTHER_OPERATIONS = {
    **{"write_key": 5, "lock": 3, "fire": 5, "grant": 2, "maintain_agent": 2, "save": 2},
    **{"restore": 2, "restart_server": 2, "restart_agent": 1, "reboot_agent": 2},
}


def differs(difference, *subjects):
    return not DIFFERENCES[difference][0].isdisjoint(subjects)


def rows(entries):
    """Convert a health response to the format of Model.rows()."""
    return sorted(
        (
            each["Service"]["ID"],
            each["Service"]["Address"] or each["Node"]["Address"],
            sorted(c["CheckID"].split(":")[0] for c in each["Checks"] if c["Status"] != "passing"),
        )
        for each in entries
    )


def definition(name, instance):
    meta = {"zone-aware": "true", "zone": instance.zone, "route-main": f"GET {instance.route}"}
    return {"ID": name, "Address": instance.address, "Port": 80, "Meta": meta}


class Run:
    """Each operation changes the deployment and the model."""

    def __init__(self, site):
        self.site, self.random = site, random.Random(0)
        addresses = {"server": site.leader.host, "agent": site.agent.config["advertise_addr"]}
        self.model = Model(addresses)
        self.files = {}  # the instances in configuration files
        self.kept_by_agent = {}  # removed through the catalog while the agent was down
        self.synchronous = True  # the last operation is visible as soon as it has returned
        self.external = {"Node": "external", "Address": f"{site.subnet}100"}
        if differs("catalog/register ignores dc", site.path):
            self.external["Datacenter"] = "dc1"
        site.send("PUT", "catalog/register", self.external)
        site.send("PUT", "kv/lock")
        site.send("POST", "query", {"Name": "web", "Service": {"Service": "web"}})
        self.policy = site.send("PUT", "acl/policy", {"Name": "restricted"}).json()["ID"]
        token = site.send("PUT", "acl/token", {"Policies": [{"ID": self.policy}]})
        self.token = token.json()["SecretID"]
        self.grant()
        self.save()

    def choose(self, *choices):
        choice = self.random.choice(choices)
        print(f"  chose {getattr(choice, 'name', choice)!r}")
        return choice

    def on_host(self, name, url, body=None, node=None):
        """Send a /v1/agent request for an instance. Such a request is never forwarded."""
        origin = self.model.instances[name].origin
        node = node or self.site.hosts.get(origin) or self.site.next_server()
        assert node.request("PUT", f"/v1/agent/{url}", body, token=self.token).status in (403, 404)
        node.put(f"/v1/agent/{url}", body)
        self.synchronous = not differs("asynchronous writes", origin)

    def on_path(self, url, body=None, method="PUT"):
        """Send a write on the path. The restricted token must not be able to send it."""
        self.site.send(method, url, body, status=403, token=self.token)
        return self.site.send(method, url, body)

    def uses_host(self, name):
        has_agent = not differs("no /v1/agent requests", self.model.instances[name].origin)
        return self.choose("host", "path") == "host" and has_agent and self.site.agent.running

    def write_catalog(self, name):
        instance = self.model.instances[name]
        service = {"Service": "web", **definition(name, instance)}
        check = {"CheckID": f"service:{name}", "ServiceID": name, "Status": instance.status}
        self.on_path("catalog/register", {**self.external, "Service": service, "Check": check})

    def load_files(self, node):
        for name, instance in self.files.items():
            if self.site.hosts[instance.origin] is node:
                self.model.register(name, instance)
        self.synchronous = False

    # ---- operations on an instance ----

    def register(self, name):
        model, site, old = self.model, self.site, self.model.instances.get(name)
        origin = self.choose(*INSTANCES[name])
        address = f"{site.subnet}{10 * list(INSTANCES).index(name) + self.choose(1, 2)}"
        if name == "moving":  # only an instance at the agent's address moves
            address = model.node_addresses["agent"]
        elif name in ("server", "agent-file"):
            address = ""
        new = Instance(origin, address, self.choose(*CALLERS), f"/{name}/{self.choose(1, 2)}")
        check = {"TTL": "1h", "Status": "passing"}
        body = {"Name": "web", "Check": check, **definition(name, new)}
        node = site.hosts.get(origin) or site.next_server()
        stays = old and old.address != address and differs("old address stays", origin)
        stays = stays and name not in node.get("/v1/agent/services")
        if stays:
            del model.instances[name]
        model.register(name, new)
        if differs("defined in a file", name):
            self.files[name], node.config["services"] = new, [body]
            node.reload()
            self.load_files(node)
        elif differs("no /v1/agent requests", origin):
            self.write_catalog(name)
        else:
            self.on_host(name, "service/register", body, node)
        if stays:
            self.on_host(name, f"service/deregister/{name}@{old.address}")

    def set_status(self, name):
        instance = self.model.instances[name]
        instance.status = self.choose("passing", "passing", "critical")
        instance.restored = False
        if differs("no /v1/agent requests", instance.origin):
            self.write_catalog(name)
        else:
            self.on_host(name, f"check/update/service:{name}", {"Status": instance.status})

    def maintain(self, name):
        instance = self.model.instances[name]
        instance.maintenance = enable = not instance.maintenance and self.choose(True, True, False)
        if self.uses_host(name):
            self.on_host(name, f"service/maintenance/{name}?enable={str(enable).lower()}")
        else:
            body = {"Service": "web", "IDs": [name], "Period": "agent", "Enable": enable}
            self.on_path("x/maintenance", body)

    def deregister(self, name):
        origin = self.model.instances[name].origin
        is_kept = differs("kept by catalog/deregister", origin) or (
            differs("undoes catalog/deregister", origin) and self.site.agent.running
        )
        if self.uses_host(name):
            self.on_host(name, f"service/deregister/{name}")
        elif self.choose("catalog", "console") == "catalog" and not is_kept:
            self.on_path(
                "catalog/deregister", {**self.external, "Node": NODES[origin], "ServiceID": name}
            )
            if origin == "agent":
                self.kept_by_agent[name] = self.model.instances[name]
        else:
            self.on_path("x/deregister", {"Service": "web", "IDs": [name]})
        return self.model.instances.pop(name)

    def undo(self, name):
        since = self.site.leader.request("GET", "/v1/health/service/web").headers["X-Consul-Index"]
        instance = self.deregister(name)
        self.verify()
        self.on_path(
            "x/deregister", {"Service": "web", "IDs": [name], "Undo": True, "Since": since}
        )
        self.model.register(name, replace(instance, status="critical", restored=False))

    # ---- other operations ----

    def write_key(self):
        key, action = self.choose("data/a", "data/b"), self.choose("keep", "keep", "undo", "delete")
        value = str(self.random.random())
        self.on_path(f"kv/{key}", value)
        if action == "undo":
            self.on_path(f"x/kv-undo/{key}")
        elif action == "delete":
            self.on_path(f"kv/{key}", method="DELETE")
            self.model.keys.pop(key, None)
        else:
            self.model.keys[key] = value

    def lock(self):
        holder = self.model.lock_holder
        body = {"Node": "external", "NodeChecks": [], "LockDelay": "0s", "TTL": "1h"}
        session = self.on_path("session/create", body).json()["ID"]
        assert self.on_path(f"kv/lock?acquire={session}").json() == (holder is None)
        if holder:
            self.on_path(f"session/renew/{holder}")
            self.on_path(f"session/destroy/{holder}")
        self.model.lock_holder = None if holder else session

    def fire(self):
        receivers = {"": ["server", "agent"], "node=host": ["agent"]}
        for name in self.site.hosts:
            receivers[f"service=%5E{name}$"] = [name] if name in self.model.instances else []
        query, payload = self.choose(*receivers), str(self.random.random())
        self.on_path(f"event/fire/{'some' if query else 'all'}?{query}", payload)
        for name in receivers[query] + ["all"] * (not query):
            self.model.events[name].append(payload)

    def grant(self):
        self.model.readable = self.choose(*NODES)
        rules = f'node "{NODES[self.model.readable]}" {{ policy = "read" }}'
        rules += ' service "web" { policy = "read" } key_prefix "" { policy = "read" }'
        self.on_path(f"acl/policy/{self.policy}", {"Name": "restricted", "Rules": rules})

    def maintain_agent(self):
        self.model.agent_maintenance = enable = not self.model.agent_maintenance
        self.site.agent.put(f"/v1/agent/maintenance?enable={str(enable).lower()}")
        self.synchronous = False

    def save(self):
        self.snapshot = self.on_path("snapshot", method="GET").body, copy.deepcopy(self.model)

    def restore(self, returning=None):
        archive, saved = self.snapshot
        self.site.send("PUT", "snapshot", archive)
        self.model.restore(
            saved,
            lambda name, each: name == returning or not differs("not restored", name, each.origin),
        )
        self.synchronous = False  # the agent compares its registrations with the catalog

    def restart(self, node):
        getattr(node, self.choose("stop", "kill"))()
        self.site.start(node)
        self.load_files(node)

    def restart_server(self):
        self.restart(self.choose(self.site.hosts["server"], self.site.leader))

    def restart_agent(self):
        self.restart(self.site.agent)

    def reboot_agent(self):
        """Stop the agent until the servers react. It can return with another address."""
        site, how = self.site, self.choose("stop", "kill")
        address = f"{site.subnet}{self.choose(200, 201)}"
        if address != self.model.node_addresses["agent"]:
            self.step("deregister", "moving")  # its ID at the old address would be another instance
            self.save()
        getattr(site.agent, how)()
        wait_health(site.leader, "host", "critical" if how == "kill" else None)
        meanwhile = self.choose("nothing", "restore", "maintain", "deregister")
        if meanwhile == "restore":
            # A removed node returns with the snapshot's instances, and the file's keeps that age.
            self.restore(returning="agent-file" if how == "stop" else None)
        elif meanwhile != "nothing" and how == "kill" and "agent" in self.model.instances:
            getattr(self, meanwhile)("agent")
        self.model.node_addresses["agent"] = site.agent.config["advertise_addr"] = address
        site.start(site.agent)
        clock = self.model.clock
        while self.kept_by_agent:
            self.model.register(*self.kept_by_agent.popitem())
        self.load_files(site.agent)
        self.model.make_simultaneous(clock)

    # ---- reads: each yields a description, the result and the expected result ----

    def consistent_reads(self):
        site, model, health = self.site, self.model, "health/service/web"
        yield "health", rows(site.get(health)), model.rows(model.instances)
        node = (
            site.next_server() if differs("event/list ignores dc", site.path) else site.next_node()
        )
        events = node.get("/v1/event/list?name=all")
        yield "events", [decoded(each["Payload"]) for each in events], model.events["all"]
        yield "the leader", rows(site.leader.get(f"/v1/{health}")), model.rows(model.instances)
        readable = model.rows(model.of_origin(model.readable))
        yield "restricted token", rows(site.get(health, token=self.token)), readable
        catalog = sorted(each["ServiceID"] for each in site.get("catalog/service/web"))
        yield "catalog", catalog, sorted(model.instances)
        routes = [each["Path"] for each in site.get("routes/service/web")]
        yield "routes", routes, model.routes(routes)
        for zone, source in CALLERS.items():
            passing = model.rows(model.passing(zone))
            yield f"zone {zone}", rows(site.get(f"{health}?passing", source=source)), passing
            result = site.get("query/web/execute", source=source)
            yield f"query in zone {zone}", rows(result["Nodes"]), passing
        for name in model.of_origin("cluster"):
            meta = site.next_server().get(f"/v1/agent/service/{name}")["Meta"]
            yield f"agent/service/{name}", meta, definition(name, model.instances[name])["Meta"]
        entries = {each["Key"]: each for each in site.get("kv/?recurse")}
        yield "lock", entries.pop("lock").get("Session"), model.lock_holder
        yield "keys", {key: decoded(each["Value"]) for key, each in entries.items()}, model.keys

    def stale_reads(self):
        site, model = self.site, self.model
        yield "blocking query", rows(site.watched), model.rows(model.instances)
        for zone in CALLERS:
            addresses = {model.address(name) for name in model.passing(zone)}
            for name in ("web.service", "web.query"):
                yield f"DNS {name} in zone {zone}", site.resolve(name, zone), addresses
        for url in OTHER_READS:
            yield url, site.get(url), site.leader.get(f"/v1/{url}")
        waiting = {
            c["ServiceID"] for c in site.get("health/checks/web") if "snapshot" in c["Output"]
        }
        yield "restored", waiting, {name for name, each in model.instances.items() if each.restored}
        yield "agent", sorted(site.agent.get("/v1/agent/services")), model.of_origin("agent")
        for name, node in site.hosts.items():
            events = [decoded(each["Payload"]) for run in site.handler_inputs(node) for each in run]
            yield f"deliveries on the {name}", events, model.events[name]

    def verify(self):
        if self.synchronous:
            comparison = Comparison(self.consistent_reads())
            assert comparison, str(comparison)
        else:
            until("the model's state", lambda: Comparison(self.consistent_reads()))
        until("the model's state", lambda: Comparison(self.stale_reads()))
        self.synchronous = True

    def step(self, operation, *names):
        for name in names:
            if operation != "register" and name not in self.model.instances:
                self.step("register", name)
        print(operation, *names)
        getattr(self, operation)(*names)
        self.verify()


class Comparison:
    """Is true if all reads have their expected result. Its text shows the differences."""

    def __init__(self, reads):
        self.diff = []
        for read, result, expected in reads:
            if result != expected:
                lines = [pprint.pformat(value).splitlines() for value in (result, expected)]
                self.diff += difflib.unified_diff(*lines, read, "expected", lineterm="")

    def __bool__(self):
        return not self.diff

    def __repr__(self):
        return "\n".join(self.diff)


@pytest.mark.parametrize("rounds", [1, pytest.param(8, marks=pytest.mark.long)])
@pytest.mark.parametrize("path", PATHS)
def test_results_match_the_model(server, cluster, client_agent, seed, path, rounds):
    run = Run(Deployment(server, cluster, client_agent, path))
    steps = [(op,) for op, count in OTHER_OPERATIONS.items() for _ in range(count)]
    for op, count in INSTANCE_OPERATIONS.items():
        steps += [(op, name) for name in INSTANCES] * count
    steps *= rounds
    random.Random(seed).shuffle(steps)
    with run.site.watching("/v1/health/service/web"):
        for number, step in enumerate(steps):
            run.random.seed(f"{seed} {number}")
            run.step(*step)
