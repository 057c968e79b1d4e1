"""A model of federated datacenters: it makes random changes, and compares lookups with them."""

import collections
import contextlib
import http.client
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field

import dns.exception

from tests.support.harness import TIMEOUT_S, until
from tests.system.datacenters.federation import lookup

CONSUL, ROLLCALL = "Consul", "Rollcall"
SERVICES = ["web", "db", "cache"]
STATUSES = ["passing", "warning", "critical"]
FIXED = "fixed"  # a service with one instance on each host, which never changes
READER = "reader"  # the policy of the model's tokens
ANONYMOUS = "00000000-0000-0000-0000-000000000002"
REQUEST_S = 5
# Consul's agents keep using a partitioned server until gossip or a keep-alive has failed.
PARTITIONED_S = 180
NO_RESPONSE = (OSError, EOFError, http.client.HTTPException, dns.exception.Timeout)


@dataclass
class Host:
    """A node. agent is its Consul or Rollcall agent, or None for an external node."""

    name: str
    agent: object = None
    side: str = CONSUL
    is_moving: bool = False
    agents: dict = field(default_factory=dict)  # by side; at most one of them runs
    instances: dict = field(default_factory=dict)  # by ID; each has the field Status too


@dataclass
class Datacenter:
    name: str
    servers: dict  # by side
    hosts: list
    current: set = field(default_factory=lambda: {CONSUL})  # the sides that clients may use

    def rows(self, service):
        return sorted(
            (host.name, i["ID"], i["Address"], i["Port"], i["Tags"], i["Meta"], i["Status"])
            for host in self.hosts
            for i in list(host.instances.values())
            if i["Service"] == service
        )

    def addresses(self, service):
        return sorted(row[2] for row in self.rows(service) if row[-1] != "critical")


@dataclass
class Token:
    accessor: str
    secret: str
    local_to: str | None
    is_revoked: bool = False

    def works_in(self, datacenter):
        return not self.is_revoked and self.local_to in (None, datacenter.name)


def health(agent, target, service, **options):
    """Return the instances in the format of Datacenter.rows(), or the status of a failure."""
    path = f"/v1/health/service/{service}?dc={target.name}"
    response = agent.request("GET", path, timeout_s=REQUEST_S, **options)
    if response.status != 200:
        return response.status
    return sorted(
        (
            row["Node"]["Node"].removesuffix("-rollcall"),
            *(row["Service"][name] for name in ("ID", "Address", "Port", "Tags", "Meta")),
            max((check["Status"] for check in row["Checks"]), key=STATUSES.index),
        )
        for row in response.json()
    )


def addresses(agent, target, service):
    """Return the addresses in DNS, or the code of a failure."""
    code, records = lookup(
        agent, f"{service}.service.{target.name}.consul", tcp=True, timeout_s=REQUEST_S
    )
    return records if code in ("NOERROR", "NXDOMAIN") else code


