#!/usr/bin/python3
"""Compare the gateway configurations of two programs: tests/compare/gateway_plans.py OLD NEW

For each seed, OLD fills a data directory with a random table of routes. It has protected paths,
closed routes, imports, splits, zones, warm-ups, fallbacks and a gateway policy. Each program starts
on a copy. The script compares the status, the headers and the bytes of every format, of Envoy's
discovery service, and of the endpoints that list, match and explain routes. It also prints the
values of X-Route-Lossy that occurred, which show the coverage.
"""

import itertools
import json
import random
import re
import shutil
import sys
import tempfile
from pathlib import Path
from urllib.parse import urlencode

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))
from tests.compare import responses
from tests.support.harness import Server, until
from tests.system.datacenters.federation import settings, wait_federated

NGINX = "/v1/routes/render/nginx"
SEEDS = range(12)
SERVICES = ("api", "Shop", "pay", "a_b", "a.b", "consul", "N" * 230)
PATHS = ("/*", "/a", "/a/*", "/a/{id}", "/a/b/*", "/a/admin/*", "/a/b:c", "~/a/[^/]+/x.*", "/b/*")
ROUTE_OPTIONS = ["auth=required", "auth=required", "auth=optional", "scopes=read", "scopes=a,b"]
ROUTE_OPTIONS += ["host=a.example", "host=*.example,b.org", "prio=3", "strip=/a", "rewrite=/n"]
ROUTE_OPTIONS += ["timeout=2s", "ws", "scheme=https", "scheme=grpc", "subset=v2", "port=admin"]
ROUTE_OPTIONS += ["label.gateway=g", "label.set=1", "enabled=false", "roles=admin", "timeout=x"]
IMPORTS = (
    ["urlprefix-/shared"],
    ["urlprefix-/shared", "urlprefix-a.example/a/ strip=/a auth=basic"],
    ["urlprefix-/a/b allow=ip:10.0.0.0/8"],
    ["traefik.http.routers.r.rule=PathPrefix(`/t`)", "traefik.http.routers.r.service=s"],
    ["traefik.http.routers.q.rule=Path(`/a/x`)", "traefik.http.routers.q.middlewares=sso@file"],
)
ADDRESSES = ("192.0.2.1", "192.0.2.2", "192.0.2.3", "", "2001:db8::1", "h.example", "i.example")
ADDRESSES += ("no..name",)
PLUGINS = (
    responses.PLUGINS,
    {"apisix": {"ip-restriction": {"whitelist": ["10.0.0.0/8"]}}},
    {"kong": [{"name": "ip-restriction"}]},
)
META_RULE = {"APISIX": {"Plugins": {"limit-count": {"count": {"FromMeta": "limit", "Default": 1}}}}}
PARAMETERS = {
    "endpoints": ("inline", "discovery", "discovery"),
    "auth_by": ("", "key-auth", "forward-auth", "openid-connect"),
    "unprotected": ("serve", "deny"),
    "zone": ("", "north", "south"),
    "trusted_proxies": ("none", "10.0.0.0/8,::1"),
    "listen": ("", ":443"),
    "ca_file": ("/ca.pem",),
    "stream_close_delay": ("1h",),
    "gateway": ("g", "h"),
}
FILTERS = ({}, {}, {}, {"service": "api"}, {"passing": ""}, {"path": "/a/b"}, {"label": "set:1"})


def random_line(rng):
    options = rng.sample(ROUTE_OPTIONS, rng.randrange(4))
    return " ".join([rng.choice(("", "", "GET", "POST,PURGE")), rng.choice(PATHS), *options])


def register(node, rng, name):
    versions = [{f"route-r{n}": random_line(rng) for n in range(rng.randrange(7))} for _ in "12"]
    common = {"zone-aware": rng.choice(("true", "false")), "limit": rng.choice(("5", "many"))}
    common |= rng.choice(({}, {"base_path": f"/{name[:4]}", "rate_limit": "9"}))
    for n in range(rng.choice((1, 3, 6, 14))):
        version = rng.randrange(2)
        service = {"ID": f"{name}-{n}", "Service": name, "Address": rng.choice(ADDRESSES)}
        service["Tags"] = [f"v{version + 1}", *rng.choice(([], [], *IMPORTS))]
        service["Ports"] = [{"Name": "web", "Port": 80 + n, "Default": True}]
        service["Ports"] += [{"Name": "admin", "Port": 81}]
        service["Weights"] = {"Passing": rng.choice((1, 1, 1, 7, 60000))}
        service["Locality"] = {"Zone": rng.choice(("north", "south"))}
        service["Meta"] = common | versions[version] | rng.choice(({}, {}, {"warmup": "1h"}))
        check = {"CheckID": f"c{SERVICES.index(name)}-{n}", "ServiceID": service["ID"]}
        check["Status"] = rng.choice(("passing", "passing", "passing", "critical"))
        body = {"Node": f"host{n % 3}", "Address": "192.0.2.9", "Service": service, "Check": check}
        node.put("/v1/catalog/register", body)


def fill(node, rng):
    for name in SERVICES:
        register(node, rng, name)
        share = rng.choice((None, None, 0, 1, 25, 100))
        if share is not None:
            splits = [{"Tag": "v1", "Weight": 100 - share}, {"Tag": "v2", "Weight": share}]
            node.put(f"/v1/routes/split/{name}?force", {"Splits": splits, "Lookups": False})
    for n in range(rng.choice((5, 60))):  # the server rejects some combinations of options
        route = responses.random_route(rng, n) | rng.choice(({}, {"Plugins": rng.choice(PLUGINS)}))
        node.request("PUT", f"/v1/routes/service/{rng.choice(SERVICES)}/p{n}", route)
    node.put("/v1/routes/policy", {"Rules": [responses.POLICY_RULE, META_RULE][: rng.randrange(3)]})
    node.request("DELETE", "/v1/routes/service/api/p1")  # Envoy retains its cluster


