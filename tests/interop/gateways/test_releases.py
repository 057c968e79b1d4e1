"""Real gateways hold the shares of a traffic split, and a release fails no request.

With -s, the tests print the number of requests that the canary has received at each step.
"""

import contextlib
import math
import shutil
import time
from collections import Counter

import pytest

from tests.interop.gateways.gateway import Setup
from tests.interop.gateways.release_programs import Load, Program, send
from tests.interop.gateways.variants import REAL_VARIANTS
from tests.support.harness import until
from tests.support.pki import Pki

pytestmark = [pytest.mark.release, pytest.mark.long]

SAMPLE = 1500  # requests for each share
SIGMAS = 4.5  # a random choice exceeds this error in one sample of 150,000
UPDATE_S = 4  # the longest time in which a gateway applies a change


def case(variant, *values):
    return pytest.param(variant, *values, marks=[] if variant.from_debian else [pytest.mark.extra])


class Site:
    """Servers, a gateway, and the programs behind it."""

    def __init__(self, servers, gateway, folder, stack):
        self.servers, self.gateway, self.folder, self.stack = servers, gateway, folder, stack
        self.log = stack.enter_context((folder / "programs.log").open("ab"))
        stack.callback(lambda: print((folder / "programs.log").read_text()[-2000:]))
        self.counts = []
        self.address = "127.0.0.9"  # of the programs; the servers have 127.0.0.1

    @property
    def node(self):
        return next(server for server in self.servers if server.running)

    def run(self, language, tag, *flags):
        program = Program(self, language, tag, flags)
        self.stack.callback(program.process.wait)
        self.stack.callback(program.process.kill)
        until("the instance to pass", lambda: program.port in self.passing())
        return program

    def passing(self):
        """Return the ports of the passing instances, including those without a share."""
        return [
            row["Service"]["Port"]
            for row in self.node.get("/v1/health/service/web")
            if all(check["Status"] == "passing" for check in row["Checks"])
        ]

    def start_gateway(self, node):
        pki = Pki(node.binary, self.folder / "pki")
        self.gateway.ca_file, self.gateway.default_certificate = pki.ca, pki.server
        self.gateway.start(node, self.folder / "gateway")
        until("the gateway's first response", lambda: send(self.gateway.port) == "stable")

    def split(self, canary):
        self.node.output("routes", "split", "web", f"stable={100 - canary}", f"canary={canary}")

    def expect(self, load, step, percent):
        time.sleep(UPDATE_S)  # only the requests after the update are counted
        first = len(load.results)
        until("the sample", lambda: len(load.results) >= first + SAMPLE, timeout_s=120)
        canary = Counter(load.results[first : first + SAMPLE])["canary"]
        self.counts.append(f"{step}: {canary}")
        share = percent / 100
        assert not load.failures(), step
        assert abs(canary - SAMPLE * share) <= SIGMAS * math.sqrt(SAMPLE * share * (1 - share)), (
            step
        )


@pytest.fixture
def site(gateway, variant, cluster, tmp_path, request):
    if shutil.which("node") is None:
        pytest.skip("not installed")
    if gateway.name == "caddy":
        request.getfixturevalue("connection_migration")
    servers = cluster(config={"locality": {"zone": "a"}})
    with contextlib.ExitStack() as stack:
        created = Site(servers, gateway, tmp_path, stack)
        yield created
        print(created.node.output("history"))
        gateway.stop()
    print(f"{variant.label}, canary requests of {SAMPLE}: {'; '.join(created.counts)}")


@pytest.mark.parametrize("variant", [case(v) for v in REAL_VARIANTS], ids=str)
def test_release_and_rollback_fail_no_request(site):
    old = [site.run(language, "stable") for language in ("python", "python", "node")]
    site.split(0)
    site.start_gateway(site.servers.followers()[0])
    with Load(site.gateway.port) as load:
        new = [site.run(language, "canary") for language in ("node", "python")]
        site.expect(load, "0%", 0)
        site.split(5)
        site.expect(load, "5%", 5)

        site.servers.leader().kill()
        assert old.pop().stop() == 128 + 15  # it drains during the election
        site.split(50)
        site.expect(load, "50%", 50)
        site.split(100)
        site.expect(load, "100%", 100)
        for percent in (50, 5):
            site.split(percent)
            site.expect(load, f"back to {percent}%", percent)

        site.split(0)
        for program in new:
            program.process.terminate()  # directly after the rollback
        site.expect(load, "back to 0%", 0)
        assert [program.stop() for program in new] == [128 + 15] * 2
        site.expect(load, "without the canary", 0)
    assert not load.failures()
    site.counts.append(f"{len(load.results)} requests in all")


@pytest.mark.parametrize(
    ("variant", "discovery"),
    [case(v, False) for v in REAL_VARIANTS]
    + [case(v, True) for v in REAL_VARIANTS if "discovery" in v.driver.setups],
    ids=str,
)
def test_share_holds_while_instances_change(site, discovery):
    site.gateway.setup = Setup(discovery=discovery)

    def run(tag, zone, *flags):
        zoned = ["-meta=zone-aware=true", f"-meta=zone={zone}", "-check-interval=1s"]
        return site.run("node", tag, *zoned, *flags)

    stable = [run("stable", zone) for zone in "aaab"]
    canary = run("canary", "b")  # the gateway is in the zone a
    site.split(10)
    site.start_gateway(site.node)
    with Load(site.gateway.port) as load:
        site.expect(load, "canary in another zone", 10)
        run("canary", "a", "-warmup=10m")
        run("stable", "a", "-warmup=10m")
        site.expect(load, "warm-up", 10)
    for program in (*stable[:3], canary):
        program.process.kill()  # this also ends the program; only its check notices
    until("the failures", lambda: len(site.passing()) == 3)
    time.sleep(UPDATE_S)  # a gateway need not retry every request to a crashed instance
    with Load(site.gateway.port) as load:
        site.expect(load, "after crashes", 10)