class Model:
    """The first datacenter is the primary. partitioned is the Consul server that is cut off."""

    def __init__(self, datacenters, random):
        self.datacenters, self.random = datacenters, random
        self.tokens, self.partitioned = [], None
        self.settled = []  # copies of the tokens whose state all current sides have shown
        self.counts, self.serial = collections.Counter(), 0
        self.repaired = 0
        self.pool = ThreadPoolExecutor(32)  # Rollcall waits for the mirror before a first denial
        self.interrupted = set()  # the addresses of FIXED on a host that may have no agent

    def agents(self, datacenter, side, with_clients=True):
        hosts = [h for h in datacenter.hosts if h.agent and h.side == side and not h.is_moving]
        servers = [server for server in datacenter.servers[side] if server is not self.partitioned]
        return servers + [host.agent for host in hosts if with_clients]

    def targets(self, side):
        return [datacenter for datacenter in self.datacenters if side in datacenter.current]

    # ---- changes ----

    def write(self, agent, method, path, body=None, done=(200,)):
        """Send a write. Only a partition, or the pause of a take-over or hand-back, may fail it."""

        def is_done():
            try:
                response = agent.request(method, path, body, timeout_s=TIMEOUT_S / 2)
            except NO_RESPONSE as error:
                assert self.partitioned, f"{agent.name}: {method} {path}: {error!r}"
            else:
                # A repeated write finds the result of its first attempt.
                if response.status == 200 or (failures and response.status in done):
                    return True
                is_paused = response.status == 503 and response.headers["Retry-After"]
                message = f"{agent.name}: {method} {path}: {response.status} {response.text}"
                assert self.partitioned or is_paused, message
                if failures and "already in use" in response.text:
                    return True
            failures.append(path)
            return False

        failures = []
        until(f"{method} {path} on {agent.name}", is_done, PARTITIONED_S, interval_s=0.5)
        self.counts["writes repeated during the partition or a pause"] += len(failures)

    def any_agent(self, datacenter, sides):
        side = self.random.choice(sorted(sides))
        return self.random.choice(self.agents(datacenter, side))

    def put_instance(self, datacenter, host, instance, sides):
        service = {name: value for name, value in instance.items() if name != "Status"}
        check = {"CheckID": instance["ID"], "Name": "state", "Status": instance["Status"]}
        if host.agent:
            service["Name"] = service.pop("Service")
            body = {**service, "Check": {**check, "TTL": "1h"}}
            self.write(host.agent, "PUT", "/v1/agent/service/register", body)
        else:
            body = {"Node": host.name, "Address": "192.0.2.9", "Service": service}
            body["Check"] = {**check, "ServiceID": instance["ID"]}
            self.write(self.any_agent(datacenter, sides), "PUT", "/v1/catalog/register", body)
        host.instances[instance["ID"]] = instance

    def register(self, datacenter, host, sides, service=None):
        self.serial += 1
        name, number = service or self.random.choice(SERVICES), self.serial
        instance = {"ID": f"{name}-{number}", "Service": name, "Port": 1000 + number}
        instance |= {"Address": f"198.18.{number // 250}.{number % 250 + 1}"}
        instance |= {"Tags": [f"v{number % 3}"], "Meta": {"serial": str(number)}}
        instance["Status"] = "passing" if service else self.random.choice(STATUSES)
        self.put_instance(datacenter, host, instance, sides)
        self.counts["registrations"] += 1

    def deregister(self, datacenter, host, sides, instance):
        if host.agent:
            path = f"/v1/agent/service/deregister/{instance['ID']}"
            self.write(host.agent, "PUT", path, done=(404,))
        else:
            body = {"Node": host.name, "ServiceID": instance["ID"]}
            self.write(self.any_agent(datacenter, sides), "PUT", "/v1/catalog/deregister", body)
        del host.instances[instance["ID"]]
        self.counts["deregistrations"] += 1

    def change_health(self, datacenter, host, sides, instance):
        status = self.random.choice([each for each in STATUSES if each != instance["Status"]])
        if host.agent:
            body = {"Status": status}
            self.write(host.agent, "PUT", f"/v1/agent/check/update/{instance['ID']}", body)
            instance["Status"] = status
        else:
            self.put_instance(datacenter, host, {**instance, "Status": status}, sides)
        self.counts["health changes"] += 1

    def create_token(self, datacenter, sides, is_local):
        ids = [str(uuid.UUID(int=self.random.getrandbits(128))) for _ in range(2)]
        body = {"AccessorID": ids[0], "SecretID": ids[1], "Policies": [{"Name": READER}]}
        agent = self.any_agent(datacenter, sides)
        self.write(agent, "PUT", "/v1/acl/token", {**body, "Local": is_local})
        self.tokens.append(Token(*ids, datacenter.name if is_local else None))
        self.counts[f"{'local' if is_local else 'global'} tokens created"] += 1

    def revoke(self, datacenter, sides, token):
        self.settled = [each for each in self.settled if each.secret != token.secret]
        token.is_revoked = True
        path = f"/v1/acl/token/{token.accessor}"
        self.write(self.any_agent(datacenter, sides), "DELETE", path, done=(404,))
        self.counts[f"{'local' if token.local_to else 'global'} tokens revoked"] += 1

    def use_new_objects(self, datacenter):
        """Create a token, a rule and a query in Consul, and use each at once through Rollcall."""
        consul, name = datacenter.servers[CONSUL][-1], f"new-{self.random.getrandbits(32)}"
        agent = self.random.choice(self.agents(datacenter, ROLLCALL)[-2:])
        token = consul.put("/v1/acl/token", {"Local": True, "Policies": [{"Name": READER}]})
        assert agent.get(f"/v1/health/service/{FIXED}", token=token["SecretID"])
        rules = {"Local": True, "ServiceIdentities": [{"ServiceName": name}]}
        consul.put(f"/v1/acl/token/{token['AccessorID']}", rules)
        agent.put("/v1/agent/service/register", {"Name": name}, token=token["SecretID"])
        agent.put(f"/v1/agent/service/deregister/{name}")
        consul.call("POST", "/v1/query", {"Name": name, "Service": {"Service": FIXED}})
        assert agent.get(f"/v1/query/{name}/execute")["Nodes"]
        self.counts["objects used at once"] += 3

    def change(self, only=None):
        """Make one random change through a current side, or through the side only."""
        datacenter = self.random.choice(self.datacenters)
        sides = {only} if only else datacenter.current
        host = self.random.choice([host for host in datacenter.hosts if not host.is_moving])
        instances = [each for each in host.instances.values() if each["Service"] != FIXED]
        is_local = self.random.random() < 0.5
        token_sides = sides if is_local else sides & self.datacenters[0].current
        scope = datacenter.name if is_local else None
        tokens = [t for t in self.settled if not t.is_revoked and t.local_to == scope]
        match self.random.choice(["register", "deregister", "health", "health", "token", "revoke"]):
            case "deregister" if instances:
                self.deregister(datacenter, host, sides, self.random.choice(instances))
            case "health" if instances:
                self.change_health(datacenter, host, sides, self.random.choice(instances))
            case "revoke" if len(tokens) > 1:  # the oldest token of each scope remains
                secret = self.random.choice(tokens[1:]).secret
                [token] = [token for token in self.tokens if token.secret == secret]
                self.revoke(datacenter, token_sides, token)
            case "token" | "revoke":
                self.create_token(datacenter, token_sides, is_local)
            case _:
                self.register(datacenter, host, sides)

    # ---- comparisons ----

    def lookups(self, agent, datacenter, side):
        """Yield the kind, the subject, the result and the expected result of each lookup."""
        for target in self.targets(side):
            where = "local" if target is datacenter else "remote"
            for service in [*SERVICES, FIXED]:
                subject = f"{service} in {target.name}"
                found = health(agent, target, service)
                yield f"{where} health", subject, found, target.rows(service)
                found = addresses(agent, target, service)
                yield f"{where} DNS", subject, found, target.addresses(service)
            tokens = [token for token in self.tokens if target is datacenter or not token.local_to]
            results = [
                self.pool.submit(health, agent, target, FIXED, token=t.secret) for t in tokens
            ]
            for token, result in zip(tokens, results, strict=True):
                expected = target.rows(FIXED) if token.works_in(datacenter) else 403
                yield f"{where} token", f"{token} in {target.name}", result.result(), expected

    def wait_equal(self, step):
        """Wait until a server and a client agent of each current side agree with the model."""
        chosen = []
        for datacenter in self.datacenters:
            for side in sorted(datacenter.current):
                servers = self.agents(datacenter, side, with_clients=False)
                clients = self.agents(datacenter, side)[len(servers) :]
                for agent in [self.random.choice(each) for each in (servers, clients) if each]:
                    chosen.append((step, agent, datacenter, side))
        with ThreadPoolExecutor(len(chosen)) as pool:
            list(pool.map(lambda arguments: self.wait_agent(*arguments), chosen))
        self.settled = [Token(**vars(token)) for token in self.tokens]
        self.counts["comparisons with the model"] += 1

    def repair_replication(self):
        """Make Consul's secondary compare its tokens again, if it lacks a new global token.

        It can miss a new token until the next change, because it reads the list and the token from
        different servers of the primary, and the second server may lag.
        """
        primary, secondary = (datacenter.servers[CONSUL] for datacenter in self.datacenters)
        new = [t for t in self.tokens if not (t in self.settled or t.local_to or t.is_revoked)]
        if new and time.monotonic() - self.repaired > REQUEST_S:
            listed = {t["AccessorID"] for t in secondary.get("/v1/acl/tokens", timeout_s=REQUEST_S)}
            if any(token.accessor not in listed for token in new):
                body = {"Description": str(time.monotonic())}
                self.write(primary[-1], "PUT", f"/v1/acl/token/{ANONYMOUS}", body)
                self.counts["repairs of Consul's own token replication"] += 1
            self.repaired = time.monotonic()

    def wait_agent(self, step, agent, datacenter, side):
        def is_equal():
            counts = collections.Counter()
            with contextlib.suppress(*NO_RESPONSE):
                notes[:] = ["no response"]
                for kind, subject, found, expected in self.lookups(agent, datacenter, side):
                    if found != expected:
                        notes[:] = [f"{kind}: {subject}\n   found {found}\nexpected {expected}"]
                        if side == CONSUL and found == 403:
                            self.repair_replication()
                        return False
                    counts[f"equal lookups in {side}: {kind}"] += 1
                self.counts.update(counts)
                return True

        self.repaired = time.monotonic()
        notes, timeout_s = [], PARTITIONED_S if self.partitioned else TIMEOUT_S
        try:
            until(f"{side}'s {agent.name} after {step}", is_equal, timeout_s, interval_s=0.2)
        except AssertionError as error:
            raise AssertionError(f"{error}\n{notes[0]}") from None


