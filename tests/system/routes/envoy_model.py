"""A model of Envoy, which shows where a request goes and what it needs there."""

import re
from dataclasses import dataclass, field

AUTH_BY = "authentication"
AUTHENTICATED = "authenticated"
DERIVED_NAME = re.compile(r"\.-(?!pool-)")  # a published route can also have a pool in its name


@dataclass(frozen=True)
class Outcome:
    cluster: str | None  # None if Envoy responds itself
    needs: frozenset = frozenset()  # AUTHENTICATED and the scopes
    is_derived: bool = field(default=False, compare=False)  # such as a rule for other spellings


def text_matches(matcher, text):
    if "safe_regex" in matcher:
        return re.fullmatch(matcher["safe_regex"]["regex"], text) is not None
    if "prefix" in matcher:
        return text.startswith(matcher["prefix"])
    return text == matcher.get("exact", matcher.get("path"))


def needs_of(route):
    filters = route.get("typed_per_filter_config", {})
    if AUTH_BY in filters:
        return frozenset()
    mutations = filters.get("rollcall.scopes", {}).get("mutations", {}).get("request_mutations", [])
    scopes = [each["append"]["header"]["value"].replace(",", " ").split() for each in mutations]
    return frozenset([AUTHENTICATED]).union(*scopes)


def routes_for(table, host, path):
    hosts = {each["domains"][0]: each for each in table["virtual_hosts"]}
    chosen = hosts.get(host) or hosts.get("*." + host.partition(".")[2]) or hosts["*"]
    if "routes" in chosen:
        return chosen["routes"]
    lists = chosen["matcher"]["matcher_tree"]["prefix_match_map"]["map"]
    prefix = max((each for each in lists if path.startswith(each)), key=len, default=None)
    return lists.get(prefix, chosen["matcher"]["on_no_match"])["action"]["typed_config"]["routes"]


def evaluate(table, path, method="GET", host="example.org"):
    """The table must be rendered with auth_by=AUTH_BY."""
    headers = {":path": path, ":method": method, ":authority": host}
    for route in routes_for(table, host, path):
        match = route["match"]
        if text_matches(match, path) and all(
            text_matches(each["string_match"], headers[each["name"]])
            for each in match.get("headers", [])
        ):
            if "route" not in route:
                break
            is_derived = DERIVED_NAME.search(route["name"]) is not None
            return Outcome(route["route"]["cluster"], needs_of(route), is_derived)
    return Outcome(None)


def ports_of(assignment):
    return sorted(
        each["endpoint"]["address"]["socket_address"]["port_value"]
        for group in assignment["endpoints"]
        for each in group["lb_endpoints"]
    )


class Envoy:
    """Polls one type of resource at a time, when the test tells it to.

    With `warms`, a new or changed cluster waits for the step "warming", as it does for DNS. Its
    previous form serves requests meanwhile, and routes that name it are accepted.
    """

    KINDS = ("clusters", "endpoints", "routes")

    def __init__(self, node, name="edge", **parameters):
        self.node, self.versions, self.rejects = node, {}, set()
        self.identity = {"id": name, "metadata": {"rollcall": {"auth_by": AUTH_BY, **parameters}}}
        self.clusters, self.table = {}, None  # the ports of each cluster, and the routes
        self.warms, self.warming = False, {}  # the next ports of each cluster that warms
        self.discovered = set()  # the clusters that poll their endpoints
        self.settle()

    def fetch(self, kind, key, names=()):
        body = {"version_info": self.versions.get(key, ""), "resource_names": list(names)}
        body["node"] = self.identity
        response = self.node.request("POST", f"/v3/discovery:{kind}", body)
        assert response.status in (200, 304), response.text
        return response.json() if response.status == 200 and kind not in self.rejects else None

    def poll_endpoints(self, names=None):
        for name in names or self.discovered:
            if response := self.fetch("endpoints", name, [name]):
                self.versions[name] = response["version_info"]
                for assignment in response["resources"]:
                    self.clusters[name] = ports_of(assignment)

    def poll_clusters(self):
        if not (response := self.fetch("clusters", "clusters")):
            return
        resources = {each["name"]: each for each in response["resources"]}
        assert len(resources) == len(response["resources"])
        for name, cluster in resources.items():  # an aggregate normally uses its first member
            if members := cluster.get("cluster_type", {}).get("typed_config", {}).get("clusters"):
                resources[name] = resources[members[0]]
        self.clusters = {name: self.clusters[name] for name in self.clusters.keys() & resources}
        self.warming = {name: self.warming[name] for name in self.warming.keys() & resources}
        before, self.discovered = self.discovered, set()
        for name, cluster in resources.items():
            if "load_assignment" in cluster:
                self.warming[name] = ports_of(cluster["load_assignment"])
            elif cluster.get("type") == "EDS":
                self.warming.pop(name, None)
                self.discovered.add(name)
        if not self.warms:
            self.poll_warming()
        for name in self.discovered - before:  # it starts without instances
            self.clusters[name] = []
            self.versions.pop(name, None)
            self.poll_endpoints([name])
        if not any("cluster_type" in cluster for cluster in resources.values()):
            self.versions["clusters"] = response["version_info"]

    def poll_warming(self):
        self.clusters |= self.warming
        self.warming = {}

    def poll_routes(self):
        if not (response := self.fetch("routes", "routes", ["rollcall"])):
            return
        for table in response["resources"]:
            named = set(re.findall(r"'cluster': '([^']*)'", str(table)))
            named |= set(re.findall(r"'name': '([^']*)', 'weight'", str(table)))
            if table.get("validate_clusters") and not named <= {*self.clusters, *self.warming}:
                return
            self.table = table
        self.versions["routes"] = response["version_info"]

    def poll(self, kind):
        getattr(self, f"poll_{kind}")()

    def settle(self):
        """Fetch all resources, and confirm them."""
        for kind in self.KINDS * 3:
            self.poll(kind)
        self.poll_warming()

    def send(self, path):
        """Return the ports that can receive the request, and what the request needs."""
        outcome = evaluate(self.table, path)
        return self.clusters.get(outcome.cluster, []), outcome.needs
