"""Servers and client agents find the servers through `provider=srv` and `exec=` join entries."""

import socket
import socketserver
import tarfile
from pathlib import Path
from urllib.parse import quote

import dns.flags
import dns.message
import dns.rcode
import dns.rdatatype
import dns.rrset
import pytest

from tests.support.harness import until
from tests.support.network import CLIENT
from tests.support.ports import free_ports
from tests.system.datacenters.federation import wait_federated
from tests.system.health.name_servers import serving

SECRET = "s3cr3t-value"
FAILED = "Failed to discover join addresses"
SRV_ENTRY = f'provider=srv service=rollcall domain="example.test" token={SECRET}'
SRV_NAME = "_rollcall._tcp.example.test."
WITH_RESOLV_CONF = 'mount --bind "$0" /etc/resolv.conf && exec "$@"'


def script(path, text):
    """Write a shell script, and return the join entry that runs it."""
    path.write_text(text)
    return f"exec=sh {path}"


def members(node):
    return {member["Name"] for member in node.get("/v1/agent/members") if member["Status"] == 1}


def is_gone(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "Z"
    except (FileNotFoundError, ProcessLookupError):
        return True


def test_server_waits_for_the_command_instead_of_bootstrapping(server, tmp_path):
    listing = tmp_path / "servers"
    listing.touch()
    first = server()
    flags = [f"-retry-join=exec=cat {listing}"]
    second = server(args=flags, start=False)
    second.start(wait=False)
    second.wait_logged(FAILED, "printed no address")
    listing.write_text(first.server_address)
    until("both members", lambda: members(first) == {first.name, second.name})


def test_agent_finds_a_server_that_has_moved(server, client_agent, tmp_path):
    listing = tmp_path / "servers"
    node = server()
    listing.write_text(node.server_address)
    agent = client_agent([], config={"retry_join": [f"exec=cat {listing}"]})
    node.stop()
    [node.config["ports"]["server"]] = free_ports(1)
    node.start()
    listing.write_text(f'"{node.server_address}"\n')
    until("a write", lambda: agent.request("PUT", "/v1/kv/key", "value").status == 200)


def test_command_finds_other_datacenters(server, tmp_path):
    east = server(config={"datacenter": "east"})
    north = server(config={"datacenter": "north"})
    west = server(start=False, config={"datacenter": "west"})
    addresses = " ".join(each.server_address for each in (west, east, north))
    west.config["retry_join_wan"] = [f"exec=echo {addresses}"]
    west.start()
    until("both datacenters", lambda: len(west.get("/v1/catalog/datacenters")) == 3)
    wait_federated(east, north, west)


def test_failure_is_logged_once_and_without_secrets(server, tmp_path):
    runs = tmp_path / "runs"
    failing = script(tmp_path / "fail", f'echo >>{runs}; printf "$$ bad $1\\033[m\\n" >&2; exit 3')
    entries = [
        f"{failing} --token={SECRET}",
        f"provider=srv {SECRET}",
        f"exec=TOKEN={SECRET} true",
        f"providr=aws key={SECRET}",
    ]
    flags = ["-retry-join", f"provider=aws secret_access_key={SECRET}"]
    node = server(config={"retry_join": entries, "bootstrap": True}, args=flags)
    assert SECRET not in Path(f"/proc/{node.process.pid}/cmdline").read_text()
    until("a third run", lambda: len(runs.read_text()) >= 3)
    [line] = node.logged(FAILED)
    assert "source=exec:sh " in line and "exited with status 3: " in line
    assert r"bad [hidden]=[hidden]\x1b[m" in line
    assert node.logged("provider=aws is not supported", "exec=aws ec2 describe-instances")
    bundle = tmp_path / "bundle"
    node.output("debug", "-duration=10s", "-capture=agent", f"-output={bundle}")
    with tarfile.open(f"{bundle}.tar.gz") as archive:
        files = [archive.extractfile(each).read().decode() for each in archive if each.isfile()]
    validated = node.output("validate", str(node.config_path), *flags)
    assert validated.count("Ignoring this address") == 4
    for text in (node.log(), node.request("GET", "/v1/agent/self").text, validated, *files):
        assert SECRET not in text


def test_shutdown_kills_a_hanging_command_and_its_child(server, tmp_path):
    pids = tmp_path / "pids"
    entry = script(tmp_path / "hang", f"sleep 600 & echo $$ $! >{pids}; wait")
    node = server(config={"retry_join": [entry], "bootstrap": True})
    started = until("the command", lambda: pids.read_text().split())
    assert "Seccomp:\t2" in Path(f"/proc/{started[0]}/status").read_text()
    node.stop()
    until("the end of the processes", lambda: all(map(is_gone, started)))


def test_http_api_runs_no_command(server, client_agent, tmp_path):
    node = server(config={"retry_join": ["exec=true"], "bootstrap": True})
    agent = client_agent([], config={"retry_join": [f"exec=echo {node.server_address}"]})
    marker = tmp_path / "ran"
    # The colon makes the entry an invalid address, so no resolver is queried for it.
    path = "/v1/agent/join/" + quote(f"exec=touch {marker} :", safe="")
    for target, query in ((node, ""), (node, "?wan=1"), (agent, "")):
        assert target.request("PUT", path + query).status == 500
    assert not marker.exists()


class NameServer(socketserver.BaseRequestHandler):
    """Respond from the server's `records`, a dictionary by name and type."""

    def handle(self):
        packet, sender = self.request
        query = dns.message.from_wire(packet)
        name, kind = str(query.question[0].name), dns.rdatatype.to_text(query.question[0].rdtype)
        response = dns.message.make_response(query)
        response.flags |= dns.flags.RA
        if name not in self.server.records:
            response.set_rcode(dns.rcode.NXDOMAIN)
        elif values := self.server.records[name].get(kind):
            response.answer.append(dns.rrset.from_text_list(name, 0, "IN", kind, values))
        sender.sendto(response.to_wire(), self.client_address)


@pytest.fixture
def with_resolver(network, tmp_path):
    """A command prefix that makes the test's address the only name server."""
    path = tmp_path / "resolv.conf"
    path.write_text(f"nameserver {CLIENT}\noptions timeout:30 attempts:5\n")
    return ["unshare", "--mount", "sh", "-c", WITH_RESOLV_CONF, str(path)]


def test_servers_and_agent_join_through_srv_records(network, with_resolver):
    config = {"retry_join": [SRV_ENTRY], "ports": {"server": 8300}}
    options = {"prefix": with_resolver, "start": False}
    servers = [network.server({**config, "bootstrap_expect": 2}, **options) for _ in range(2)]
    agent = network.client_agent([], config=config, **options)
    everyone = [*servers, agent]
    listener = socketserver.UDPServer((CLIENT, 53), NameServer)
    listener.records = {}
    with serving(listener):
        for each in everyone:
            each.start(wait=False)
        for each in everyone:
            each.wait_logged(FAILED, "source=srv:_rollcall._tcp.example.test", "no usable SRV")
        targets = ["0 0 8301 a.test.", "1 0 8300 b.test.", "0 0 8301 gone.test.", "0 0 1 ."]
        listener.records = {
            SRV_NAME: {"SRV": targets},
            "a.test.": {"A": [servers[0].host]},
            "b.test.": {"A": [servers[1].host]},
        }
        for each in everyone:
            each.wait_ready()
    assert members(servers[0]) == {each.name for each in everyone}
    assert len(agent.logged(FAILED, "gone.test")) == 1
    assert not any(each.logged(SECRET) for each in everyone)


def test_silent_name_server_does_not_delay_a_shutdown(network, with_resolver):
    with socket.socket(type=socket.SOCK_DGRAM) as silent:
        silent.bind((CLIENT, 53))
        silent.settimeout(60)
        node = network.server({"retry_join": [SRV_ENTRY], "bootstrap": True}, prefix=with_resolver)
        silent.recv(512)
        node.stop()  # the resolver would wait for 150 s
