"""One run of an event, while some features are in use."""

import contextlib
import random
import time

from tests.support.harness import until
from tests.system.chaos.soak.lifecycle.truth import Cause
from tests.system.chaos.soak.topology import log


class Occurrence:
    """The event and its features choose the same host and the same instances."""

    def __init__(self, world, event, uses, seed):
        self.world, self.site, self.applications = world, world.site, world.applications
        self.event, self.uses, self.random = event, uses, random.Random(seed)
        self.cause = Cause(event.name, event.kind)
        self.position = self.random.randrange(2)  # in the instances of a service without agents
        self.chosen_host, self.next_steps = None, []

    def run(self):
        self.cause.started = time.monotonic()
        log(f"{self.event.name} starts" + "".join(f", {f.name} of {s}" for f, s in self.uses))
        if any(service in ("web", "cart") for _, service in self.uses):
            self.host(self.site.primary)
        with contextlib.ExitStack() as features:
            for feature, service in self.uses:
                next_step = features.enter_context(feature.function(self, service))
                self.next_steps += filter(None, [next_step])
            self.event.function(self)
            if "servers" in self.event.parts:  # before later writes hide a loss
                self.world.verify_data()
            self.meanwhile()
        log(f"{self.event.name} ends after {time.monotonic() - self.cause.started:.0f} s")

    def meanwhile(self):
        """Let the features take their next step, such as the switch of a release.

        An event can call this while all hosts run, and while it holds no reference to an instance.
        """
        while self.next_steps:
            self.next_steps.pop(0)()

    def choose(self, options, describe=lambda option: option.name):
        option = self.random.choice(options)
        log(f"  {self.event.name}: {describe(option)}")
        return option

    def host(self, dc=None):
        if not self.chosen_host or dc not in (None, self.chosen_host.dc):
            hosts = [host for host in self.applications.hosts if dc in (None, host.dc)]
            self.chosen_host = self.choose(hosts, lambda host: host.node.name)
        return self.chosen_host

    def server(self):
        """Return the Machine of a server. Leaders and the primary datacenter are preferred."""
        dc = self.random.choice([self.site.primary, *self.site.datacenters])
        self.site.wait_safe_to_restart(dc.servers[0])
        return self.site.machines[self.choose([dc.servers.leader(), *dc.servers])]

    def instances(self, service):
        """Return those of the primary datacenter."""
        of_service = (each for each in self.world.instances if each.service == service)
        return [each for each in of_service if each.host.dc is self.site.primary]

    def instance(self, service):
        if service in ("web", "cart"):
            host = self.host(self.site.primary if service == "cart" else None)
            return next(each for each in host.instances if each.service == service)
        return self.instances(service)[self.position]

    def version(self):
        return self.random.choice(self.applications.versions)

    def _wait_for_lookups(self):
        truth = self.world.truth
        until("the lookups to follow", lambda: truth.has_spread(self.cause), interval_s=0.1)

    @contextlib.contextmanager
    def changing(self, delay_s, listed=(), unlisted=()):
        """The block starts or stops instances. Wait until lookups follow, which takes delay_s."""
        truth, before = self.world.truth, [each.endpoint for each in (*listed, *unlisted)]
        self.world.index(listed)
        truth.record(before, None, self.cause)
        yield
        after = [each.endpoint for each in listed]  # the block can change an address
        self.world.index(listed)
        truth.record(set(before) - set(after), False, self.cause, delay_s)
        truth.record(after, True, self.cause, delay_s)
        self._wait_for_lookups()

    @contextlib.contextmanager
    def omitting(self, delay_s, start=(), end=()):
        """The block starts or ends omissions. Wait until lookups follow, which takes delay_s."""
        for omission in (*start, *end):
            self.world.truth.omit(omission, None, self.cause)
        yield
        for omission in (*start, *end):
            self.world.truth.omit(omission, omission in start, self.cause, delay_s)
        self._wait_for_lookups()

    def excusing(self, delay_s, applies):
        return self.world.truth.excuse(self.cause, applies, delay_s)

    def excuse(self, delay_s, applies):
        """Allow the selected mismatches from now on, for delay_s."""
        with self.excusing(delay_s, applies):
            pass

    def alarm(self, dc, condition, subject, alert):
        return self.world.alarms.expecting(dc, condition, subject, alert)

    def observe_for(self, seconds):
        """Only the passing of time shows that lookups stay right."""
        assert not self.site.stopping.wait(seconds), "the test has ended"
