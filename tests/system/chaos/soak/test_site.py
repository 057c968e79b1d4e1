"""A whole site keeps its guarantees through an upgrade, rollouts, restores and overlapping faults.

README.md lists the invariants. SEED determines the faults. The timing differs between runs.
"""

import contextlib
import random
import re
import shutil
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.harness import MANAGEMENT_TOKEN, ROOT
from tests.support.pki import Pki
from tests.support.releases import FINALIZE, STATUS, switch
from tests.system.chaos import invariants, settings
from tests.system.chaos.lock_contest import SHORT_HOLD_MS, LockHolders, compile_holder
from tests.system.chaos.soak import faults
from tests.system.chaos.soak.clients import Tokens, Writer, look_up
from tests.system.chaos.soak.resources import Resources, heap_of, measure
from tests.system.chaos.soak.services import Gateway, Services, start_probe_target
from tests.system.chaos.soak.topology import Site, attempt, log, succeed

pytestmark = [pytest.mark.long, pytest.mark.release]

WRITERS_PER_DATACENTER = 2
LEVELLING_S = 3600  # a shorter run ends before the history, the Raft log and the caches are full
ACTIVITIES = (
    "DNS lookups",
    "HTTP lookups",
    "gateway requests",
    "lock acquisitions",
    "transitions to removed",
    "valid tokens accepted",
    "writes verified",
)


class Soak:
    """The running site with its clients, and the steps of the test."""

    def __init__(self, site, programs, pool, generator):
        self.site, self.programs, self.pool, self.generator = site, programs, pool, generator
        self.probe_target = start_probe_target(site)
        self.services = [Services(site, dc, programs["hello"]) for dc in site.datacenters]
        for services in self.services:
            services.start()
        self.gateway = Gateway(site, self.services[0], programs["previous"])
        self.gateway.start()
        rules = 'key_prefix "" { policy = "write" } session_prefix "" { policy = "write" }'
        self.secret = site.grant("application", rules)
        for node in site.nodes:
            succeed([node], "GET", "/v1/acl/token/self", token=self.secret)
        self.writers = [
            Writer(site, dc, number, self.secret)
            for dc in site.datacenters
            for number in range(WRITERS_PER_DATACENTER)
        ]
        self.tokens = Tokens(site, "hello")
        for _ in range(2):
            site.repeat(0.05, look_up, site)

    @contextlib.contextmanager
    def competing_for_locks(self):
        site, programs = self.site, self.programs
        holders = LockHolders(site.directory, programs["current"], programs["holder"], "locks/")
        for dc in site.datacenters:
            for client in ("command", "library"):
                for nodes in (dc.servers, [self.generator.choice(dc.agents)]):
                    env = site.environment(nodes, self.secret)
                    holders.start(dc.name, client, env["CONSUL_HTTP_ADDR"], SHORT_HOLD_MS, env)
        try:
            yield
        finally:
            holds = holders.stop()
        site.count("lock acquisitions", len(holds))
        for violation in invariants.check_locks(holds):
            site.report(violation.text)

    @contextlib.contextmanager
    def rolling_out(self, replace_tokens=True):
        rollouts = [self.pool.submit(each.roll_out, replace_tokens) for each in self.services]
        yield
        for rollout in rollouts:
            rollout.result()

    def run_round(self, step, *arguments):
        """Run a step while processes compete for locks. Then verify the whole site."""
        log(" ".join([step.__name__, *(dc.name for dc in arguments)]))
        with self.competing_for_locks():
            step(*arguments)
            self.site.wait_settled()
            for client in (self.tokens, *self.writers, *self.services, self.gateway):
                client.verify()
        self.site.impaired.clear()
        self.site.count(f"rounds ({step.__name__})")

    def roll_out(self):
        with self.rolling_out():
            pass

    def apply_faults(self):
        with self.rolling_out():
            faults.apply_overlapping(self.site, self.generator, log)

    def upgrade(self):
        """Follow docs/guides/upgrades.md: first the servers, then the agents."""
        site = self.site
        servers = [server for dc in site.datacenters for server in dc.servers]
        self.generator.shuffle(servers)
        for node in servers + [agent for dc in site.datacenters for agent in dc.agents]:
            log(f"  {node.name}")
            site.impaired.add(node)
            with self.rolling_out() if node in site.survivors else contextlib.nullcontext():
                switch(node, self.programs["current"])
                site.wait_settled()
        self.gateway.stop_updater()
        self.gateway.program = self.programs["current"]
        self.gateway.start_updater()

    def finalize(self):
        with self.rolling_out():
            for dc in self.site.datacenters:
                assert succeed(dc.servers, "GET", STATUS).json()["RollbackPossible"]
                succeed(dc.servers, "POST", FINALIZE)

    def restore(self, dc):
        """Restore a snapshot while a server is down, and undo that to get the later writes back."""
        down, path = self.generator.choice(dc.servers[1:]), self.site.directory / "saved.snap"
        writers, node = [writer for writer in self.writers if writer.dc is dc], dc.servers[0]

        def snapshot(*arguments):
            command = [self.programs["current"], "snapshot", *arguments]
            env = self.site.environment([node], MANAGEMENT_TOKEN)
            done = subprocess.run(command, env=env, capture_output=True, text=True, check=False)
            assert done.returncode == 0, done.stderr
            return done.stdout + done.stderr

        with self.tokens.paused:  # a restore reverts tokens too
            with writers[0].paused:
                saved = writers[0].stored(node)
                snapshot("save", path)
            with self.rolling_out(replace_tokens=False):
                pass
            with faults.killed(self.site, dc, down, self.generator), contextlib.ExitStack() as held:
                dc.servers.leader()
                for writer in writers:
                    held.enter_context(writer.paused)
                assert writers[0].stored(node) != saved
                undo = re.search(r"-undo=[^\s']+", snapshot("restore", path))[0]
                assert writers[0].stored(node) == saved
                snapshot("restore", undo)

    def measure(self):
        yield "updater", measure(self.gateway.updater.pid)
        for node in self.site.survivors:
            metrics = succeed([node], "GET", "/v1/agent/metrics").json()
            yield node.name, measure(node.process.pid) | heap_of(metrics)

    def close(self):
        self.site.stop()
        instances = [each.process for services in self.services for each in services.running]
        for process in (self.gateway.updater, self.gateway.haproxy, self.probe_target, *instances):
            process.kill()
            process.wait()


