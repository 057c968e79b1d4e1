"""All parts of the lifecycle test, and the verification of the stored data."""

from tests.system.chaos.partial_workload import wait_for
from tests.system.chaos.soak.clients import Tokens, Writer
from tests.system.chaos.soak.lifecycle.alarms import Alarms
from tests.system.chaos.soak.lifecycle.applications import Applications
from tests.system.chaos.soak.lifecycle.gateway import Gateway
from tests.system.chaos.soak.lifecycle.observers import Observers
from tests.system.chaos.soak.lifecycle.pods import Kubernetes
from tests.system.chaos.soak.lifecycle.truth import Truth
from tests.system.chaos.soak.topology import succeed

WRITER_RULES = 'key_prefix "written/" { policy = "write" }'
COMPARED = ("/v1/health/state/any", "/v1/catalog/services", "/v1/acl/policies")


class World:
    """Starts the applications and clients of a running site. `cleanup` stops them."""

    def __init__(self, site, plane, cleanup):
        self.site, self.truth = site, Truth(site.report)
        self.applications = Applications(site)
        cleanup.callback(self.applications.close)
        self.kubernetes = Kubernetes(site, plane)
        cleanup.callback(self.kubernetes.close)
        self.instance_at = {}  # Endpoint -> the last Instance that had it
        self.lookup_splits = {}  # a service with a split -> whether the split applies to lookups
        self.is_finalized = True
        self.index(self.instances)
        for instance in self.instances:
            instance.start()
        wait_for("all instances to pass", self._all_pass)
        self.truth.record([instance.endpoint for instance in self.instances], True, cause=None)
        self.gateway = Gateway(site)
        cleanup.callback(self.gateway.close)
        self.alarms = Alarms(site, cleanup)

        cleanup.callback(site.stop)
        secret = site.grant("application", WRITER_RULES)
        for node in site.nodes:
            succeed([node], "GET", "/v1/acl/token/self", token=secret)
        self.writers = [Writer(site, dc, 0, secret) for dc in site.datacenters]
        self.tokens = Tokens(site, "web")
        self.observers = Observers(self)
        cleanup.callback(self.observers.close)
        cleanup.callback(site.stop)  # before the callers
        self.observers.start()

    @property
    def instances(self):
        return [*self.applications.instances, *self.kubernetes.pods]

    def index(self, instances):
        self.instance_at.update({instance.endpoint: instance for instance in instances})

    def _all_pass(self):
        wanted = [instance.endpoint[:2] for instance in self.instances]
        path = "/v1/health/service/{1}?passing&dc={0}"
        return all(
            len(succeed(self.site.servers, "GET", path.format(*key)).json()) == wanted.count(key)
            for key in set(wanted)
        )

    def verify(self):
        """No event may be running."""
        self.site.wait_settled()
        for instance in self.instances:
            assert instance.serves()
        self.tokens.verify()
        self.verify_data()

    def verify_data(self):
        """All servers must be running."""
        for writer in self.writers:
            writer.verify()
        for dc in self.site.datacenters:
            for path in COMPARED:

                def agree(dc=dc, path=path):
                    responses = (succeed([each], "GET", f"{path}?stale") for each in dc.servers)
                    return len({response.body for response in responses}) == 1

                wait_for(f"the servers of {dc.name} to agree on {path}", agree)
