"""The interface of both sites, and the site that is configured from docs/guides/own-ca.md."""

import base64
import json
import os
import re
import shutil
import subprocess

from tests.support import network
from tests.support.clock_shim import Clocks
from tests.support.harness import MANAGEMENT_TOKEN, ROOT, TIMEOUT_S, Cluster
from tests.support.mounts import tmpfs
from tests.system.chaos.partial_workload import wait_for
from tests.system.chaos.soak.lifecycle.credentials import Authority, replace_file
from tests.system.chaos.soak.topology import AGENTS, PORTS, Datacenter, Site, succeed

GUIDE = ROOT / "docs/guides/own-ca.md"
TLS_FOLDER = "/etc/rollcall/tls"
DISK_MIB = 2048


def documented(page, language):
    """Return the code blocks of a page that are in this language."""
    return re.findall(rf"^```{language}\n(.*?)^```$", page.read_text(), re.MULTILINE | re.DOTALL)


def new_key():
    return base64.b64encode(os.urandom(32)).decode()


def empty(folder):
    for path in folder.iterdir():
        shutil.rmtree(path) if path.is_dir() else path.unlink()


class Machine:
    """A host with its own network namespace, clock and disk, which runs a server or an agent."""

    def __init__(self, site, dc, node):
        self.dc, self.node, self.prefix = dc, node, site.network.inside(node)
        self.port = f"veth{node.host.removeprefix(network.SUBNET)}"  # on the bridge
        self.clocks = Clocks(node.directory)
        node.env = self.clocks.env
        site.mounts.enter_context(tmpfs(node.data_dir, DISK_MIB))
        self.ip(f"route add default via {network.CLIENT}")
        self.instances = []
        self.config_dir = self._create_config_dir(site)

    def _create_config_dir(self, _site):
        folder = self.node.directory / "config.d"
        folder.mkdir()
        self.node.args.append(f"-config-dir={folder}")
        return folder

    @property
    def address(self):
        return self.node.host

    def ip(self, *commands):
        network.ip(commands, self.prefix)


class LifecycleSite(Site):
    """Two datacenters. A subclass follows one installation guide, and its later procedures.

    Besides start(), it has install(), add_client(), set_dns_token(), replace_dns_token(),
    configure_key(), reinstall_server(), rotate_ca() and check_certificates().
    """

    variant = None

    def __init__(self, network, directory, mounts, programs, upgrades=False):
        self.upgrades = upgrades  # the site starts on the previous release
        self.first_program = programs["previous" if upgrades else "current"]
        super().__init__(network, directory, self.first_program, pki=None)
        self.options["acl"] = False  # the guides enable ACLs, and bootstrap them
        self.mounts, self.programs = mounts, programs
        self.authority = Authority(programs["current"], directory / "credentials")
        self.machines = {}  # node -> Machine
        self.keys = {}  # the current values of the settings encrypt and encrypt_servers
        self.operator = self.dns_token = None

    @property
    def servers(self):
        return [server for dc in self.datacenters for server in dc.servers]

    def create_dns_token(self):
        return self.primary.create_token(TemplatedPolicies=[{"TemplateName": "builtin/dns"}])

    def _add_token_file(self, identity, token_fields):
        replace_file(identity.token, self.primary.create_token(**token_fields)["SecretID"])
        return identity

    def replace_client_token(self, identity):
        """Follows "Replace a token" in docs/guides/access-control.md."""
        servers, secret = self.primary.servers, identity.token.read_text()
        old = succeed(servers, "GET", "/v1/acl/token/self", token=secret).json()
        self._install_token(identity, self.clone_token(old)["SecretID"])
        self.primary.delete_token(old)

    def _install_token(self, identity, secret):
        replace_file(identity.token, secret)

    def clone_token(self, token):
        path = f"/v1/acl/token/{token['AccessorID']}/clone"
        return succeed(self.primary.servers, "PUT", path, {}).json()

    def rotate_key(self, choose=None):
        """Follows "Rotate the encryption key" in docs/guides/tls.md, up to the files' update.

        choose selects the server on which a command runs.
        """
        new = new_key()
        for dc in self.datacenters:
            self.wait_safe_to_restart(dc.servers[0])
            for flag in (f"-install={new}", f"-use={new}", f"-remove={self.keys['encrypt']}"):
                self.operate([choose(dc.servers)] if choose else dc.servers, "keyring", flag)
        self.keys["encrypt"] = new

    def command(self, nodes, *arguments):
        """Run the current program as the operator, and return its CompletedProcess."""
        return subprocess.run(
            [self.programs["current"], *arguments],
            env=self.operator.environment(nodes),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_S,
            check=False,
        )

    def operate(self, nodes, *arguments):
        """Run a command that must succeed."""
        done = self.command(nodes, *arguments)
        assert done.returncode == 0, f"rollcall {arguments[0]}: {done.stdout}{done.stderr}"

    def wait_safe_to_restart(self, node):
        """Run the guide's command for a server. A client agent can restart at any time."""

        def is_settled():
            done = self.command([node], "ready", "-settled")
            if done.returncode != 0:
                raise OSError(done.stdout + done.stderr)  # a timeout reports the last reason
            return True

        if node in self.servers:
            wait_for(f"{node.name} to be settled", is_settled, interval_s=0.5)


