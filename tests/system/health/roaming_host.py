"""A simulated host without an agent, and a model of its registrations.

A request without a response is repeated before the next request, because its outcome is unknown.
"""

import time
from dataclasses import dataclass, field

from tests.support.availability import CONNECTION_ERRORS, request_once
from tests.support.harness import until

SERVICES = ("web", "job")
STATUSES = {"pass": "passing", "warn": "warning", "fail": "critical"}
HTTP_STATUSES = {"passing": 200, "warning": 429, "critical": 503}
STEPS_PER_ROUND, LIMIT_S = 80, 40


@dataclass
class Instance:
    port: int
    registered_tags: list[str]
    tags: list[str]  # differs from registered_tags after a write to the catalog
    checks: dict[str, str] = field(default_factory=dict)  # the status for each check ID
    session: str | None = None


def summarize(entry):
    """Return the port, tags and checks of an entry of /v1/health/service, as in Instance."""
    service = entry["Service"]
    suffix = f"@{service['Address']}"  # distinguishes an ID that several hosts use
    checks = [c for c in entry["Checks"] if c["ServiceID"]]
    statuses = {check["CheckID"].removesuffix(suffix): check["Status"] for check in checks}
    assert len(statuses) == len(checks), f"duplicate checks: {checks}"
    return service["Port"], service["Tags"], statuses


