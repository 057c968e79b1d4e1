#!/usr/bin/python3
"""Compare the responses of two programs: tests/compare/responses.py OLD NEW

OLD fills one data directory, and each program starts on a copy of it. The script compares the
status, the headers and the bytes of every GET endpoint in docs/openapi.json, of every gateway
format with its parameters, of filters on every field, and of some writes. It also compares the
export to Consul's catalog, the decoded snapshot of a hand-back, and the import of that snapshot.
Times are ignored. So are the numbers of the endpoints that report measurements.
"""

import itertools
import json
import random
import re
import shutil
import sys
import tempfile
from pathlib import Path
from urllib.parse import quote

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))
from tests.support.harness import ROOT, Server, until
from tests.system.migration.consul_snapshots import CONSUL_TOKEN, records_of
from tests.system.migration.consul_stand_in import ConsulStandIn
from tests.system.migration.following import STATUS, follow, hand_back, take_over
from tests.system.migration.random_state import TEXTS, RandomState

CONFIG = {"external_probe": False, "route_imports": True, "disable_coordinates": True}
TIME = r"\d{4}-\d\d-\d\d[T ][\d:.]+Z?|\w{3}, \d\d \w{3} \d{4} [\d:]+ GMT|\b\d\d:\d\d(:\d\d)?"
UUID = r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}"
BUILD = r'"(Revision|SHA|Commit|BuildDate|build_date|revision|build|Hash)": ?"[^"]*"'
MEASURED = re.compile(r"agent/(host|metrics|self)|autopilot|status/cluster|x/(overview|tape)")
STREAMS = re.compile(r"monitor|stream|feed|snapshot")
FORMATS = "apisix-json apisix-yaml caddy envoy haproxy kong kong-expressions nginx openapi"
FORMATS += " prometheus-sd traefik unknown"
OPTIONS = (
    ("", "endpoints=inline", "endpoints=discovery"),
    ("", "auth_by=key-auth&ca_file=/ca.pem&listen=:443&zone=north", "zone=&unprotected=serve"),
    ("", "layout=admin&partial"),
)
SELECTIONS = "service=none service=plain label=set:1&auth_by=a:1/b&listen=[::1]:80 gateway=g"
SELECTIONS += " endpoints=bad layout=bad unprotected=bad listen=%22 ca_file=%22 passing"
LISTS = "services instances nodes routes tokens policies sessions readers reads"
LONG = "n" * 250
SERVICES = ("plain", "weights", "names", "zoned", "empty", 'A "b" <c>', "x_y-", "10.0.0.1", LONG)
PATHS = ("/a", "/a/*", "/a/{id}/b.c+d", "/a/{x}/{x}", "/a/b/*", "/a//b", "/a/b:c=d@e,f", "/*")
PLUGINS = {
    "apisix": {"proxy-rewrite": {"uri": "/"}, "key-auth": {}, "no": {"list": [1, {"a": []}, {}]}},
    "kong": [{"name": "request-transformer"}, {"name": "key-auth"}, {"name": "key-auth"}, {}],
}
MANY_PLUGINS = [{"name": f"p{n}"} for n in range(70)]
POLICY_PLUGINS = {"proxy-rewrite": {"a": 1}, "request-transformer": {"b": [2]}, "key-auth": {}}
UPSTREAM = {"type": "ewma", "timeout": {"connect": 1, "send": 2, "read": 3}}
POLICY_RULE = {
    "Label": "set:1",
    "APISIX": {"Plugins": POLICY_PLUGINS, "Upstream": UPSTREAM},
    "Kong": {"Plugins": POLICY_PLUGINS, "Upstream": {"slots": 10}, "Service": {"read_timeout": 5}},
}