class OwnCaSite(LifecycleSite):
    """The site of docs/guides/own-ca.md, with mTLS. README.md lists the differences."""

    variant = "upgraded"

    def start(self):
        self.operator = self.authority.add("operator", "operator", ("-cli",))
        self.operator.token.write_text(MANAGEMENT_TOKEN)
        self.keys = {"encrypt": new_key(), "encrypt_servers": new_key()}
        primary = self._create_servers("dc1")
        succeed(
            primary.servers, "PUT", "/v1/acl/bootstrap", {"BootstrapSecret": MANAGEMENT_TOKEN}, None
        )
        self.dns_token = self.create_dns_token()
        self.secrets["reader"] = self.create_dns_token()["SecretID"]
        replication = self.grant("replication", 'acl = "write"')
        wan = {"retry_join_wan": [server.host for server in primary.servers]}
        self._create_servers("dc2", replication, primary_datacenter="dc1", **wan)
        for dc in self.datacenters:
            dc.agents += [self._create_agent(dc, n + 1) for n in range(AGENTS[dc.name])]
        for server in self.servers:
            self.set_dns_token(server)
        self.wait_settled()

    def _create_node(self, dc, name, config):
        base = {"datacenter": dc.name, "ports": PORTS, "bootstrap_expect": None}
        node = self.network.server(base | config, name=name, **self.options)
        node.token = MANAGEMENT_TOKEN
        self.machines[node] = Machine(self, dc, node)
        return node

    def _create_servers(self, name, replication=None, **settings):
        dc = Datacenter(name, Cluster(), [])
        self.datacenters.append(dc)
        dc.servers += [self._create_node(dc, f"{name}-server-{n}", settings) for n in (1, 2, 3)]
        for node in dc.servers:
            flags = ("-server", f"-dc={name}", f"-additional-ipaddress={node.host}")
            identity = self.authority.add(node.name, "server", flags)
            text = documented(GUIDE, "json")[0].replace(TLS_FOLDER, str(identity.folder))
            (node.directory / "backups").mkdir()
            config = json.loads(text.replace("/var/backups/rollcall", f"{node.directory}/backups"))
            del config["data_dir"]
            config["ports"] |= PORTS
            config["retry_join"] = [server.host for server in dc.servers]
            config["acl"]["enable_token_persistence"] = True  # not the previous release's default
            if replication:
                config["acl"]["tokens"] = {"replication": replication}
            node.config |= config | self.keys
            node.tls = self.operator.context()
            node.start(wait=False)
        return dc

    def _create_agent(self, dc, number):
        name = f"{dc.name}-agent-{number}"
        identities = {
            "agent": {"NodeIdentities": [{"NodeName": name, "Datacenter": dc.name}]},
            "config_file_service_registration": {"ServiceIdentities": [{"ServiceName": "api"}]},
        }
        tokens = {
            kind: self.primary.create_token(**fields)["SecretID"]
            for kind, fields in identities.items()
        }
        config = {
            "server": None,
            "bind_addr": None,
            "client_addr": "0.0.0.0",
            "ports": {**PORTS, "https": -1},
            "encrypt": self.keys["encrypt"],
            "acl": {"tokens": {"dns": self.dns_token["SecretID"], **tokens}},
        }
        node = self._create_node(dc, name, config)
        self.authority.add(name, "agent")
        self.install(node, self.first_program)
        node.start()
        return node

    def install(self, node, program):
        """Select the program of the next start, and write an agent's configuration."""
        node.binary = str(program)
        machine = self.machines[node]
        if node in machine.dc.servers:
            return
        text = documented(GUIDE, "hcl")[0]
        text = text.replace(TLS_FOLDER, str(self.authority.identities[node.name].folder))
        for number, server in enumerate(machine.dc.servers, 1):
            text = text.replace(f'"10.0.0.{number}"', f'"{server.host}"')
        (machine.config_dir / "agent.hcl").write_text(text)

    def set_dns_token(self, node):
        """Servers persist the token, and the guide's agents have it in a file."""
        secret = self.dns_token["SecretID"]
        succeed([node], "GET", "/v1/acl/token/self", token=secret)
        if node in self.servers:
            succeed([node], "PUT", "/v1/agent/token/dns", {"Token": secret})
        else:
            node.config["acl"]["tokens"]["dns"] = secret
            node.write_config()
            succeed([node], "PUT", "/v1/agent/reload")

    def add_client(self, name, **token_fields):
        """Create the certificate and the token file of a command. Return its Identity."""
        return self._add_token_file(self.authority.add(name, name), token_fields)

    def configure_key(self, node, setting, value):
        node.config[setting] = value
        node.write_config()

    def reinstall_server(self, node):
        """Follows "Replace a server" in docs/guides/servers.md. The server must be stopped."""
        empty(node.data_dir)
        node.config["bootstrap_expect"] = None

    def replace_dns_token(self):
        old, self.dns_token = self.dns_token, self.create_dns_token()
        for node in self.nodes:
            self.set_dns_token(node)
        self.primary.delete_token(old)

    def rotate_ca(self):
        """Follows "Rotate the CA" in docs/guides/tls.md, and yields after each step."""
        authority, old = self.authority, self.authority.ca_text
        authority.replace_ca()
        authority.trust(old + authority.ca_text)
        yield
        for identity in authority.identities.values():
            authority.renew(identity)
        yield
        authority.trust(authority.ca_text)
        yield

    def check_certificates(self):
        for dc in self.datacenters:
            self.wait_safe_to_restart(dc.servers[0])
