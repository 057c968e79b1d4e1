"""The degraded clusters on which every browser test also runs."""

import shutil

from tests.support.browser import element
from tests.support.harness import Server, until
from tests.system.cluster.histories import accept_copy

# one_down: two of three servers run. no_leader: one of three servers runs.
MODES = ["healthy", "one_down", "no_leader"]


class DegradedCluster:
    """Three servers, of which `dead` has failed. `survivor` is a follower, and serves the console.

    create_cluster is the function of a cluster fixture, and options are passed to it.
    """

    def __init__(self, create_cluster, config, **options):
        self.servers = create_cluster(config={**config, "dead_server_timeout": "720h"}, **options)
        self.dead = self.servers.followers()[0]
        self.dead.kill()
        leader = self.servers.leader()
        until("the failure in the catalog", lambda: leader.get("/v1/health/state/critical"))
        self.pair = [server for server in self.servers if server is not self.dead]
        self.stop()
        for server in self.pair:
            shutil.copytree(server.data_dir, server.directory / "initial")
        self.start()

    def start(self):
        for server in self.pair:
            server.start(wait=False)
        self.wait_writable()
        self.partner = self.servers.leader()
        [self.survivor] = (server for server in self.pair if server is not self.partner)

    def wait_writable(self):
        def writable():
            return all(s.get("/v1/status/cluster")["Contact"] == "ok" for s in self.pair)

        until("contact with a leader", writable)
        for server in self.pair:
            server.wait_ready()

    def stop(self):
        """Kill the servers, because a graceful stop would change the voters."""
        faults = [fault for fault in map(Server.close, self.servers) if fault]
        assert not faults, "\n".join(faults)

    def reset(self):
        """Start the stopped servers with the data that they had after the failure."""
        for server in self.pair:
            server.wipe()
            shutil.copytree(server.directory / "initial", server.data_dir)
            accept_copy(server)
        self.start()

    def lose_quorum(self):
        """Kill the partner after the survivor has received every write."""
        self.survivor.get("/v1/catalog/nodes?consistent")
        self.partner.kill()

        def noticed():
            status = self.survivor.get("/v1/status/cluster")
            leader = self.survivor.get("/v1/status/leader")
            return status["Contact"] != "ok" and not status["Quorum"] and not leader

        until("the loss of quorum", noticed)

    def regain_quorum(self):
        self.partner.start(wait=False)
        self.wait_writable()


class LeaderlessServer:
    """The survivor of a DegradedCluster, which has no leader whenever the test uses the browser.

    It works like a Server. A read is stale while there is no leader. A write restores the quorum,
    and the next command to the browser removes it again. Without a browser, writes are not allowed.
    """

    call, get, put, delete = Server.call, Server.get, Server.put, Server.delete
    create_token = Server.create_token

    def __init__(self, cluster, browser=None):
        self.cluster, self.browser = cluster, browser
        if browser:
            browser.before_next_command = self._lose_quorum

    def __getattr__(self, name):
        return getattr(self.cluster.survivor, name)

    def request(self, method, path, *args, **options):
        if not self.cluster.partner.running:
            if method != "GET":
                assert self.browser, "the tests of a file share this server, and must not change it"
                self.cluster.regain_quorum()
                self.browser.before_next_command = self._lose_quorum
            elif path.startswith("/v1/"):
                path += "&stale" if "?" in path else "?stale"
        return self.cluster.survivor.request(method, path, *args, **options)

    def _lose_quorum(self):
        self.cluster.lose_quorum()
        self.browser.wait(f"!{element('.live')} || {element('.outage')}")
