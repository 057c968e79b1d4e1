"""Runs the documented `rollcall routes sync kong` against a real or a fake Admin API."""

from tests.interop.gateways.kong_sync import documented_arguments
from tests.support.harness import FAULT_REPORT, until
from tests.system.routes.sample_services import retire
from tests.system.routes.syncer import Syncer


class KongSyncer:
    """A Rollcall server, a Kong, and the copies of the command between them."""

    start, once, publish = Syncer.start, Syncer.once, Syncer.publish
    policy, own_file = Syncer.policy, Syncer.own_file

    def __init__(self, node, kong, directory):
        self.node, self.kong, self.directory, self.copies = node, kong, directory, []

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for copy in self.copies:
            copy.close()
            print(copy.log()[-3000:])
        for copy in self.copies:
            assert not FAULT_REPORT.search(copy.log())

    def arguments(self, *flags):
        return [*documented_arguments(self.kong.admin_url), *flags]

    def remove(self, instance):
        retire(self.node, instance)

    def call(self, method, path, body=None):
        """Send a request as another client would. It must succeed."""
        response = self.kong.admin(method, path, body)
        assert response.status < 300, f"{method} {path}: {response.text}"
        return response.json() if response.body else None

    def names(self, kind):
        return {entity["name"] for entity in self.kong.entities(f"/{kind}")}

    def targets(self, upstream):
        found = self.kong.entities(f"/upstreams/{upstream}/targets/all")
        return {target["target"]: target for target in found}

    def service_plugins(self, route):
        """Return the plugins of the route's service by name, or None if it has no service."""
        service = self.call("GET", f"/routes/{route}")["service"]
        found = service and self.kong.entities(f"/services/{service['id']}/plugins")
        return service and {plugin["name"]: plugin for plugin in found}

    def contents(self, times=False):
        """Return all entities by ID."""
        paths = ["/services", "/routes", "/plugins", "/upstreams"]
        paths += [f"/upstreams/{name}/targets/all" for name in self.names("upstreams")]
        return {
            entity["id"]: {k: v for k, v in entity.items() if times or not k.endswith("ated_at")}
            for path in paths
            for entity in self.kong.entities(path)
        }

    def wait_routes(self, *names):
        until(f"the routes {names}", lambda: self.names("routes") == set(names))
