"""The versions of a service. They publish different routes and checks."""

from typing import NamedTuple


class Version(NamedTuple):
    revision: int
    health_path: str
    has_tcp_check: bool = False
    protects_admin: bool = True  # otherwise the program authenticates its users itself
    has_own_path: bool = False  # a protected path that no other instance publishes

    @property
    def meta(self):
        return {"routes-rev": str(self.revision)}

    def protected_paths(self, service, port):
        admin, own = f"/{service}/admin/", f"/{service}/private-{port}/"
        return [admin] * self.protects_admin + [own] * self.has_own_path

    def routes(self, service, port, protection=None):
        """Return the routes by their IDs. `protection` replaces the options of the admin route."""
        protection = protection or "auth=required" * self.protects_admin
        routes = {"all": f"/{service}/*", "admin": f"/{service}/admin/* {protection}".strip()}
        if self.has_own_path:
            routes[f"private-{port}"] = f"/{service}/private-{port}/* auth=required"
        return routes


FIRST = Version(1, "/health")
RESTRICTED = Version(2, "/ready", has_tcp_check=True, has_own_path=True)
OPEN = Version(3, "/status", protects_admin=False)
VERSIONS = [FIRST, RESTRICTED, OPEN]
