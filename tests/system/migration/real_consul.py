"""Real Consul servers and client agents. conftest.py offers them as the fixture "real_consul".

Each agent has a network namespace of its own in the test's Network, and uses Consul's default
ports. The configuration has the names of Consul 1.7, which later versions still accept.
"""

import json
import shlex
import subprocess

from tests.support.harness import TIMEOUT_S, Cluster, Server, until
from tests.system.migration.consul_snapshots import secrets_by_description

CONSUL_TOKEN = secrets_by_description()["Initial Management Token"]
RECOVERY_TOKEN = "0c0ffee0-2222-3333-4444-555555555555"
REPLICATION_RULES = """
acl = "write"
operator = "write"
service_prefix "" { policy = "read", intentions = "read" }
"""


def merged(base, extra):
    """Return the settings of both configurations. Those in extra take precedence."""
    if not (isinstance(base, dict) and isinstance(extra, dict)):
        return extra
    return base | {key: merged(base.get(key), value) for key, value in extra.items()}


class ConsulAgent(Server):
    """A Consul server or client agent, with the methods of a Rollcall server."""

    def __init__(self, datacenter, name, config):
        network = datacenter.network
        host = network.add_namespace()
        options = {"host": host, "prefix": network.inside(host), "env": {"CHECKPOINT_DISABLE": "1"}}
        super().__init__(datacenter.program, datacenter.directory, name, **options)
        self.token = datacenter.token
        if not config["server"]:  # with more threads, a race can crash Consul 1.7.3 at its start
            self.env["GOMAXPROCS"] = "1"
        self.config_dir = self.directory / "consul.d"
        self.config_dir.mkdir()
        self.args = [f"-config-dir={self.config_dir}"]
        own = {
            "node_name": name,
            "data_dir": str(self.data_dir),
            "bind_addr": host,
            "client_addr": f"127.0.0.1 {host}",
            "ports": {"http": 8500, "dns": 8600, "server": 8300},
        }
        self.url = f"http://{host}:8500"
        if pki := datacenter.pki:
            role = "-server" if config["server"] else "-client"
            pair = pki.issue(role, f"-dc={datacenter.name}", f"-additional-ipaddress={host}")
            verify = ["verify_incoming", "verify_outgoing", "verify_server_hostname"]
            own |= pki.stanza(pair, **dict.fromkeys(verify, True))
            own["addresses"] = {"http": "127.0.0.1"}
            own["ports"]["https"] = 8501
            self.tls, self.url = pki.context(pki.client), f"https://{host}:8501"
        self.config = merged(own, config)

    def wait_ready(self):
        """Also wait for the first synchronization of the agent, which adds the node's metadata."""
        super().wait_ready()
        path = f"/v1/catalog/node/{self.name}"
        until(f"{self.name} to synchronize", lambda: self.get(path)["Node"]["TaggedAddresses"])
        if self.token:  # Consul 1.7 starts in a legacy mode, which lacks this endpoint
            until("the ACLs", lambda: self.request("GET", "/v1/acl/token/self").status == 200)

    def reload_command(self, file_name, settings):
        """Return a shell command that writes a further configuration file, and reloads."""
        reload = [*self.prefix, self.binary, "reload", "-http-addr=http://127.0.0.1:8500"]
        return (
            f"echo {shlex.quote(json.dumps(settings))} >{self.config_dir / file_name} && "
            f"env -i {shlex.join([*reload, f'-token={RECOVERY_TOKEN}'])} >/dev/null"
        )


class ConsulDatacenter(Cluster):
    """A list of Consul's servers. request(), get(), put() and delete() use the first one.

    acl=True enables ACLs with default deny. Requests and agents then use CONSUL_TOKEN.
    pki is a Pki. It enables mutual TLS, and HTTP then listens only on each agent's loopback.
    primary is the ConsulDatacenter that this one joins as a secondary, with token replication.
    config is merged into the configuration of the servers and of the client agents.
    """

    def __init__(
        self,
        program,
        network,
        directory,
        name="dc1",
        acl=False,
        pki=None,
        primary=None,
        config=None,
    ):
        self.program, self.network, self.directory = program, network, directory
        self.name, self.pki, self.primary = name, pki, primary
        self.token = CONSUL_TOKEN if acl else None
        self.replication_token = None
        self.agents = []  # the servers and the client agents
        self.config = {"datacenter": name, "disable_update_check": True, "retry_interval": "1s"}
        if acl:
            tokens = {"agent": CONSUL_TOKEN, "agent_master": RECOVERY_TOKEN}
            self.config["acl"] = {"enabled": True, "default_policy": "deny", "tokens": tokens}
            self.config["primary_datacenter"] = primary.name if primary else name
        self.config = merged(self.config, config or {})

    def add_agent(self, name, config):
        self.agents.append(ConsulAgent(self, name, config))
        return self.agents[-1]

    def start(self, size=1):
        own = {"server": True, "bootstrap_expect": size}
        own["performance"] = {"raft_multiplier": 1 if size == 1 else 3}
        if self.primary:
            own |= {"retry_join_wan": [s.host for s in self.primary], "retry_interval_wan": "1s"}
        if self.token and self.primary:
            self.replication_token = self.primary[0].create_token(REPLICATION_RULES)
            tokens = {"replication": self.replication_token}
            own["acl"] = {"enable_token_replication": True, "tokens": tokens}
        elif self.token:
            own["acl"] = {"tokens": {"master": CONSUL_TOKEN}}
        prefix = "server" if self.name == "dc1" else f"{self.name}-server"
        config = merged(own, self.config)
        self.extend(self.add_agent(f"{prefix}-{n + 1}", config) for n in range(size))
        for server in self:
            server.config["retry_join"] = [other.host for other in self if other is not server]
            server.start(wait=False)
        for server in self:
            server.wait_ready()

    def client_agent(self, name, config=None):
        """Start a client agent. Its stop() makes it leave the cluster."""
        own = {"server": False, "retry_join": [server.host for server in self]}
        agent = self.add_agent(name, merged(self.config | own, config or {}))
        agent.start()
        return agent

    def __getattr__(self, name):
        if name in ("request", "call", "get", "put", "delete", "query", "create_token"):
            return getattr(self[0], name)
        raise AttributeError(name)

    @property
    def url(self):
        """The addresses of all servers, as `rollcall follow` accepts them."""
        return ",".join(server.url for server in self)

    @property
    def tls_flags(self):
        """The flags that `rollcall follow` needs for this datacenter."""
        if not self.pki:
            return []
        files = {"ca-file": self.pki.ca, "client-cert": self.pki.client[0]}
        files["client-key"] = self.pki.client[1]
        return [f"-consul-{flag}={path}" for flag, path in files.items()]

    def fence_command(self, enabled):
        """Return a shell command that turns the write fence on or off on every server."""
        limits = {"mode": "enforcing" if enabled else "disabled", "write_rate": 0}
        settings = {"limits": {"request_limits": limits}}
        return " && ".join(server.reload_command("zz-fence.json", settings) for server in self)

    def set_fence(self, enabled):
        """Change the write fence. Consul can need two more seconds to apply it."""
        subprocess.run(self.fence_command(enabled), shell=True, check=True, timeout=TIMEOUT_S)

    def stop(self):
        """Kill all agents."""
        for agent in self.agents:
            if agent.process:
                agent.kill()