def random_route(rng, number):
    front = rng.choice(("", f"/p{number % 40}"))
    route = {"Path": front + rng.choice(PATHS), "Labels": {"set": str(number % 3)}}
    options = {
        "Methods": rng.choice((["GET"], ["POST", "PURGE"])),
        "Hosts": rng.choice((["a.example"], ["*.example", "b.example", "b.example"], ["1.2"])),
        "Auth": rng.choice(("optional", "required", "required")),
        "Scopes": ["read"],
        "Priority": rng.choice((-1, 5)),
        "Strip": front + "/a",
        "Rewrite": "/new",
        "TimeoutMS": rng.choice((1500, 7)),
        "Websocket": True,
        "Scheme": rng.choice(("https", "grpc")),
        "Subset": rng.choice(("blue", "a.b", "s" * 60)),
        "Port": "admin",
        "Plugins": PLUGINS,
        "Labels": {"gateway": "g", "long": "v" * 70, "rollcall_auth": "x"},
    }
    route |= {name: value for name, value in options.items() if rng.random() < 0.25}
    if route.get("Hosts") == ["1.2"]:  # older builds miscount if Kong omits an early route
        route["Priority"] = -1
    if route.get("Scheme") == "https":
        route |= rng.choice(({}, {"Verify": False}, {"TLSName": "t.example"}))
    if number % 9 == 0:
        path = rng.choice(("/a/[^/]+/x.*\\.y", "/a/a*a*a*a*a*a*b", "/a/" + "[ab]" * 12, "/a//?b"))
        route |= {"Match": "regex", "Path": front + path}
    return route | {"Enabled": number % 50 != 1}


def fill(node):
    RandomState(node, 1, "rich").write(rounds=3)
    rng = random.Random(1)
    for name, n in itertools.product(SERVICES, range(4)):
        addresses = ("h.example", "", "2001:db8::1", "a-.b") if name == "names" else ()
        service = {"ID": f"{name}-{n}", "Service": name, "Tags": ["blue", TEXTS[2]]}
        service["Address"] = addresses[n] if addresses else f"192.0.2.{n % 3 + 1}"
        service["Ports"] = [{"Name": "web", "Port": 80, "Default": True}]
        service["Ports"] += [{"Name": "admin", "Port": 81}]
        service["Weights"] = {"Passing": (1, 7, 60000, 60000)[n] if name == "weights" else 1}
        service["Locality"] = {"Zone": ("north", "south")[n % 2]}
        service["Meta"] = {"zone-aware": str(name == "zoned").lower(), "route-bad": "?"}
        service["Meta"] |= {"base_path": f"/{len(name)}", "rate_limit": "9"}
        check = {"CheckID": service["ID"], "ServiceID": service["ID"]}
        check["Status"] = "critical" if name == "empty" else "passing"
        body = {"Node": f"host{n}", "Address": "192.0.2.9", "Service": service, "Check": check}
        node.put("/v1/catalog/register", body)
    for n in range(300):  # the server rejects some combinations of options
        path = f"/v1/routes/service/{quote(rng.choice(SERVICES))}/{'r' * (n % 60 + 1)}{n}"
        node.request("PUT", path, random_route(rng, n))
    node.put("/v1/routes/service/plain/one", {"Path": "/one"})
    node.put("/v1/routes/service/zoned/limited", {"Path": "/z", "Plugins": {"kong": MANY_PLUGINS}})
    node.put("/v1/routes/policy", {"Rules": [POLICY_RULE]})
    node.put("/v1/agent/service/register", {"Name": "own", "Check": {"TTL": "1h"}})
    node.put("/v1/catalog/deregister", {"Node": "host0", "ServiceID": "plain-0"})
    node.put("/v1/event/fire/deploy?service=plain", b"payload")
    node.put("/v1/routes/gateways/g", {"Format": "nginx", "Index": 1})
    return node.create_token('service "plain" { policy = "read" } node "host1" { policy = "read" }')


def selectors(value, prefix=""):
    for item in value if isinstance(value, list) else [value]:
        for name, member in item.items() if isinstance(item, dict) else ():
            yield prefix + name
            yield from selectors(member, f"{prefix}{name}.")


