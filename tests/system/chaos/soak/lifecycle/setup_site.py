"""The site of docs/tutorials/production-cluster.md, with the procedures of docs/guides/setup.md.

`rollcall setup` creates the servers of dc1, and all client agents. It does not create servers of a
secondary datacenter, so those of dc2 get edited copies of the generated files.
"""

import json
import shutil
import threading
from pathlib import Path

from tests.support.harness import MANAGEMENT_TOKEN, Cluster
from tests.system.chaos.soak.lifecycle.credentials import CA_FILES, Identity, replace_file
from tests.system.chaos.soak.lifecycle.production import LifecycleSite, empty
from tests.system.chaos.soak.lifecycle.setup_machine import CA_FOLDER, TLS_FOLDER, SetupMachine
from tests.system.chaos.soak.topology import AGENTS, PORTS, Datacenter, succeed

RENEWAL_S = 15  # in place of the daily run of rollcall-renew.timer
GENERATED = ("rollcall.json", "secret.json")


class SetupSite(LifecycleSite):
    variant = "setup"

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.timers_paused = threading.RLock()
        self.app_commands = {}  # Identity -> the arguments of `setup app` or `setup gateway`

    def start(self):
        self._create_primary()
        self.secrets["reader"] = self.create_dns_token()["SecretID"]
        self._create_secondary()
        for dc in self.datacenters:
            dc.agents += [self._create_agent(dc, n + 1) for n in range(AGENTS[dc.name])]
        self.wait_settled()
        self.repeat(RENEWAL_S, self._run_renewal_timers)

    # Installation

    def _create_machine(self, dc, name, unit, settings):
        """The node's own file has only the settings, and the ports that the test must know."""
        node = self.network.server(name=name, **self.options)
        node.config, node.token = {"ports": dict(PORTS), **settings}, MANAGEMENT_TOKEN
        self.machines[node] = SetupMachine(self, dc, node, unit)
        return self.machines[node]

    def _create_datacenter(self, name):
        dc = Datacenter(name, Cluster(), [])
        self.datacenters.append(dc)
        machines = [self._create_machine(dc, f"{name}-server-{n}", "rollcall", {}) for n in "123"]
        dc.servers += [machine.node for machine in machines]
        return machines

    def _add_server_identity(self, machine):
        flags = ("-server", f"-dc={machine.dc.name}", f"-additional-ipaddress={machine.address}")
        flags += ("-additional-dnsname=consul.service.consul",)
        identity = Identity(machine.path(TLS_FOLDER), "server", flags)
        self.authority.identities[machine.node.name] = identity
        return identity

    def _create_primary(self):
        machines = self._create_datacenter("dc1")
        first = machines[0]
        first.rollcall("setup", "init", f"-servers={','.join(each.address for each in machines)}")
        secrets = first.path("cluster.secret").read_text()
        for machine in machines:
            self._set_up_server(machine, secrets)
            self._add_server_identity(machine)
            machine.node.start(wait=False)
        first.rollcall("setup", "finish")

        self.authority.replace_ca(first.path(CA_FOLDER))
        self.operator = self.authority.add("operator", "operator", flags=None)
        replace_file(self.operator.token, first.path("operator.token").read_text().strip())
        servers, generated = self.primary.servers, first.read("secret.json")
        for node in servers:
            node.tls = self.operator.context()
        flags = ("-policy-name=global-management", f"-secret={MANAGEMENT_TOKEN}")
        self.operate(servers, "acl", "token", "create", "-description=test", *flags)
        self.keys = {name: generated[name] for name in ("encrypt", "encrypt_servers")}
        secret = generated["acl"]["tokens"]["dns"]
        self.dns_token = succeed(servers, "GET", "/v1/acl/token/self", token=secret).json()

    @staticmethod
    def _set_up_server(machine, secrets):
        machine.rollcall("setup", "server", "-from=-", f"-node={machine.node.name}", stdin=secrets)

    def _create_secondary(self):
        """Follows docs/concepts/datacenters.md."""
        model, machines = self.machines[self.primary.servers[0]], self._create_datacenter("dc2")
        replication = self.grant("replication", 'acl = "write"')
        for machine in machines:
            for folder in ("/etc/rollcall", "/etc/rollcall.d"):
                shutil.copytree(model.path(folder), machine.path(folder))
            machine.path("/var/backups/rollcall").mkdir(parents=True, exist_ok=True)
            self.authority.renew(self._add_server_identity(machine))
            settings = {
                "datacenter": "dc2",
                "primary_datacenter": "dc1",
                "node_name": machine.node.name,
                "bind_addr": machine.address,
                "client_addr": f"127.0.0.1 {machine.address}",
                "retry_join": [each.address for each in machines],
                "retry_join_wan": [server.host for server in self.primary.servers],
            }
            machine.edit("rollcall.json", settings)
            tokens = {"initial_management": None, "replication": replication}
            machine.edit("secret.json", {"acl": {"tokens": tokens}})
            machine.node.tls = self.operator.context()
            machine.node.start(wait=False)
        for machine in machines:
            succeed([machine.node], "GET", "/v1/acl/token/self")

    def _create_agent(self, dc, number):
        settings = {"client_addr": "0.0.0.0", "ports": {**PORTS, "https": -1}}
        machine = self._create_machine(dc, f"{dc.name}-agent-{number}", "rollcall-agent", settings)
        node = machine.node
        self.set_up_agent(node)
        self.authority.identities[node.name] = Identity(machine.path(TLS_FOLDER), "agent")
        token = self.primary.create_token(ServiceIdentities=[{"ServiceName": "api"}])
        service = {"name": "api", "port": 8080}
        tokens = {"config_file_service_registration": token["SecretID"]}
        machine.edit("api.json", {"service": service, "acl": {"tokens": tokens}})
        node.start()
        return node

    def _setup_on_server(self, dc, *arguments):
        """Run a `setup` command on a running server. Return that server's Machine."""
        machine = self.machines[dc.servers.leader()]
        machine.rollcall("setup", *arguments, f"-token-file={self.operator.token}")
        return machine

    def invite(self, dc, *flags):
        """Return the content of a file from `setup invite`."""
        path = self._setup_on_server(dc, "invite", "-out=new.secret", *flags).path("new.secret")
        secrets = path.read_text()
        path.unlink()
        return secrets

    def set_up_agent(self, node, *flags):
        machine = self.machines[node]
        secrets = self.invite(machine.dc, f"-node={node.name}")
        machine.rollcall("setup", "agent", "-from=-", *flags, stdin=secrets)

    def install(self, node, program):
        """Select the program of the next start."""
        node.binary = str(program)

    def reinstall_server(self, node):
        """Follows "Add or rebuild a server" in dc1, and "Replace a server" in dc2."""
        machine = self.machines[node]
        empty(node.data_dir)
        if machine.dc is not self.primary:
            machine.edit("rollcall.json", {"bootstrap_expect": None})
            return
        secrets = self.invite(machine.dc, "-server")
        added = {p: p.read_text() for p in machine.config_dir.iterdir() if p.name not in GENERATED}
        with self.timers_paused:
            machine.remove_configuration()
            self._set_up_server(machine, secrets)
        for path, text in added.items():
            replace_file(path, text)

    # Credentials of clients

    def add_client(self, name, **token_fields):
        """Create the CA file and the token file of a command. Return its Identity.

        A service identity stands for `setup app`, or for `setup gateway` if name is "gateway".
        """
        identity = self.authority.add(name, name, flags=None)
        if list(token_fields) != ["ServiceIdentities"]:
            return self._add_token_file(identity, token_fields)
        [service] = (each["ServiceName"] for each in token_fields["ServiceIdentities"])
        if name == "gateway":
            self.app_commands[identity] = ("gateway", f"-name={service}")
        else:
            self.app_commands[identity] = ("app", f"-service={service}", "-calls-all")
        self._run_app_command(identity)
        return identity

    def _run_app_command(self, identity):
        """Copy the token into a file, so that the client can get another without a restart."""
        path = identity.token.with_suffix(".env")
        self._setup_on_server(self.primary, *self.app_commands[identity], f"-out={path}")
        lines = (line for line in path.read_text().splitlines() if not line.startswith("#"))
        variables = dict(line.split("=", 1) for line in lines)
        addresses = identity.environment(self.primary.servers)["CONSUL_HTTP_ADDR"]
        assert set(variables["ROLLCALL_HTTP_ADDR"].split(",")) == set(addresses.split(","))
        identity.ca = Path(variables["CONSUL_CACERT"])
        replace_file(identity.token, variables["CONSUL_HTTP_TOKEN"])

    def _install_token(self, identity, secret):
        if identity in self.app_commands:
            self._run_app_command(identity)
            assert identity.token.read_text() == secret, "the command has not written the clone"
        else:
            super()._install_token(identity, secret)

    # Credentials of nodes

    def configure_key(self, node, setting, value):
        self.machines[node].edit("secret.json", {setting: value})

    def set_dns_token(self, node):
        """A token from `acl set-agent-token` takes precedence while the file is unchanged."""
        secret, persisted = self.dns_token["SecretID"], node.data_dir / "acl-tokens.json"
        succeed([node], "GET", "/v1/acl/token/self", token=secret)
        self.machines[node].edit("secret.json", {"acl": {"tokens": {"dns": secret}}})
        succeed([node], "PUT", "/v1/agent/reload")
        if persisted.exists() and json.loads(persisted.read_text()).get("dns"):
            succeed([node], "PUT", "/v1/agent/token/dns", {"Token": secret})

    def replace_dns_token(self):
        """Client agents use their own tokens for DNS."""
        old, self.dns_token = self.dns_token, self.clone_token(self.dns_token)
        for node in self.servers:
            self.set_dns_token(node)
        self.primary.delete_token(old)
        self.check_certificates()

    def _run_renewal_timers(self):
        """The command refuses a certificate while an event has replaced only its key."""
        for machine in map(self.machines.get, self.servers):
            with self.timers_paused:
                output = machine.rollcall("tls", "cert", "renew", allowed_error="is not its key")
            self.count("certificates renewed by the timer", "Renewed" in output)

    def rotate_ca(self):
        """Follows "Rotate the CA" in docs/guides/tls.md, and yields after each step."""
        authority, machines = self.authority, [self.machines[node] for node in self.servers]
        old, folder = authority.ca_text, machines[0].path("new-ca")
        folder.mkdir(0o700)
        (folder / "old-ca.pem").write_text(old)
        create = ("tls", "ca", "create", "-days=3653", "-name-constraint")
        machines[0].run("env", "-C", "new-ca", machines[0].node.binary, *create)
        for machine in machines[1:]:
            shutil.copytree(folder, machine.path("new-ca"))
        authority.replace_ca(folder)
        authority.trust(old + authority.ca_text)
        yield
        authority.trust(old + authority.ca_text)  # a server that was rebuilt since has missed it
        for machine in machines:
            with self.timers_paused:
                machine.run("install", "-m600", *(f"new-ca/{name}" for name in CA_FILES), CA_FOLDER)
                machine.rollcall("tls", "cert", "renew", "-old-ca=new-ca/old-ca.pem")
        for owner, identity in authority.identities.items():
            if all(node.name != owner for node in self.servers):
                authority.renew(identity)
        yield
        for machine in machines:
            certificate = f"{TLS_FOLDER}/server.pem"
            machine.run("openssl", "verify", "-CAfile", f"new-ca/{CA_FILES[0]}", certificate)
            shutil.rmtree(machine.path("new-ca"))
        authority.trust(authority.ca_text)
        yield

    def check_certificates(self):
        """`setup finish` checks HTTPS and DNS at every server of a datacenter."""
        for dc in self.datacenters:
            self._setup_on_server(dc, "finish")
