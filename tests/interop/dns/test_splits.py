"""A traffic split holds through the resolvers of docs/guides/dns-forwarding.md.

The server's random choices have no seed. With 5,000 lookups, the limits of 3% and 7% are more than
six standard deviations from a share of 5%.
"""

import collections
import contextlib
import http.server

import pytest

from tests.interop.dns import guide
from tests.interop.dns.guide_proxies import PORT, GuideHaproxy
from tests.interop.dns.guide_site import (
    DNS_CONFIG,
    LOCAL_PREFIX,
    OUTSIDE_ADDRESSES,
    OUTSIDE_HOST,
    running_site,
)
from tests.interop.dns.programs import NAME, SRV_NAME, AddressHandler
from tests.support.harness import client_options, until
from tests.system.dns.helpers import register, serving

pytestmark = [pytest.mark.release, pytest.mark.long, pytest.mark.downloads]

LOOKUPS = 5000
# The groups differ in size, so that equal shares for all instances cannot pass.
TAGS = {f"{LOCAL_PREFIX}{n}": tag for n, tag in enumerate(["v1", "v2", "v2", "v2", "v3", "v3"], 1)}
# The canary of this service has a host name, so its responses are CNAMEs.
HOSTED = {f"{LOCAL_PREFIX}2": "v2", OUTSIDE_HOST: "v3"}
TAG_OF = TAGS | dict.fromkeys(OUTSIDE_ADDRESSES, "v3")


def split(node, service, *shares):
    node.output("routes", "split", service, *shares)


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with running_site(tmp_path_factory.mktemp("site")) as site:
        yield site


@pytest.fixture(scope="module", params=["server", "agent"])
def node(request, site, module_server):
    """The server or client agent that serves DNS."""
    options = {"config": DNS_CONFIG, "host": guide.SERVERS[0]}
    if request.param == "server":
        nodes = [module_server(**options)]
    else:
        nodes = [module_server(host=guide.SERVERS[1])]
        nodes.append(module_server(**client_options(nodes[0], **options)))
    for service, instances in (("web", TAGS), ("hosted", HOSTED)):
        for n, (address, tag) in enumerate(instances.items()):
            instance = {"Service": service, "Address": address, "Port": PORT, "Tags": [tag]}
            register(nodes[0], f"n{n}", "10.1.0.1", instance)
    split(nodes[0], "hosted", "v2=95", "v3=5")
    yield nodes[-1]
    for each in reversed(nodes):
        each.kill()


def apply_split(node, *shares):
    """Set the split of web, and wait until the node has it."""
    split(node, "web", *shares)
    path = "/v1/health/service/web?passing"
    header = " ".join(shares)
    until("the split", lambda: node.request("GET", path).headers["X-Rollcall-Split"] == header)


def count_tags(results):
    """Return how many lookups returned each set of tags."""
    return collections.Counter(" ".join(sorted({TAG_OF[a] for a in each})) for each in results)


def assert_canary_share(counts):
    share = counts["v3"] / counts.total()
    print(f"canary: {share:.2%} of {counts.total()}")
    assert counts.keys() == {"v2", "v3"} and 0.03 <= share <= 0.07, counts


def check_canary_and_rollback(site, node):
    apply_split(node, "v1=0", "v2=95", "v3=5")
    assert_canary_share(count_tags(site.lookups("glibc", "BOTH", NAME, LOOKUPS)))
    apply_split(node, "v1=0", "v2=100", "v3=0")
    assert count_tags(site.lookups("glibc", "BOTH", NAME, 500)) == {"v2": 500}


def test_glibc_follows_the_split_without_a_resolver(site, node):
    site.use_name_server(node.host)
    node.config["ports"]["dns"] = 53
    node.restart()
    try:
        check_canary_and_rollback(site, node)
    finally:
        node.config["ports"]["dns"] = DNS_CONFIG["ports"]["dns"]
        node.restart()


@pytest.mark.parametrize("resolver", guide.RESOLVERS)
def test_glibc_follows_the_split_through_a_resolver(site, node, resolver):
    site.use_resolver(resolver)
    check_canary_and_rollback(site, node)


@pytest.mark.parametrize("resolver", guide.RESOLVERS)
def test_canary_with_a_host_name_keeps_its_share(site, node, resolver):
    site.use_resolver(resolver)
    until("the service", lambda: node.query("hosted.service.consul").answer)
    assert_canary_share(count_tags(site.lookups("glibc", "A", "hosted.service.consul", LOOKUPS)))


@pytest.mark.parametrize("resolver", guide.RESOLVERS)
def test_large_group_keeps_its_share(site, node, resolver):
    """A client repeats its query after a large response, and could then draw the canary."""
    for n in range(42):
        tag, address = ("v3", f"10.3.0.{n}") if n < 2 else ("v2", f"10.2.0.{n}")
        register(node, f"m{n}", "10.1.0.1", {"Service": "big", "Address": address, "Tags": [tag]})
    split(node, "big", "v2=95", "v3=5")
    path = "/v1/health/service/big?passing"
    until("the split", lambda: node.request("GET", path).headers["X-Rollcall-Split"])
    site.use_resolver(resolver)
    results = site.lookups("glibc", "BOTH", "big.service.consul", LOOKUPS)
    assert_canary_share(collections.Counter(f"v{min(each).split('.')[1]}" for each in results))


def test_haproxy_follows_the_srv_weights(node, tmp_path):
    def wait_for(*tags):
        expected = sorted(f"{address}#{PORT}" for address, tag in TAGS.items() if tag in tags)
        until(f"HAProxy to use {tags}", lambda: haproxy.results() == [expected])

    def send(count):
        return count_tags([haproxy.http_get("/")[1]] for _ in range(count))

    apply_split(node, "v1=0", "v2=95", "v3=5")
    with contextlib.ExitStack() as stack:
        for address in TAGS:
            stack.enter_context(serving(http.server.HTTPServer((address, PORT), AddressHandler)))
        haproxy = stack.enter_context(GuideHaproxy(tmp_path / "haproxy", [("SRV", SRV_NAME)]))
        wait_for("v2", "v3")
        assert_canary_share(send(2000))  # round robin is not random
        apply_split(node, "v1=0", "v2=100", "v3=0")
        wait_for("v2")
        assert send(200) == {"v2": 200}


def test_python_consul_gets_no_group_without_a_share(node):
    """The client ignores the percentages, so it gets every instance of the other groups."""
    client = pytest.importorskip("consul").Consul(node.host, node.http_port)

    def tags():
        _, entries = client.health.service("web", passing=True)
        return collections.Counter(entry["Service"]["Tags"][0] for entry in entries)

    apply_split(node, "v1=0", "v2=95", "v3=5")
    assert tags() == {"v2": 3, "v3": 2}
    apply_split(node, "v1=0", "v2=100", "v3=0")
    assert tags() == {"v2": 3}
