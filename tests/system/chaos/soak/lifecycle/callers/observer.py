"""Compares the instances that the real callers use with those that serve."""

import functools
import time

from tests.support.harness import until
from tests.system.chaos.soak.lifecycle.truth import View

PAUSE_S = 0.5
ALL_SERVERS = "dc1-servers"


class CallerObserver:
    """Runs one caller, which uses all servers of the primary datacenter, or one client agent."""

    def __init__(self, observers, protocol, create, services, agent=None):
        self.observers, self.site, self.services = observers, observers.site, services
        self.agent, self.nodes = agent, [agent] if agent else self.site.primary.servers
        self.view = View(protocol, agent.name if agent else ALL_SERVERS)
        self.create = functools.partial(create, self.site, self.nodes, services)
        self.caller, self.addresses = None, None
        self.site.repeat(PAUSE_S, self._look_up)

    def _is_observed(self, started):
        return not self.agent or started >= self.observers.observed_since[self.agent]

    def _start(self):
        """A real caller would follow its agent to a new address, because it uses the loopback."""
        self.close()
        self.addresses, self.caller = [node.host for node in self.nodes], self.create()
        for service in self.services:
            until("the first result", lambda s=service: isinstance(self.caller.look_up(s), set))

    def _look_up(self):
        for service in self.services:
            started = time.monotonic()
            if not self._is_observed(started):
                return
            if self.addresses != [node.host for node in self.nodes]:
                self._start()
                return
            found = self.caller.look_up(service)
            if self._is_observed(started):
                self.site.count(f"{self.view.protocol} lookups")
                self.observers.truth.observe(self.view, "dc1", service, started, found)

    def close(self):
        if self.caller:
            self.caller.close()