def add_fallbacks(node, remote):
    """Add two services whose only healthy instances are in the other datacenter."""
    wait_federated(node, remote)
    for name, tag in itertools.product(("far", "far-split"), ("v1", "v2")):
        node.put(f"/v1/routes/service/{name}/all", {"Path": f"/{name}/*"})
        service = {"ID": name + tag, "Service": name, "Port": 80, "Tags": [tag]}
        body = {"Node": tag, "Address": f"198.51.100.{tag[1]}", "Service": service}
        remote.put("/v1/catalog/register", body)
    splits = [{"Tag": "v1", "Weight": 80}, {"Tag": "v2", "Weight": 20}]
    node.put("/v1/kv/routes/far-split/_split", {"Splits": splits})
    until("the fallbacks", lambda: node.request("GET", NGINX).text.count("198.51.100.") == 4)


def create_tokens(node):
    """Return the tokens that send the requests. The last two have lost a permission."""
    everything = 'service_prefix "" { policy = "read" } node_prefix "" { policy = "read" } '
    tokens = [node.token, node.create_token('service_prefix "" { policy = "read" }')]
    for loss in ('service "pay" { policy = "deny" }', 'node "host1" { policy = "deny" }'):
        tokens.append(node.create_token(everything))
        link = node.get("/v1/acl/token/self", token=tokens[-1])["Policies"][0]
        node.put(f"/v1/acl/policy/{link['ID']}", {"Name": link["Name"], "Rules": everything + loss})
    return tokens


def random_parameters(rng):
    chosen = {name: rng.choice(values) for name, values in PARAMETERS.items() if rng.random() < 0.4}
    return chosen | rng.choice(FILTERS)


def random_requests(rng):
    swap = [{"Service": "api", "Routes": [responses.random_route(rng, 1) | {"ID": "swapped"}]}]
    for name in responses.FORMATS.split():
        layouts = ("", "&layout=admin", "&layout=admin&partial")
        for n in range(9):
            layout = layouts[n % 3] if re.match("kong|apisix-json", name) else ""
            path = f"/v1/routes/render/{name}?{urlencode(random_parameters(rng))}{layout}"
            yield ("POST", path, swap) if n == 8 else ("GET", path, None)
        for service in rng.sample(SERVICES, 2):
            query = random_parameters(rng) | {"service": service, "as": "gateway", "gateway": name}
            yield "GET", f"/v1/x/explain?{urlencode(query)}", None
    for kind in ("clusters", "endpoints", "listeners", "routes") * 4:
        layout = rng.choice(({}, {}, {"layout": "admin"}))
        body = {"node": {"metadata": {"rollcall": random_parameters(rng) | layout}}}
        body["resource_names"] = rng.choice(([], ["api@rollcall"], ["public"]))
        body["version_info"] = rng.choice(("", "1-a-ordered")) if kind == "clusters" else ""
        yield "POST", f"/v3/discovery:{kind}", body
    yield from (("GET", f"/v1/routes{tail}", None) for tail in ("", "/errors", "/conflicts"))
    for path in ("/", "/a", "/A/", "/a/1", "/a/admin%252Fx", "/a/b/x", "/a/x", "/shared", "/t/1"):
        yield "GET", f"/v1/routes/match?path={path}&host=a.example", None
        yield "GET", f"/v1/routes/match?path={path}&method=POST", None


def compare(programs, directory, seed, results):
    rng = random.Random(seed)
    config = responses.CONFIG | {"route_imports": seed % 4 != 3}
    has_fallback = seed % 4 == 0
    if has_fallback:
        config |= settings("dc1", route_fallback={"datacenters": ["dc2"]})
    node = Server(programs[0], directory, "one", config, acl=not has_fallback)
    remote = None
    try:
        node.start()
        fill(node, rng)
        if has_fallback:
            remote = Server(programs[0], directory, "two", settings("dc2", node))
            remote.start()
            add_fallbacks(node, remote)
        tokens = [None] if has_fallback else create_tokens(node)
        requests = list(random_requests(rng))
        node.stop()
        node.data_dir.rename(directory / "filled")
        for program, found in zip(programs, results, strict=True):
            shutil.copytree(directory / "filled", node.data_dir)
            node.binary = program
            node.start()
            for number, token in enumerate(tokens):
                label = f"seed {seed} token {number} "
                responses.send(node, requests, found, label, token=token)
            node.stop()
            node.wipe()
    finally:
        node.close()
        if remote:
            remote.close()


def main():
    results = [{}, {}]
    for seed in SEEDS:
        with tempfile.TemporaryDirectory() as directory:
            compare([str(Path(p).resolve()) for p in sys.argv[1:]], Path(directory), seed, results)
    headers = re.findall(r"^X-Route-Lossy: (.*)", "\n".join(results[0].values()), re.MULTILINE)
    lossy = {item.partition("=")[0] for header in headers for item in header.split(", ")}
    print("X-Route-Lossy:", json.dumps(sorted(lossy)))
    return responses.report(*results)


if __name__ == "__main__":
    sys.exit(main() if len(sys.argv) == 3 else __doc__)
