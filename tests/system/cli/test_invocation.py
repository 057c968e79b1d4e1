"""How the program is found and called: server addresses, its name, completion and the man page."""

import contextlib
import re
import shlex
import socket
import socketserver
import subprocess
import threading

import pytest

from tests.support.harness import ROOT, until
from tests.support.ports import free_ports

pytestmark = pytest.mark.ci


@pytest.fixture(scope="module")
def node(module_server):
    return module_server()


def run(*command, **options):
    return subprocess.run(command, capture_output=True, text=True, check=True, **options).stdout


def test_completion_offers_commands_and_flags(node):
    def complete(line):
        """Call the program as `complete -C` of bash does."""
        env = {"COMP_LINE": line, "COMP_POINT": str(len(line))}
        return node.output("x", "kv", "x", env=env).split()

    subcommands = ["delete", "export", "get", "history", "import", "purge", "put", "undo"]
    assert complete("consul kv ") == subcommands
    assert complete("consul kv ge") == ["get"]
    assert complete("rollcall operator raft l") == ["list-peers"]
    assert complete("consul operator") == ["operator"]
    assert complete("consul kv get -rec") == ["-recurse"]
    assert "-token" in complete("consul kv get -keys -")
    assert complete("consul kv get app/") == complete("consul nonsense ") == []
    assert {"acl", "kv", "watch"} <= set(complete("consul "))


def test_completion_is_installed_and_uninstalled(node, tmp_path):
    home = {"HOME": str(tmp_path)}
    assert "Did not find any shells" in node.output("-autocomplete-install", status=1, env=home)
    bashrc, zshrc = tmp_path / ".bashrc", tmp_path / ".zshrc"
    bashrc.write_text("PS1=x")
    bashrc.chmod(0o600)
    zshrc.touch()
    node.output("-autocomplete-install", env=home)
    kept, hook = bashrc.read_text().splitlines()
    *options, program, name = shlex.split(hook)
    assert kept == "PS1=x" and options == ["complete", "-o", "bashdefault", "-o", "default", "-C"]
    assert (shlex.split(program), name) == ([node.binary], "rollcall")
    assert bashrc.stat().st_mode & 0o777 == 0o600
    assert "already installed" in node.output("--autocomplete-install", status=1, env=home)
    assert node.binary in run("bash", "-c", "source .bashrc; complete -p rollcall", cwd=tmp_path)
    node.output("-autocomplete-uninstall", env=home)
    assert (bashrc.read_text(), zshrc.read_text()) == ("PS1=x\n", "")
    script = node.output("completion", "bash")
    assert script.endswith("complete -o bashdefault -o default -C rollcall rollcall\n")


@contextlib.contextmanager
def unix_proxy(path, node):
    """Forward requests without a body from a Unix socket. Yield a list of their headers."""
    headers = []

    class Handler(socketserver.StreamRequestHandler):
        def handle(self):
            header = b""
            for line in self.rfile:
                header += line
                if line == b"\r\n":
                    break
            headers.append(header.decode())
            with socket.create_connection((node.host, node.http_port)) as upstream:
                upstream.sendall(header)
                while data := upstream.recv(65536):
                    self.wfile.write(data)

    with socketserver.ThreadingUnixStreamServer(str(path), Handler) as proxy:
        threading.Thread(target=proxy.serve_forever, args=(0.05,)).start()
        try:
            yield headers
        finally:
            proxy.shutdown()


def test_commands_connect_to_a_unix_socket(node, tmp_path):
    def members(address, status=0, **env):
        return node.output("members", status=status, env={"CONSUL_HTTP_ADDR": address, **env})

    path = tmp_path / "http.sock"
    address = f"unix://{path}"
    with unix_proxy(path, node) as headers:
        assert "node1" in members(address, HTTP_PROXY=f"http://127.0.0.1:{free_ports(1)[0]}")
        assert "node1" in node.output("members", f"-http-addr={address}")
    assert "\r\nHost: localhost\r\n" in headers[0]
    assert f"dial unix {path}: connect: connection refused" in members(address, status=1)
    assert "No such file" in members(f"unix://{tmp_path}/missing/x", status=1)
    assert "expected unix:///path" in members("unix://", status=1)


@pytest.fixture
def namespace(hosts, tmp_path):
    """The command prefix for a private network, in which /etc/hosts contains only hosts."""
    unshare = ["unshare", "--user", "--map-root-user", "--net", "--mount"]
    if subprocess.call([*unshare, "ip", "link", "set", "lo", "up"]) != 0:
        pytest.skip("cannot create a network namespace")
    (tmp_path / "hosts").write_text(f"{hosts}\n")
    script = "ip link set lo up; mount --bind hosts /etc/hosts; echo ready; exec cat"
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([*unshare, "sh", "-ec", script], cwd=tmp_path, **pipes) as holder:
        assert holder.stdout.readline() == b"ready\n"
        enter = ["nsenter", f"--target={holder.pid}", "--user", "--net", "--mount"]
        unset = ["env", "-u", "CONSUL_HTTP_ADDR", "-u", "ROLLCALL_HTTP_ADDR"]
        yield [*enter, "--preserve-credentials", *unset]


@pytest.mark.parametrize("hosts", ["127.0.0.1 localhost", "# no localhost"])
def test_default_address_is_localhost_8500(namespace, server):
    node = server(start=False, prefix=namespace, args=["-dev"])

    def kv(*args):
        command = [*namespace, node.binary, "kv", *args]
        return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)

    refused = kv("get", "a")
    assert refused.returncode != 0
    assert "dial tcp localhost:8500: connect: connection refused" in refused.stderr
    node.config = {}
    node.start(wait=False)
    until("a successful write", lambda: kv("put", "a", "b").returncode == 0, 30)
    assert kv("get", "a").stdout == "b\n"


def test_program_works_under_the_name_consul(node, tmp_path):
    """The package rollcall-consul installs such a link."""
    link = tmp_path / "consul"
    link.symlink_to(node.binary)

    def consul(*args):
        return run(link, *args, env=node.cli_env())

    assert consul("version").startswith("Consul v")
    assert consul("kv", "put", "c", "1") == "Success! Data written to: c\n"
    assert consul("kv", "get", "c") == "1\n"
    assert "Usage: consul kv get" in consul("kv", "get", "-help")
    assert consul("completion", "bash").endswith("-C consul consul\n")


@pytest.mark.parametrize(
    ("command", "status", "message"),
    [
        ("exec uptime", 1, "ssh or Ansible"),
        ("intention create a b", 1, "service mesh"),
        ("operator utilization", 1, "Consul Enterprise"),
        ("nonsense", 127, "Unknown command: nonsense"),
    ],
)
def test_unsupported_command_prints_the_reason(node, command, status, message):
    assert message in node.output(*command.split(), status=status)


def test_man_page_describes_every_command(node):
    with (ROOT / "deploy/man/rollcall.1").open("rb") as source:
        page = run(ROOT / "deploy/man/commands", node.binary, stdin=source).replace("\\-", "-")
    assert r"\fBacl token clone\fR" in page and r"\fBagent\fR [options]" in page
    commands = node.output("x", env={"COMP_LINE": "rollcall "}).split()
    assert [name for name in commands if not re.search(rf"\\fB{name}\b", page)] == []