def endpoint_requests(node):
    def ids(path, field="ID"):
        return [item[field] for item in node.get(f"/v1/{path}")]

    values = {
        r"acl/token/": ids("acl/tokens", "AccessorID"),
        r"policy/name|role/name|auth-method/": ["rich-acl-0", "builtin/service"],
        r"acl/policy/": ids("acl/policies"),
        r"acl/role/": ids("acl/roles"),
        r"binding-rule/": ids("acl/binding-rules"),
        r"query/": ids("query"),
        r"session/info": ids("session/list"),
        r"routes/service/.*/": ["one"],
        r"{service": [*SERVICES[:6], "own", *(f"rich-{k}-0" for k in ("plain", "proxy", "native"))],
        r"{node": ["rich-Node-0", "rich-Node-1", "host1", node.name],
        r"{key": ["rich-key-0/lock", "rich-key-0/deleted", "?recurse", "?keys"],
        r"{state": ["any", "critical"],
        r"{kind": LISTS.split(),
        r"": ["x"],
    }
    queries = ("", "pretty&expanded", "service=plain&path=/a/1/x&q=a&name=host1.node.consul")
    queries += ("resource=service&name=plain&access=read", "service=empty&since=1&from=1")
    queries += ("service=plain&gateway=kong", "service=zoned&zone=north&gateway=g&at=20")
    for path, item in json.loads((ROOT / "docs/openapi.json").read_text())["paths"].items():
        if "get" in item and not STREAMS.search(path) and "render" not in path:
            for value in next(v for pattern, v in values.items() if re.search(pattern, path)):
                url = re.sub(r"{\w+}", quote(value, "/?"), path.replace("{service}/", "plain/"))
                yield from (("GET", url + "?&"["?" in url] + query, None) for query in queries)
    lists = "catalog/nodes catalog/service/rich-proxy-0 health/service/rich-proxy-0 agent/members"
    for path in [*lists.split(), "health/state/any", "agent/services", "routes/service/plain"]:
        for name in sorted(set(selectors(node.get(f"/v1/{path}")))):
            for test in ("is empty", "!= 1", "== true"):
                url = f"/v1/{path.replace('routes/service/plain', 'routes')}"
                yield "GET", f"{url}?filter={quote(f'{name} {test}')}", None


def gateway_requests():
    queries = [*map("&".join, itertools.product(*OPTIONS)), *SELECTIONS.split()]
    rng = random.Random(2)
    crowd = [{"ID": f"c{n}", "Path": f"/c/{n % 9}/*", "Priority": n % 40} for n in range(800)]
    crowd = [route | rng.choice(({}, {"Hosts": [f"{route['ID']}.example"]})) for route in crowd]
    crowd += [{"ID": "last", "Path": "/*", "Methods": ["GET"], "Hosts": ["*.example", "z.org"]}]
    swap = [{"Service": name, "Routes": crowd} for name in SERVICES[:3]]
    for name in FORMATS.split():
        yield from (("GET", f"/v1/routes/render/{name}?{query}", None) for query in queries)
        if name.startswith(("envoy", "kong", "nginx")):
            yield "POST", f"/v1/routes/render/{name}", swap
            yield "POST", f"/v1/routes/render/{name}?layout=admin", swap
    for kind, names, settings in itertools.product(
        ("clusters", "endpoints", "listeners", "routes"),
        ([], ["A.20b"], ["plain@rollcall"], ["zoned", "names@rollcall", "weights@rollcall"]),
        ({}, {"auth_by": "a", "endpoints": "discovery"}, {"endpoints": "bad"}),
    ):
        envoy = {"id": "e", "locality": {"zone": "north"}, "metadata": {"rollcall": settings}}
        yield "POST", f"/v3/discovery:{kind}", {"resource_names": names, "node": envoy}


def write_requests():
    reads = [{"KV": {"Verb": "get-tree", "Key": "rich"}}]
    reads += [{"Node": {"Verb": "get", "Node": {"Node": "rich-Node-0"}}}]
    reads += [{"Service": {"Verb": "get", "Node": "host1", "Service": {"ID": "plain-1"}}}]
    reads += [{"Check": {"Verb": "get", "Check": {"Node": "rich-Node-0", "CheckID": "disk"}}}]
    yield "PUT", "/v1/txn", reads
    yield "PUT", "/v1/txn", [{"KV": {"Verb": "get", "Key": "missing"}}]
    yield "PUT", "/v1/txn", [{"KV": {"Verb": "set", "Key": "new", "Value": "YQ=="}}]
    yield "PUT", "/v1/x/kv-undo/new?dry", None
    yield "PUT", "/v1/x/permissions", {"Rules": 'key "a" { policy = "read" }'}
    yield "POST", "/v1/acl/templated-policy/preview/builtin/service", {"Name": "a"}
    yield "POST", "/v1/internal/acl/authorize", [{"Resource": "key", "Access": "read"}]


def send(node, requests, results, label="", **options):
    for number, (method, path, body) in enumerate(requests):
        response = node.request(method, path, body, **options)
        headers = [f"{k}: {v}" for k, v in response.headers.items() if k != "Content-Length"]
        text = "\n".join([str(response.status), *headers, response.body.decode("latin-1")])
        text = re.sub(rf'{TIME}|{BUILD}|(?<="version_info":")[^"]*|(?<=ETag: ).*', "_", text)
        if "agent/metrics" in path:  # the list of series depends on timing, so keep the first
            text = text.partition("}")[0]
        if label == "imported ":  # the server's own writes compete with the restore for indexes
            text = re.sub(r'Index"?: ?\d+', "Index", text)
        if MEASURED.search(path):
            text = re.sub(r"\d[\d.e+-]*[mµun]?s?", "0", text)
        results[f"{label}{number} {method} {path[:200]}"] = text


