"""Helpers for tests of splits for lookups. The service Web has one instance for each tag."""

from tests.support.harness import until

KEY = "routes/web/_split"
SPLIT = "/v1/routes/split/Web"
LOOKUP = "/v1/health/service/Web?passing"
ADDRESSES = {"v1": "10.0.0.1", "v2": "10.0.0.2", "untagged": "10.0.0.3"}
READ_CATALOG = 'node_prefix "" { policy = "read" }\nservice_prefix "" { policy = "read" }\n'


def register(node, tag, status="passing"):
    service = {"ID": tag, "Service": "Web", "Port": 80, "Tags": [tag]}
    check = {"CheckID": tag, "Name": tag, "Status": status, "ServiceID": tag}
    body = {"Node": f"host-{tag}", "Address": ADDRESSES[tag], "Service": service, "Check": check}
    node.put("/v1/catalog/register", body)


def register_all(node):
    for tag in ADDRESSES:
        register(node, tag)


def document(v1, v2, lookups=True):
    groups = [{"Tag": "v1", "Weight": v1}, {"Tag": "v2", "Weight": v2}]
    return {"Splits": groups, "Lookups": lookups}


def set_split(node, v1, v2, lookups=True):
    assert node.put(f"{SPLIT}?force", document(v1, v2, lookups))


def result_of(response):
    """Return the tags of the instances in a health response, and its split."""
    assert response.status == 200, response.text
    tags = {entry["Service"]["ID"] for entry in response.json()}
    splits = response.headers.get_all("X-Rollcall-Split", [None])
    assert len(splits) == 1
    return tags, splits[0]


def look_up(node, parameters="", **options):
    return result_of(node.request("GET", LOOKUP + parameters, **options))


def resolve(node, name="web.service.consul"):
    """Return the tags of the instances in one DNS response."""
    found = {record.address for each in node.query(name).answer for record in each}
    return {tag for tag, address in ADDRESSES.items() if address in found}


def wait_resolved_to(node, tags, name="web.service.consul"):
    until(f"DNS at {node.name} to return {tags}", lambda: resolve(node, name) == tags)
