"""Random versions of a service, and the restrictions that each version publishes for a request.

The model applies the documented matching order to the routes of one version. It knows nothing of
how Rollcall combines versions.
"""

from dataclasses import dataclass, replace

SERVICE = "shop"
HOST, PREVIEW_HOST = "shop.test", "preview.test"
OWN_HOST = "next.test"  # a version can publish a route that sends this host to its own tag
TAGS = ("v1", "v2", "v3")
PATHS = ("/*", "/api/*", "/api/admin/*", "/api/admin/keys", "/api/{id}/keys", "/docs/*", "/login")
TARGETS = ("/x", "/api/x", "/api/admin/x", "/api/admin/keys", "/api/7/keys", "/docs/x", "/login")
STRIPPED = "/files"  # some services have an open route that strips this prefix
TARGETS += (f"{STRIPPED}/api/admin/keys", f"{STRIPPED}/login")
REQUESTS = tuple((method, path) for method in ("GET", "POST") for path in TARGETS)
RESTRICTIONS = ((), (), (), ("login",), ("login",), ("login", "a"), ("login", "b"))


@dataclass(frozen=True)
class Route:
    path: str
    needs: tuple = ()  # "login", and then the scopes
    method: str = ""
    priority: int = 0
    subset: str = ""

    def line(self, host):
        words = [self.method, self.path, f"prio={self.priority}", host and f"host={host}"]
        words += [self.needs and "auth=required", self.needs[1:] and f"scopes={self.needs[1]}"]
        return " ".join(filter(None, [*words, self.subset and f"subset={self.subset}"]))

    def matches(self, method, path):
        if self.method not in ("", method):
            return False
        if self.path.endswith("*"):
            return path.startswith(self.path[:-1])
        own, other = self.path.split("/"), path.split("/")
        return len(own) == len(other) and all(
            a in (b, "{id}") for a, b in zip(own, other, strict=True)
        )

    def rank(self):
        kind = 2 if self.path.endswith("*") else 1 if "{" in self.path else 0
        return -self.priority, kind, -len(self.path)


@dataclass(frozen=True)
class Version:
    tag: str
    routes: tuple  # of distinct paths; the position is the name of a named route
    revision: int
    is_named: bool
    host: str
    own_route: Route | None = None  # for OWN_HOST
    is_imported: bool = False  # the routes are Fabio's tags
    strips: bool = False  # it also has the route for STRIPPED

    def tags(self):
        imports = [f"urlprefix-{route.path[:-1]}" for route in self.routes if self.is_imported]
        return [self.tag, *imports]

    def meta(self):
        if self.is_imported:
            return {}
        lines = [route.line(self.host) for route in self.routes]
        prefix = "route" if self.is_named else "routes"
        meta = {f"{prefix}-r{chr(97 + i)}": line for i, line in enumerate(lines)}
        if self.strips:
            meta[f"{prefix}-files"] = f"{Route(STRIPPED + '/*').line(self.host)} strip={STRIPPED}"
        if self.own_route:
            meta[f"{prefix}-z{self.tag}"] = self.own_route.line(OWN_HOST)
        return {**meta, "routes-rev": str(self.revision)}

    def needs(self, method, path):
        """Return what a client needs for the request, or None if no route matches it."""
        path = path.removeprefix(STRIPPED * self.strips)
        matching = [route for route in self.routes if route.matches(method, path)]
        return set(min(matching, key=Route.rank).needs) if matching else None


def random_route(rng, path, subset=""):
    method = rng.choice(("", "", "", "GET", "POST"))
    return Route(path, rng.choice(RESTRICTIONS), method, rng.choice((0, 0, 0, 0, 5)), subset)


def mutate(rng, routes, tag, subsets):
    """Return the routes of a next version, which adds, removes, moves or changes some."""
    routes = list(routes)
    for _ in range(rng.randint(1, 3)):
        unused = [path for path in PATHS if all(route.path != path for route in routes)]
        position = rng.randrange(len(routes))
        change = rng.choice(("add", "remove", "move", "restrict", "replace"))
        if change == "add" and unused:
            subset = tag if subsets and rng.random() < 0.5 else ""
            routes.append(random_route(rng, rng.choice(unused), subset))
        elif change == "remove" and position > 0:
            del routes[position]
        elif change == "move" and unused and position > 0:
            routes[position] = replace(routes[position], path=rng.choice(unused))
        elif change == "replace" and position > 0:
            routes[position] = random_route(rng, routes[position].path)
        else:
            routes[position] = replace(routes[position], needs=rng.choice(RESTRICTIONS))
    return routes


def random_versions(rng, subsets=False):
    """Return a version for each tag. The first route of each one is /*, for all methods."""
    routes = [Route("/*", rng.choice(RESTRICTIONS))]
    routes += [random_route(rng, path) for path in rng.sample(PATHS[1:], rng.randint(0, 3))]
    is_named, host, revises = rng.random() < 0.5, rng.choice(("", HOST)), rng.random() < 0.5
    versions, strips = {}, rng.random() < 0.5
    for number, tag in enumerate(TAGS):
        versions[tag] = Version(tag, tuple(routes), number * revises, is_named, host, strips=strips)
        routes = mutate(rng, [replace(route, subset="") for route in routes], tag, subsets)
        routes = [replace(r, subset=r.subset and TAGS[(number + 1) % 3]) for r in routes]
    return versions


def random_versions_with_own_host(rng):
    """Return versions of which one has a route for OWN_HOST."""
    versions = {tag: replace(each, strips=False) for tag, each in random_versions(rng).items()}
    tag = rng.choice(TAGS)
    route = Route(rng.choice(("/*", "/*", "/api/*")), rng.choice(RESTRICTIONS), subset=tag)
    return versions | {tag: replace(versions[tag], own_route=route)}


def random_imported_versions(rng):
    """Return versions with open prefixes. An imported route uses only its publishers."""
    prefixes = [path for path in PATHS[1:] if path.endswith("*")]
    versions = {}
    for tag in TAGS:
        routes = tuple(map(Route, ["/*", *rng.sample(prefixes, rng.randint(0, 2))]))
        versions[tag] = Version(tag, routes, 0, is_named=False, host="", is_imported=True)
    return versions


def random_split(rng):
    """Return the percentage of some tags."""
    tags = rng.sample(TAGS, rng.choice((1, 2, 2, 3, 3, 3)))
    shares = rng.choice(((100,), (100,), (90, 10), (50, 50)) if len(tags) > 1 else ((100,),))
    return dict(zip(tags, (*shares, 0, 0), strict=False))
