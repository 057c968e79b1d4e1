"""No registration that Rollcall accepts makes a gRPC client reject an update.

decode_assignment() fails on each assignment that a real client rejects. The test also compares the
endpoints with a health query, so an unusable instance cannot remove the usable ones.
"""

import random
from collections import Counter
from urllib.parse import quote

import pytest

from tests.support.xds_client import CLUSTER, LISTENER, XdsConnection, with_xds
from tests.system.selection.callers import document, wait_for_xds

pytestmark = pytest.mark.ci

STEPS, INSTANCES = 150, 12
SERVICES = ("web", "helloworld.Greeter", "team:größe 100%", "€" * 80)
TAGS = ("v1", "V1", "v2", "1.2.3", "a:b", "ü\t'\"%s", "t" * 200)
ZONES = ("", "a", "A", "b", "zöne 1", "z" * 400)
PORT_NAMES = ("grpc", "Admin", "a.b", "é")
# The spellings of each address that gRPC can use.
SPELLINGS = {
    "127.0.0.1": ("127.0.0.1", "::ffff:127.0.0.1"),
    "10.0.0.1": ("10.0.0.1", "::ffff:10.0.0.1", "::FFFF:a00:1", "0:0:0:0:0:ffff:0a00:0001"),
    "2001:db8::1": ("2001:db8::1", "2001:DB8:0:0:0:0:0:1", "2001:0db8::0001", "2001:db8::0.0.0.1"),
    "2001:db8::1:80": ("2001:db8::1:80",),
    "::10.0.0.1": ("::10.0.0.1", "::a00:1"),
    "10.0.0.2": ("10.0.0.2:80", "grpc://10.0.0.2/"),
    "2001:db8::2": ("[2001:db8::2]",),
    "fe80::1": ("fe80::1",),
    "255.255.255.255": ("255.255.255.255",),
    "0.0.0.0": ("0.0.0.0",),
    "::": ("::", "0::0"),
}
USABLE = {spelling: address for address, each in SPELLINGS.items() for spelling in each}
UNUSABLE = (
    *("localhost", "web.example.org", "bücher.example", "h" * 300, "unix:///run/web.sock"),
    *("fe80::1%eth0", "fe80::1%1", "2001:db8::1::2"),
    *("010.0.0.1", "10.1", "167772161", "10.0.0.256", "10.0.0.1.", " 10.0.0.1", "10.0.0.1\0x"),
)
PORTS = (80, 80, 80, 1, 65535), (0, -1, 65536, 65536 + 80, 2**31 - 1, 2**32 + 80)
WEIGHTS = (1, 1, 2, 65535), (0, -1, 65536, 2**31 - 1, 2**32, -(2**31))


class Registrar:
    """Writes random registrations. Rollcall may refuse any of them."""

    def __init__(self, node, rng):
        self.node, self.rng = node, rng
        self.accepted = Counter()

    def pick(self, usual, unusual):
        return self.rng.choice(usual if self.rng.random() < 0.75 else unusual)

    def definition(self):
        rng = self.rng
        fields = {
            "Address": self.pick((*USABLE, "", "", ""), UNUSABLE),
            "Tags": rng.choices(TAGS, k=rng.randint(0, 3)),
            "Weights": {"Passing": self.pick(*WEIGHTS), "Warning": 1},
            "Meta": {"zone-aware": "true", "warmup": self.pick([""], ["1h"])},
            "Locality": {"Zone": rng.choice(ZONES)},
        }
        if rng.random() < 0.6:
            return fields | {"Port": self.pick(*PORTS)}
        names = rng.sample(PORT_NAMES, rng.randint(1, 3))
        ports = [{"Name": n, "Port": self.pick(*PORTS), "Default": n == names[0]} for n in names]
        return fields | {"Ports": ports}

    def register(self, service):
        number = self.rng.randrange(INSTANCES)
        instance = self.definition() | {"ID": f"{SERVICES.index(service)}-{number}"}
        if number % 3 == 0:
            path, body = "/v1/agent/service/register", instance | {"Name": service}
        else:
            host = {"Node": f"host-{number}", "Address": self.pick(tuple(USABLE), UNUSABLE)}
            path, body = "/v1/catalog/register", host | {"Service": instance | {"Service": service}}
        response = self.node.request("PUT", path, body)
        print(response.status, path, body)
        self.accepted[path] += response.status == 200

    def change_split(self):
        """Return whether the service "web" now has a split."""
        if self.rng.random() < 0.5:
            self.node.delete("/v1/kv/routes/web/_split")
            return False
        percent = self.rng.choice((0, 1, 50, 100))
        self.node.put("/v1/routes/split/web?force", document(v1=percent, v2=100 - percent))
        return True


def usable_endpoints(node, service, tag, port_name):
    """Yield the endpoint and the weight of each instance that gRPC can call."""
    for row in node.get(f"/v1/health/service/{quote(service, safe='')}"):
        instance = row["Service"]
        ports = {"": instance["Port"]} | {p["Name"]: p["Port"] for p in instance.get("Ports") or ()}
        address = USABLE.get(instance["Address"] or row["Node"]["Address"])
        has_tag = not tag or tag.lower() in map(str.lower, instance["Tags"])
        if address and has_tag and 0 < ports.get(port_name, 0) < 65536:
            yield (address, ports[port_name]), instance["Weights"]["Passing"]


def endpoints(assignment):
    return [set(tier) for tier in assignment.priorities]


def check_target(node, rng, service, has_split):
    tag = rng.choice(("", rng.choice(TAGS))) if "." not in service else ""
    port_name = rng.choice(("", "", rng.choice(PORT_NAMES)))
    name = f"{tag}.{service}:{port_name}"
    with XdsConnection(node) as connection:
        stream = connection.stream(zone=rng.choice(ZONES))
        for type_url in (LISTENER, CLUSTER):
            stream.request(type_url, [name])
            assert list(stream.receive().resources) == [name]
        found = set().union(*endpoints(stream.wait(name)))
    usable = list(usable_endpoints(node, service, tag, port_name))
    assert found <= {endpoint for endpoint, _ in usable}, name
    if tag or not has_split:
        assert found >= {endpoint for endpoint, weight in usable if weight > 0}, name


def test_clients_accept_the_assignments_of_random_registrations(server, client_agent, seed):
    node = server(config=with_xds())
    agent = client_agent([node], config=with_xds())
    rng = random.Random(seed)
    registrar = Registrar(node, rng)
    has_split = False
    with XdsConnection(node) as direct, XdsConnection(agent) as cached:
        open_streams = [direct.stream(zone="a"), cached.stream(zone="a")]
        for step in range(STEPS):
            service = rng.choice(SERVICES)
            for _ in range(rng.randint(1, 4)):
                registrar.register(service)
            if step % 10 == 9:
                has_split = registrar.change_split()
            for _ in range(3):
                check_target(node, rng, service, has_split and service == "web")
            with XdsConnection(node) as connection:
                current = endpoints(connection.stream(zone="a").follow(f".{service}:0"))
            for stream in open_streams:
                wait_for_xds(stream, endpoints, current, f".{service}:0")
    assert len(+registrar.accepted) == 2, "both interfaces must have accepted registrations"