class RoamingHost:
    """Performs random steps. Each request goes to another endpoint than the previous request.

    endpoints are the servers, or one load balancer. Each service's ID equals its name.
    """

    def __init__(self, address, first_port, rng, endpoints):
        self.address, self.first_port, self.rng = address, first_port, rng
        self.endpoints, self.last_endpoint = endpoints, None
        self.balanced = len(endpoints) == 1
        self.instances, self.deregistered = {}, set()
        self.is_drained = False
        self.trace = []

    def request(self, method, path, body=None):
        def attempt():
            others = [each for each in self.endpoints if each is not self.last_endpoint]
            endpoint = self.last_endpoint = self.rng.choice(others or self.endpoints)
            line = f"{endpoint.name}: {method} {path}"
            try:
                response = request_once(endpoint, method, path, body, self.address, timeout_s=20)
            except CONNECTION_ERRORS as error:
                self.trace.append(f"{time.time() % 1000:.3f} {line} {error!r}")
                raise
            self.trace.append(f"{time.time() % 1000:.3f} {line} {response.status}")
            assert "already shutdown" not in response.text, f"{line}: {response.text}"
            critical = response.status == 503 and path.startswith("/v1/agent/health/")
            return (critical or response.status not in (500, 502, 503)) and response

        return until(f"a response to {method} {path}", attempt, LIMIT_S)

    def put(self, path, body=None, deletes=False):
        """Send a write. A deletion may return 404 if it was repeated, possibly by the balancer."""
        before = len(self.trace)
        response = self.request("PUT", path, body)
        repeated = len(self.trace) - before > 1 or self.balanced
        allowed = (200, 404) if deletes and repeated else (200,)
        assert response.status in allowed, f"{path}: {response.status} {response.text}"
        return response

    def register(self, name):
        old = self.instances.get(name)
        tags = [f"t{self.rng.randrange(2)}"]
        new = Instance(self.first_port + self.rng.randrange(3), tags, tags)
        if old:
            new.checks, new.session = dict(old.checks), old.session
            new.tags = old.tags if old.registered_tags == tags else tags
        new.checks.setdefault(f"service:{name}", "critical")
        if self.is_drained:
            new.checks[f"_node_maintenance:{name}"] = "critical"
        body = {"Name": name, "Address": self.address, "Port": new.port, "Tags": tags}
        body |= {"EnableTagOverride": True, "Check": {"TTL": "1h"}}
        self.put("/v1/agent/service/register", body)
        self.instances[name] = new

    def deregister(self, name):
        self.put(f"/v1/agent/service/deregister/{name}", deletes=True)
        del self.instances[name]
        self.deregistered.add(name)

    def send_late_request(self, name):
        """A request for a deregistered instance must not affect the instance of another host."""
        kinds = ["service/deregister/", "check/fail/service:", "service/maintenance/"]
        kind = self.rng.choice(kinds)
        response = self.request("PUT", f"/v1/agent/{kind}{name}?enable=true")
        # A server that has not applied the deregistration yet accepts a heartbeat and discards it.
        allowed = (200, 404) if kind.startswith("check") else (404,)
        assert response.status in allowed, f"{kind}{name}: {response.status} {response.text}"

    def heartbeat(self, name):
        instance = self.instances[name]
        check = self.rng.choice([check for check in instance.checks if "maintenance" not in check])
        verb = self.rng.choice(["pass", "pass", "pass", "warn", "fail"])
        self.put(f"/v1/agent/check/{verb}/{check}")
        instance.checks[check] = STATUSES[verb]
        if verb == "fail" and check == f"service:{name}":
            instance.session = None

    def add_check(self, name):
        body = {"ID": f"queue-{name}", "Name": "queue", "ServiceID": name, "TTL": "1h"}
        self.put("/v1/agent/check/register", body)
        self.instances[name].checks.setdefault(f"queue-{name}", "critical")

    def remove_check(self, name):
        if self.instances[name].checks.pop(f"queue-{name}", None):
            self.put(f"/v1/agent/check/deregister/queue-{name}", deletes=True)

    def set_service_maintenance(self, name):
        self.set_maintenance(f"/v1/agent/service/maintenance/{name}", "service", [name])

    def set_host_maintenance(self, _):
        names = list(self.instances)
        self.is_drained = self.set_maintenance("/v1/agent/maintenance", "node", names)

    def set_maintenance(self, path, kind, names):
        enable = self.rng.random() < 0.5
        self.put(f"{path}?enable={str(enable).lower()}")
        for name in names:
            checks, check = self.instances[name].checks, f"_{kind}_maintenance:{name}"
            if enable:
                checks[check] = "critical"
            else:
                checks.pop(check, None)
        return enable

    def promote(self, name):
        """Write a tag to the catalog like a failover tool. The instance may move meanwhile."""
        entries = self.request("GET", f"/v1/catalog/service/{name}").json()
        entry = next(each for each in entries if each["ServiceAddress"] == self.address)
        if self.rng.random() < 0.5:
            self.register(name)
        instance = self.instances[name]
        instance.tags = [f"primary{self.rng.randrange(100)}"]
        service = {"ID": entry["ServiceID"], "Service": name, "Address": self.address}
        service |= {"Port": instance.port, "Tags": instance.tags}
        node = {"Node": entry["Node"], "Address": entry["Address"], "SkipNodeUpdate": True}
        self.put("/v1/catalog/register", {**node, "Service": service})

    def lock(self, name):
        """Acquire a key with a session that depends on the instance's check."""
        instance, check = self.instances[name], f"service:{name}"
        if instance.session is None and instance.checks[check] != "critical":
            body = {"ServiceChecks": [{"ID": check}], "LockDelay": "0s"}
            instance.session = self.put("/v1/session/create", body).json()["ID"]
            acquired = self.put(f"/v1/kv/{self.address}/{name}?acquire={instance.session}", "x")
            assert acquired.body == b"true"

    def verify(self, name):
        """Each acknowledged write must be visible to the next read."""
        instance = self.instances.get(name)
        entries = self.request("GET", f"/v1/health/service/{name}").json()
        own = [summarize(e) for e in entries if e["Service"]["Address"] == self.address]
        expected = [(instance.port, instance.tags, instance.checks)] if instance else []
        assert own == expected, f"{name}: {own}, expected {expected}"

        response = self.request("GET", f"/v1/agent/service/{name}")
        if instance:
            service = response.json() if response.status == 200 else {}
            found = service.get("Address"), service.get("Tags")
            assert found == (self.address, instance.tags), f"{response.status} {response.text}"
            # This endpoint uses local state, so that it works without a leader. It can lag.
            path = f"/v1/agent/health/service/id/{name}"
            worst = max(HTTP_STATUSES[status] for status in instance.checks.values())
            until(
                f"{worst} from {path}", lambda: self.request("GET", path).status == worst, LIMIT_S
            )
        if self.balanced:
            self.verify_agent_lists()

        response = self.request("GET", f"/v1/kv/{self.address}/{name}")
        holder = response.json()[0].get("Session") if response.status == 200 else None
        assert holder == (instance.session if instance else None), f"lock of {name}: {holder}"

    def verify_agent_lists(self):
        services = self.request("GET", "/v1/agent/services").json()
        checks = self.request("GET", "/v1/agent/checks").json()
        expected = {check for instance in self.instances.values() for check in instance.checks}
        assert services.keys() == self.instances.keys(), f"agent/services: {services}"
        assert checks.keys() == expected, f"agent/checks: {checks}, expected {expected}"

    def possible_steps(self, name):
        if name in self.instances:
            return [
                *[self.heartbeat] * 5,
                *[self.register, self.deregister, self.add_check, self.remove_check],
                *[self.set_service_maintenance, self.set_host_maintenance],
                *[self.lock, self.lock, self.promote],
            ]
        if name in self.deregistered:
            return [self.register, self.send_late_request]
        return [self.register]

    def run_round(self):
        for _ in range(STEPS_PER_ROUND):
            name = self.rng.choice(SERVICES)
            step = self.rng.choice(self.possible_steps(name))
            self.trace.append(f"-- {step.__name__} {name}")
            step(name)
            # A read makes its server catch up, which would hide a lag from the next step.
            if self.rng.random() < 0.4:
                self.verify(self.rng.choice(SERVICES))
        for name in SERVICES:
            self.verify(name)