def migrate(program, directory, results):
    """Follow a stand-in for Consul, take over and hand back. Return the snapshot."""
    directory.mkdir()
    node = Server(program, directory, "one", CONFIG, acl=True)
    with ConsulStandIn(directory / "fence") as consul:
        exports, write = set(), consul.write

        def record(method, path, query, body):
            if path in {"/v1/catalog/register", "/v1/txn"}:
                decoded = json.loads(body) if isinstance(body, bytes) else body
                exports.update(map(json.dumps, decoded if path == "/v1/txn" else [decoded]))
            return write(method, path, query, body)

        def wait_export(text):
            until(f"the export of {text}", lambda: any(text in each for each in list(exports)))
            until("equal clusters", lambda: node.get(STATUS)["Mirror"]["Differences"] == 0)

        consul.write = record
        consul.stop_agent("host-a")
        try:
            node.start()
            follow([node], consul)
            service = RandomState(node, 1, "own").services()[2] | {"Check": {"TTL": "1h"}}
            node.put("/v1/agent/service/register", service | {"Name": "own"})
            wait_export("own-proxy-0")
            node.put("/v1/agent/check/pass/service:own-proxy-0")
            wait_export('"Verb": "set"')
            node.put("/v1/agent/service/deregister/own-proxy-0")
            wait_export('"Verb": "delete"')
            results["export"] = "\n".join(sorted(each for each in exports if "own-" in each))
            take_over(node, consul)
            RandomState(node, 1, "rich").write(rounds=3)
            hand_back(node, consul)
        finally:
            node.close()
    varying = rf"{UUID}|'(\w+Index|\w+Time|Hash)': .*?(?=, '\w+': |}}\)$)"
    records = [re.sub(varying, "_", repr(each)) for each in records_of(consul.restored)[1]]
    results["snapshot"] = "\n".join(sorted(r for r in records if "rich" in r or r[:3] == "(17"))
    return consul.restored


def compare(programs, directory):
    node = Server(programs[0], directory, "one", CONFIG, acl=True)
    results, archive, management = [{}, {}], None, node.token
    try:
        node.start()
        token = fill(node)
        requests = [*endpoint_requests(node), *gateway_requests(), *write_requests()]
        node.stop()
        node.data_dir.rename(directory / "filled")
        for number, (program, found) in enumerate(zip(programs, results, strict=True)):
            shutil.copytree(directory / "filled", node.data_dir)
            node.binary, node.token = program, management
            node.start()
            send(node, requests, found)
            send(node, requests[::7], found, "restricted ", token=token)
            send(node, requests[::13], found, "anonymous ", token=None)
            exported = migrate(program, directory / f"migration{number}", found)
            archive = archive or exported
            node.output("snapshot", "restore", "-", stdin=archive)
            node.token = CONSUL_TOKEN
            node.wait_ready()
            stored = re.compile(r"/v1/(acl|catalog|health|kv|query|session)[^?]*\?(recurse&)?$")
            reads = [each for each in endpoint_requests(node) if stored.match(each[1])]
            send(node, [each for each in reads if "/one" not in each[1]], found, "imported ")
            node.stop()
            node.wipe()
    finally:
        node.close()
    return results


def report(old, new):
    """Print the differences, and return True if the comparison has failed."""
    different = [name for name in old | new if old.get(name) != new.get(name)]
    for name in different:
        a, b = old.get(name, ""), new.get(name, "")
        at = next((i for i, (x, y) in enumerate(zip(a, b, strict=False)) if x != y), 0)
        start = max(at - 80, 0)
        print(f"{name}\n  old: {a[start : at + 80]!r}\n  new: {b[start : at + 80]!r}")
    print(f"{len(old)} compared, {len(different)} differ")
    return bool(different) or not old


def main():
    with tempfile.TemporaryDirectory() as directory:
        return report(*compare([str(Path(p).resolve()) for p in sys.argv[1:]], Path(directory)))


if __name__ == "__main__":
    sys.exit(main() if len(sys.argv) == 3 else __doc__)