class Observer(threading.Thread):
    """Repeats lookups whose results must not change at any moment, also during a step.

    These are the instances of FIXED, and the tokens that the model has settled. An instance can
    appear twice while its host moves, and be missing while it returns to Consul or restarts. A
    lookup may fail only during the partition.
    """

    def __init__(self, model):
        super().__init__()
        self.model, self.done, self.faults = model, threading.Event(), []
        self.counts, self.step = collections.Counter(), ""

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.done.set()
        self.join()
        self.model.counts.update(self.counts)

    def run(self):
        choose = type(self.model.random)(0).choice
        while not self.done.wait(0.02):
            datacenter = choose(self.model.datacenters)
            side = choose(sorted(datacenter.current))
            agent = choose(self.model.agents(datacenter, side, with_clients=False))
            token = choose(self.model.settled)
            target = datacenter if token.local_to else choose(self.model.targets(side))
            try:
                self.observe(agent, datacenter, side, target, token)
            except Exception as error:
                self.faults.append(f"{self.step}: {side}'s {agent.name}: {error!r}")

    def observe(self, agent, datacenter, side, target, token):
        was_partitioned, interrupted = self.model.partitioned, self.model.interrupted
        try:
            rows = health(agent, target, FIXED, token=token.secret)
            records = addresses(agent, target, FIXED)
        except NO_RESPONSE:
            rows = records = 500
        if token not in self.model.settled or side not in datacenter.current & target.current:
            return  # the expected result has changed meanwhile
        if (was_partitioned or self.model.partitioned) and (
            rows == 500 or not isinstance(records, list)
        ):
            self.counts[f"observed failures in {side} during the partition"] += 1
            return
        interrupted = (interrupted | self.model.interrupted) & set(target.addresses(FIXED))
        if isinstance(rows, list):
            rows = sorted({row[2] for row in rows if row[-1] == "passing"} | interrupted)
        if interrupted and isinstance(records, list):
            records = sorted({*records, *interrupted})
        expected = target.addresses(FIXED)
        subject = f"{token} for {target.name}"
        assert rows == (expected if token.works_in(datacenter) else 403), f"{subject}: {rows}"
        assert records == expected, f"DNS for {target.name}: {records}"
        self.counts[f"observed lookups in {side}"] += 2
