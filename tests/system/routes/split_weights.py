"""Registers instances of one service, and reads their weights back from each gateway format."""

import json
import re
from collections import Counter

SERVICE = "orders"
SPLIT = f"/v1/routes/split/{SERVICE}"
KEY = f"routes/{SERVICE}/_split"


def register(node, port, *tags, route="/orders/*", meta=None, **fields):
    """Register an instance. Its port is also its ID."""
    instance = {"Name": SERVICE, "ID": str(port), "Address": "127.0.0.1", "Port": port}
    instance |= {"Tags": list(tags), "Meta": {"route-a": route, **(meta or {})}, **fields}
    node.put("/v1/agent/service/register", instance)


def document(**percentages):
    return {"Splits": [{"Tag": tag, "Weight": weight} for tag, weight in percentages.items()]}


def set_split(node, **percentages):
    assert node.put(f"{SPLIT}?force", document(**percentages)) is True


def port_of(address):
    return int(address.rsplit(":", 1)[1])


def find_all(value, name):
    """Yield each member with this name, at any depth of a JSON value, in the order of the text."""
    if isinstance(value, dict) and name in value:
        yield value[name]
    elif isinstance(value, dict | list):
        for child in value.values() if isinstance(value, dict) else value:
            yield from find_all(child, name)


def from_nginx(text):
    upstream = re.search(rf"(?s)upstream rollcall\.\.{SERVICE}[.\w-]* {{.*?}}", text)[0]
    return {int(p): int(w) for p, w in re.findall(r":(\d+) weight=(\d+) max_fails=0;", upstream)}


def from_haproxy(text):
    found = re.findall(r"(?m):(\d+) weight (\d+) (?!.*backup$)", text)
    assert all(int(weight) <= 256 for _, weight in found)
    return {int(port): int(weight) for port, weight in found}


def from_caddy(text):
    first = next(find_all(json.loads(text), "upstreams"))
    return Counter(port_of(upstream["dial"]) for upstream in first)


def from_envoy(text):
    first = next(find_all(json.loads(text), "lb_endpoints"))
    return {next(find_all(e, "port_value")): e["load_balancing_weight"] for e in first}


def from_apisix(text):
    nodes = next(find_all(json.loads(text), "nodes"))
    return {each["port"]: each["weight"] for each in nodes if "priority" not in each}


def from_kong(text):
    targets = next(find_all(json.loads(text), "targets"))
    found = {port_of(target["target"]): target["weight"] for target in targets}
    assert not found or abs(sum(found.values()) - 10_000) <= len(found), "the scale is fixed"
    return found


def from_traefik(text):
    services = json.loads(text)["http"]["services"]
    whole = [{"name": SERVICE, "weight": 1}]
    parts = services[SERVICE].get("weighted", {}).get("services", whole)
    return {
        port_of(server["url"]): part["weight"]
        for part in parts
        for server in services[part["name"]]["loadBalancer"]["servers"]
    }


PARSERS = {
    "apisix-json": from_apisix,
    "caddy": from_caddy,
    "envoy": from_envoy,
    "haproxy": from_haproxy,
    "kong": from_kong,
    "nginx": from_nginx,
    "traefik": from_traefik,
}


def render(node, name="nginx", query=""):
    response = node.request("GET", f"/v1/routes/render/{name}?{query}")
    assert response.status == 200, response.text
    return response


def weights(node, name="nginx", query=""):
    """Return the weight of each port in the first upstream, without its backups."""
    return dict(PARSERS[name](render(node, name, query).text))


def assert_weights(node, expected, query="", names=PARSERS):
    """Kong has a fixed sum. The other formats have exactly these weights."""
    for name in names:
        found = weights(node, name, query)
        scale = 10_000 / sum(expected.values()) if name == "kong" else 1
        assert found == {port: round(weight * scale) for port, weight in expected.items()}, name


def shares(node, name="nginx", query=""):
    found = weights(node, name, query)
    return {port: weight / sum(found.values()) for port, weight in found.items()}
