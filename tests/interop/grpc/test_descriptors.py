"""Rollcall's xDS messages agree with Envoy's published descriptors and the reference library."""

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.harness import ROOT, until
from tests.support.xds_client import (
    ASSIGNMENT,
    CLUSTER,
    LISTENER,
    ROUTES,
    XdsConnection,
    encode,
    frame,
    with_xds,
)
from tests.support.zones import register, register_all

pytestmark = [pytest.mark.long, pytest.mark.downloads]

PACKAGES = ["xds-protos==1.85.0", "protobuf==7.37.1"]
REQUEST = "envoy.service.discovery.v3.DiscoveryRequest"
RESPONSE = "envoy.service.discovery.v3.DiscoveryResponse"
MANAGER = "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager"
ROUTER = "envoy.extensions.filters.http.router.v3.Router"
WEIGHT_TOTAL = 10**8

# The message of each prefix of the constants in api/xds/. The longest prefix applies.
MESSAGES = {
    "ANY": "google.protobuf.Any",
    "WRAPPER": "google.protobuf.UInt32Value",
    "STRUCT": "google.protobuf.Struct",
    "ENTRY": "google.protobuf.Struct.FieldsEntry",
    "VALUE": "google.protobuf.Value",
    "STATUS": "google.rpc.Status",
    "REQUEST": REQUEST,
    "RESPONSE": RESPONSE,
    "MANAGER": MANAGER,
    "FILTER": MANAGER.replace("HttpConnectionManager", "HttpFilter"),
    "PERCENT": "envoy.type.v3.FractionalPercent",
    "NODE": "envoy.config.core.v3.Node",
    "LOCALITY": "envoy.config.core.v3.Locality",
    "CONFIG_SOURCE": "envoy.config.core.v3.ConfigSource",
    "ADDRESS": "envoy.config.core.v3.Address",
    "SOCKET": "envoy.config.core.v3.SocketAddress",
    "RESOURCE": "envoy.config.listener.v3.Listener",
    "LISTENER": "envoy.config.listener.v3.Listener",
    "API_LISTENER": "envoy.config.listener.v3.ApiListener",
    "ROUTES": "envoy.config.route.v3.RouteConfiguration",
    "HOST": "envoy.config.route.v3.VirtualHost",
    "ROUTE": "envoy.config.route.v3.Route",
    "MATCH": "envoy.config.route.v3.RouteMatch",
    "ACTION": "envoy.config.route.v3.RouteAction",
    "WEIGHTED": "envoy.config.route.v3.WeightedCluster",
    "SHARE": "envoy.config.route.v3.WeightedCluster.ClusterWeight",
    "RETRY": "envoy.config.route.v3.RetryPolicy",
    "LIMIT": "envoy.config.route.v3.RouteAction.MaxStreamDuration",
    "DURATION": "google.protobuf.Duration",
    "CLUSTER": "envoy.config.cluster.v3.Cluster",
    "EDS": "envoy.config.cluster.v3.Cluster.EdsClusterConfig",
    "BREAKERS": "envoy.config.cluster.v3.CircuitBreakers",
    "THRESHOLDS": "envoy.config.cluster.v3.CircuitBreakers.Thresholds",
    "ASSIGNMENT": "envoy.config.endpoint.v3.ClusterLoadAssignment",
    "POLICY": "envoy.config.endpoint.v3.ClusterLoadAssignment.Policy",
    "DROP": "envoy.config.endpoint.v3.ClusterLoadAssignment.Policy.DropOverload",
    "ENDPOINTS": "envoy.config.endpoint.v3.LocalityLbEndpoints",
    "LB_ENDPOINT": "envoy.config.endpoint.v3.LbEndpoint",
    "ENDPOINT": "envoy.config.endpoint.v3.Endpoint",
}


class Reference:
    """Calls reference_codec.py. Messages are in protobuf's JSON form."""

    def __init__(self, process):
        self.process = process

    def call(self, *arguments):
        print(json.dumps(arguments), file=self.process.stdin, flush=True)
        reply = json.loads(self.process.stdout.readline())
        if "error" in reply:
            raise ValueError(reply["error"])
        return reply["result"]

    def encode(self, name, fields):
        return bytes.fromhex(self.call("encode", name, fields))

    def decode(self, name, data):
        """Raise ValueError if the message has an unknown field at any depth."""
        return self.call("decode", name, data.hex())