@pytest.fixture
def programs(binary, previous_binary, tmp_path):
    """Copies of the programs, which a build cannot replace during the run."""
    built = {"current": binary, "previous": previous_binary, "hello": ROOT / "build/examples/hello"}
    copies = {name: shutil.copy(path, tmp_path / name) for name, path in built.items()}
    return copies | {"holder": compile_holder(ROOT / "build/librollcall.a", tmp_path)}


@pytest.fixture
def soak(run_directory, network, programs, seed, tmp_path):
    pki = Pki(programs["current"], tmp_path / "pki")
    site = Site(network, run_directory, programs["previous"], pki)
    with ThreadPoolExecutor() as pool:
        site.start()
        with contextlib.closing(Soak(site, programs, pool, random.Random(seed))) as created:
            yield created


def test_site_keeps_its_guarantees(soak, seed):
    site, duration_s = soak.site, settings.duration_s()
    print(f"\nseed {seed}, {duration_s:.0f} seconds", flush=True)
    start, resources = time.monotonic(), Resources(duration_s)

    def run_until(share, step):
        """Repeat a step until this share of the run has passed."""
        while time.monotonic() - start < share * duration_s:
            soak.run_round(step)
            for name, values in soak.measure():
                resources.add(time.monotonic() - start, name, values)

    def sample_heap(server):
        """The heap is lowest directly after a checkpoint, which one sample in a round can miss."""
        response = attempt(server, "GET", "/v1/agent/metrics")
        if response and response.status == 200:
            resources.add(time.monotonic() - start, server.name, heap_of(response.json()))

    try:
        run_until(0.02, soak.roll_out)
        soak.run_round(soak.upgrade)
        for dc in site.datacenters:
            site.repeat(1, sample_heap, dc.servers[0])
        run_until(0.15, soak.apply_faults)
        soak.run_round(soak.finalize)
        for share, dc in zip((0.25, 0.35), site.datacenters, strict=True):
            run_until(share, soak.apply_faults)
            soak.run_round(soak.restore, dc)
        soak.run_round(soak.apply_faults)
        run_until(1, soak.apply_faults)
    finally:
        site.stop()
        for name, count in sorted(site.counts.items()):
            print(f"{name}: {count}")
        print(f"longest use of a revoked token without a fault: {soak.tokens.longest_s:.3f} s")
        print(resources.table())
    assert not site.problems, "\n".join(site.problems[:12])
    assert [name for name in ACTIVITIES if not site.counts[name]] == []
    assert duration_s < LEVELLING_S or list(resources.growth()) == []
