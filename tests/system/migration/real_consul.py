"""Real Consul servers and client agents. conftest.py offers them as the fixture "real_consul".

Each agent has a network namespace of its own in the test's Network, and uses Consul's default
ports. The configuration has the names of Consul 1.7, which later versions still accept.
"""

import base64
import json
import shlex
import subprocess
import time

from tests.support.harness import TIMEOUT_S, Cluster, Server, until
from tests.system.migration.consul_snapshots import CONSUL_TOKEN, answers_of

RECOVERY_TOKEN = "0c0ffee0-2222-3333-4444-555555555555"
SAMPLE = {path: answer["body"] for path, answer in answers_of("acl").items()}
# Consul's leader can overwrite the first synchronization when it registers the new member. The
# agent repairs that in its next full synchronization, after one to two minutes.
FULL_SYNC_S = 150
BUILTIN = "00000000-"
LINKS = ("Policies", "Roles")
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


def copy_of(item, *fields):
    """Return these fields of a recorded object, and its links by name."""
    links = {f: [{"Name": link["Name"]} for link in item[f]] for f in LINKS if f in item}
    return {field: item[field] for field in fields if field in item} | links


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
        until(
            f"{self.name} to synchronize",
            lambda: self.get(path)["Node"]["TaggedAddresses"],
            FULL_SYNC_S,
        )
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
        if self.primary:
            until("the join", lambda: self.name in self.primary.get("/v1/catalog/datacenters"))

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

    def stop_agent(self, name):
        """Make a client agent leave, and return its data directory."""
        [agent] = [agent for agent in self.agents if agent.name == name and agent.running]
        agent.stop()
        until(f"the removal of {name}", lambda: not self.get(f"/v1/catalog/node/{name}"))
        return agent.data_dir

    def start_agent(self, name):
        """Start a client agent that stop_agent() has stopped, and pass its checks."""
        [agent] = [agent for agent in self.agents if agent.name == name]
        agent.start()
        for check_id in agent.get("/v1/agent/checks"):
            agent.put(f"/v1/agent/check/pass/{check_id}")

    def limit_connections(self, count):
        """Set limits.http_max_conns_per_client."""
        settings = {"limits": {"http_max_conns_per_client": count}}
        for server in self:
            command = server.reload_command("zz-connections.json", settings)
            subprocess.run(command, shell=True, check=True, timeout=TIMEOUT_S)

    def limits_command(self, rates):
        limits = {"mode": "enforcing" if rates else "disabled", **rates}
        settings = {"limits": {"request_limits": limits}}
        return " && ".join(server.reload_command("zz-limits.json", settings) for server in self)

    def fence_command(self, enabled):
        """Return a shell command that turns the write fence on or off on every server."""
        return self.limits_command({"write_rate": 0} if enabled else {})

    def set_fence(self, enabled):
        self.set_limits(**{"write_rate": 0} if enabled else {})

    def set_limits(self, **rates):
        """Enforce read_rate and write_rate. Consul can need two more seconds to apply them."""
        subprocess.run(self.limits_command(rates), shell=True, check=True, timeout=TIMEOUT_S)
        if rates.get("read_rate"):
            # Consul discards a new limiter that gets several requests in its first second. A client
            # that is too slow to use up the burst in two seconds would then never be rejected.
            self.get("/v1/query")
            time.sleep(1.5)  # Consul stores the limiter within a second

    def stop(self):
        """Kill all agents."""
        for agent in self.agents:
            if agent.process:
                agent.kill()

    # ---- the data of the sample "acl", which the stand-in starts with ----

    def add_sample_acls(self):
        for policy in SAMPLE["/v1/acl/policies"]:
            if not policy["ID"].startswith(BUILTIN):
                complete = SAMPLE[f"/v1/acl/policy/{policy['ID']}"]
                self.put("/v1/acl/policy", copy_of(complete, "Name", "Rules", "Datacenters"))
        for role in SAMPLE["/v1/acl/roles"]:
            self.put("/v1/acl/role", copy_of(role, "Name", "ServiceIdentities"))
        for token in SAMPLE["/v1/acl/tokens"]:
            body = copy_of(token, "AccessorID", "SecretID", "Description")
            if token["AccessorID"].startswith(BUILTIN):
                self.put(f"/v1/acl/token/{token['AccessorID']}", body)
            elif token["Description"] in ("app", "gateway", "other-site"):
                self.put("/v1/acl/token", body)

    def add_sample_data(self):
        for entry in SAMPLE["/v1/kv/?recurse"]:
            self.put(f"/v1/kv/{entry['Key']}", base64.b64decode(entry["Value"]))
        for query in SAMPLE["/v1/query"]:
            body = copy_of(query, "Name", "Token") | {"Service": {"Service": query["Name"]}}
            self.call("POST", "/v1/query", body)

    def add_sample_host(self):
        """Start the client agent host-a, with the healthy instances of the sample "acl"."""
        agent = self.client_agent("host-a")
        orders = {"Tags": ["v2"], "Meta": {"zone": "north"}, "Address": "192.0.2.11", "Port": 8080}
        orders["Weights"] = {"Passing": 5, "Warning": 1}
        for name, fields in [("orders", orders), ("batch", {"ID": "batch-1", "Port": 8081})]:
            check = {"CheckID": f"{name}-ttl", "TTL": "1h", "Status": "passing"}
            agent.put("/v1/agent/service/register", {"Name": name, **fields, "Check": check})
        until("the instances", lambda: self.get("/v1/health/service/batch?passing"))