@pytest.fixture(scope="module")
def reference():
    directory = ROOT / "build/programs/xds-protos"
    python, marker = directory / "bin/python", directory / " ".join(PACKAGES)
    if not marker.exists():
        subprocess.run([sys.executable, "-m", "venv", "--clear", directory], check=True)
        install = [python, "-m", "pip", "install", "--quiet", "--no-compile", "--no-deps"]
        subprocess.run([*install, *PACKAGES], check=True, timeout=600)
        marker.touch()
    command = [python, "-I", Path(__file__).with_name("reference_codec.py")]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(command, text=True, **pipes) as child:
        yield Reference(child)


def routes(name):
    route = {"match": {"prefix": ""}, "route": {"cluster": name}}
    return {"name": name, "virtual_hosts": [{"name": "all", "domains": ["*"], "routes": [route]}]}


def listener(name):
    manager = {
        "@type": f"type.googleapis.com/{MANAGER}",
        "route_config": routes(name),
        "http_filters": [
            {"name": "router", "typed_config": {"@type": f"type.googleapis.com/{ROUTER}"}}
        ],
    }
    return {"name": name, "api_listener": {"api_listener": manager}}


def eds_cluster(name):
    return {
        "name": name,
        "type": "EDS",
        "eds_cluster_config": {"eds_config": {"ads": {}}},
        "circuit_breakers": {"thresholds": [{"max_requests": 2**31 - 1}]},
    }


def locality(addresses, weight, number=0, priority=0):
    targets = [{"socket_address": {"address": ip, "port_value": port}} for ip, port in addresses]
    return {
        "locality": {"sub_zone": f"{priority}/{number}"},
        "lb_endpoints": [{"endpoint": {"address": target}} for target in targets],
        "load_balancing_weight": weight,
        "priority": priority,
    }


def assignment(name, endpoints):
    return {"cluster_name": name, "endpoints": endpoints}


def failure(name):
    reason = f"no healthy instance of the service '{name}'"
    drop = {"category": reason, "drop_percentage": {"numerator": 100, "denominator": "HUNDRED"}}
    placeholder = locality([("127.0.0.1", 0)], 1)
    return assignment(name, [placeholder]) | {"policy": {"drop_overloads": [drop]}}


def in_order(response):
    """Sort the resources and their endpoints, whose order has no meaning."""
    response["resources"].sort(key=lambda each: each.get("name") or each["cluster_name"])
    for resource in response["resources"]:
        for each in resource.get("endpoints", []):
            each["lb_endpoints"].sort(key=json.dumps)
    return response


def check_response(reference, response, type_url, resources):
    fields = {"version_info": response.version, "nonce": response.nonce, "type_url": type_url}
    fields["resources"] = [{"@type": type_url, **each} for each in resources]
    expected = reference.decode(RESPONSE, reference.encode(RESPONSE, fields))
    assert in_order(reference.decode(RESPONSE, response.encoded)) == in_order(expected)


@pytest.mark.parametrize(
    ("type_url", "build"), [(LISTENER, listener), (ROUTES, routes), (CLUSTER, eds_cluster)]
)
def test_the_resources_of_a_name_equal_the_reference(server, reference, type_url, build):
    # Each nested message crosses the size of 128 bytes at some length of the name.
    names = ["V2.größe:grpc", *("n" * length for length in (*range(1, 131), 512))]
    with XdsConnection(server(config=with_xds())) as connection:
        stream = connection.stream()
        stream.request(type_url, names)
        check_response(reference, stream.receive(), type_url, map(build, names))


