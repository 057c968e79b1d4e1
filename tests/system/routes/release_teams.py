"""Two teams release services with overlapping routes, and neither takes the other's requests."""

from tests.system.routes.release_model import HOST, REQUESTS, SERVICE

SERVICES = (SERVICE, "billing")  # the second name sorts first


def protects(route):
    """Return True if the route is served and protected. The catch-all claims nothing."""
    return route.get("Auth") == "required" and route["Path"] != "/" and "Closed" not in route


class Teams:
    """Applies one random event to one of the fleets for each step(), and checks the claims."""

    def __init__(self, node, rng, fleets):
        self.node, self.rng, self.fleets = node, rng, fleets
        self.log = []
        self.routes = self.match_all()

    def match_all(self):
        """Return the route of each request, or an empty dictionary if it has none."""
        query = "/v1/routes/match?method={}&path={}&host=" + HOST
        return {each: self.node.get(query.format(*each))["Route"] or {} for each in REQUESTS}

    def step(self):
        fleet = self.rng.choice(self.fleets)
        choice = self.rng.random()
        if choice < 0.15:
            self.restart(fleet)
        elif choice < 0.2:
            self.restore_present(fleet)
        else:
            self.observe(fleet, fleet.step())

    def observe(self, fleet, event):
        """Check that a registration or deregistration has moved no protected request of another
        service. Return the previous routes."""
        self.log.append((fleet.service, *event))
        before, self.routes = self.routes, self.match_all()
        for each in self.fleets:
            each.state = each.read()
        for request, route in before.items() if event[0] in ("start", "stop") else ():
            if protects(route) and route["Service"] != fleet.service:
                assert self.routes[request].get("Service") == route["Service"], f"{request} moved"
        return before

    def restart(self, fleet):
        """Stop all instances of a service, and start the last one again."""
        before = tag = None
        while fleet.state.tags:
            event = fleet.stop()
            before, tag = self.observe(fleet, event), event[1]
        for request, route in (before or {}).items():
            if protects(route):
                assert self.routes[request].get("Service") == route["Service"], f"{request} left"
        self.observe(fleet, fleet.start(tag, "passing"))

    def restore_present(self, fleet):
        """A restore keeps the claims. It chooses anew between the versions of one service."""
        self.node.put("/v1/snapshot", self.node.request("GET", "/v1/snapshot").body)
        before = self.observe(fleet, ("save and restore",))
        has_versions = any(len(set(each.state.tags.values())) > 1 for each in self.fleets)
        for request, route in () if has_versions else before.items():
            assert self.routes[request].get("Service") == route.get("Service"), request

    def clear(self):
        for fleet in self.fleets:
            fleet.clear()

    def describe(self):
        versions = [version for fleet in self.fleets for version in fleet.versions.values()]
        return "\n".join(map(str, [*versions, *self.log, self.node.output("routes", "list")]))
