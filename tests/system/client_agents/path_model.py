"""The expected state of test_paths.py. The model does not know the path of a request."""

from dataclasses import dataclass, field, replace


@dataclass
class Instance:
    origin: str  # cluster, server, agent or catalog
    address: str  # empty: the address of its node
    zone: str
    route: str
    created: int = 0
    status: str = "passing"
    maintenance: bool = False
    restored: bool = False  # from a snapshot, without a check result or registration since


@dataclass
class Model:
    node_addresses: dict  # by origin
    instances: dict = field(default_factory=dict)  # of the service "web", by ID
    keys: dict = field(default_factory=dict)
    events: dict = field(default_factory=lambda: {"server": [], "agent": [], "all": []})
    lock_holder: str | None = None
    agent_maintenance: bool = False
    readable: str = "catalog"  # the origin whose node the restricted token can read
    clock: int = 0

    def register(self, name, new):
        """A repeated registration keeps the age, status and maintenance of the instance."""
        self.clock += 1
        old = self.instances.get(name) or replace(new, created=self.clock)
        status = new.status if old.restored else old.status
        kept = {"created": old.created, "status": status, "maintenance": old.maintenance}
        self.instances[name] = replace(new, **kept)

    def make_simultaneous(self, clock):
        """The instances that were created after this time of the clock have no known order."""
        for instance in self.instances.values():
            instance.created = min(instance.created, clock + 1)

    def restore(self, saved, returns):
        """Live instances, locks and events stay. Others return if returns(name, instance)."""
        self.keys, self.readable = dict(saved.keys), saved.readable
        self.lock_holder = self.lock_holder or saved.lock_holder
        self.instances = {name: each for name, each in self.instances.items() if not each.restored}
        for name, instance in saved.instances.items():
            if returns(name, instance):
                self.instances.setdefault(name, replace(instance, status="critical", restored=True))

    def address(self, name):
        instance = self.instances[name]
        return instance.address or self.node_addresses[instance.origin]

    def failures(self, name):
        """Return the kinds of checks that make an instance unhealthy."""
        instance = self.instances[name]
        failing = {
            "_node_maintenance": instance.origin == "agent" and self.agent_maintenance,
            "_service_maintenance": instance.maintenance,
            "service": instance.status != "passing",
        }
        return [kind for kind, fails in failing.items() if fails]

    def rows(self, names):
        return sorted((name, self.address(name), self.failures(name)) for name in names)

    def of_origin(self, origin):
        return sorted(name for name, each in self.instances.items() if each.origin == origin)

    def passing(self, zone):
        """Return the instances that a caller in the zone receives."""
        healthy = {name: i.zone for name, i in self.instances.items() if not self.failures(name)}
        local = [name for name in healthy if healthy[name] == zone]
        preferred = 2 * len(local) * len(set(healthy.values())) >= len(healthy)
        return local if preferred else list(healthy)

    def routes(self, current):
        """The newest passing instance defines the route. A newer one keeps it after a failure."""
        instances = sorted(self.instances.values(), key=lambda each: -each.created)
        passing = (i.created for i in instances if i.status == "passing" and not i.maintenance)
        oldest = next(passing, 0)
        allowed = [[each.route] for each in instances if each.created >= oldest]
        return current if current in allowed else next(reversed(allowed), [])