def test_assignments_equal_the_reference(server, reference):
    node = server(config=with_xds())
    register(node, "a1", Weights={"Passing": 3, "Warning": 1})
    register(node, "a2", Address="2001:db8::2", Port=65535)
    register(node, "b1")
    many = range(256)  # a power of two, so that the weights are exact
    register_all(node, " ".join(f"a{number}" for number in many), "large")
    web = [
        locality([("10.0.97.1", 80)], WEIGHT_TOTAL * 3 // 4),
        locality([("2001:db8::2", 65535)], WEIGHT_TOTAL // 4, number=1),
        locality([("10.0.98.1", 80)], WEIGHT_TOTAL, priority=1),
    ]
    large = [locality([(f"10.0.97.{number}", 80) for number in many], WEIGHT_TOTAL)]
    expected = {
        "web": assignment("web", web),
        "missing": failure("missing"),
        "large": assignment("large", large),
        "LARGE:80": assignment("LARGE:80", large),
    }
    with XdsConnection(node) as connection:
        for names in (*([name] for name in expected), list(expected)):
            stream = connection.stream(zone="a")
            stream.request(ASSIGNMENT, names)
            while set(stream.assignments) != set(names):
                response = stream.receive()
                resources = [expected[name] for name in response.resources]
                check_response(reference, response, ASSIGNMENT, resources)


def test_the_comparison_finds_an_unknown_field_inside_an_any(reference):
    resource = encode((1, CLUSTER), (2, encode((1, "web"), (3, encode((99, "x"))))))
    with pytest.raises(ValueError, match=r"EdsClusterConfig has the unknown fields \[99\]"):
        reference.decode(RESPONSE, encode((2, resource)))


def reference_node(token):
    """Return a Node with about 300 KB that Rollcall must skip."""
    nested = {"token": "wrong"}
    for _ in range(20):
        nested = {"rollcall": nested}
    others = {"number": 1.5, "flag": True, "null": None, "list": [1, "x", {}], "nested": nested}
    return {
        "id": "checkout-1",
        "cluster": "checkout",
        "metadata": others | {"token": "wrong", "rollcall": others | {"token": token}},
        "locality": {"region": "a", "zone": "b", "sub_zone": "a"},
        "user_agent_name": "reference",
        "user_agent_build_version": {"version": {"major_number": 1}, "metadata": others},
        "extensions": [{"name": f"{number:0100}", "disabled": True} for number in range(3000)],
        "client_features": ["xds.config.resource-in-sotw"],
        "dynamic_parameters": {CLUSTER: {"params": {"zone": "a"}}},
    }


def test_requests_of_the_reference_library_are_understood(server, reference):
    node = server(acl=True, config=with_xds())
    register_all(node, "a1 b1")
    with XdsConnection(node) as connection:
        stream = connection.stream()

        def exchange(**fields):
            request = {"type_url": ASSIGNMENT, "resource_locators": [{"name": "skipped"}], **fields}
            stream.send(frame(reference.encode(REQUEST, request)))
            return stream.receive(acknowledge=False)

        # Only the token can read the service, and the zone selects the instance.
        first = exchange(node=reference_node(node.token), resource_names=["web"])
        assert list(first.resources) == ["web"]
        assert list(stream.assignments["web"].serving) == [("10.0.98.1", 80)]

        detail = {"@type": "type.googleapis.com/google.protobuf.StringValue", "value": "x" * 70000}
        error = {"code": 3, "message": "the reference rejects it", "details": [detail]}
        second = exchange(
            response_nonce=first.nonce, resource_names=["web", "größe"], error_detail=error
        )
        assert "größe" in second.resources
        until("the rejection in the log", lambda: error["message"] in node.log())
        assert "checkout-1" in node.log()

        third = exchange(
            version_info=second.version, response_nonce=second.nonce, resource_names=["other"]
        )
        assert list(third.resources) == ["other"]


@pytest.mark.parametrize("file", ["request.c", "resources.c"])
def test_each_field_number_equals_that_of_its_descriptor(reference, file):
    """The first enum of the file has the field numbers, named MESSAGE_FIELD."""
    block = re.search(r"enum \{(.*?)\};", (ROOT / "api/xds" / file).read_text(), re.DOTALL)[1]
    constants = {name: int(number) for name, number in re.findall(r"(\w+) = (\d+)", block)}
    published = {}
    for name in constants:
        prefixes = [prefix for prefix in MESSAGES if name.startswith(f"{prefix}_")]
        assert prefixes, f"add the message of {name} to MESSAGES"
        prefix = max(prefixes, key=len)
        numbers = reference.call("field_numbers", MESSAGES[prefix])
        published[name] = numbers.get(name.removeprefix(f"{prefix}_").lower())
    assert len(constants) > 10
    assert constants == published
