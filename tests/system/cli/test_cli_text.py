"""The command line's help, examples and messages."""

import re
import shlex
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest

from tests.support.harness import TIMEOUT_S, free_ports, until

pytestmark = pytest.mark.ci

GENERATOR = Path(__file__).resolve().parents[3] / "docs/generate/cli.py"

# Only the options of these examples are checked. The commands run until they are interrupted,
# contact other hosts, or need a state that a healthy single server cannot have.
NOT_RUN = {
    "acl bootstrap",
    "agent",
    "completion zsh",
    "debug",
    "feed",
    "follow",
    "follow hand-back",
    "follow move-host",
    "follow stop",
    "follow take-over",
    "force-leave",
    "join",
    "kubernetes status",
    "kubernetes sync",
    "login",
    "logout",
    "monitor",
    "operator convert",
    "operator feature get",
    "operator raft remove-peer",
    "operator raft transfer-leader",
    "operator recover",
    "routes release",
    "routes sync apisix",
    "routes sync kong",
    "run",
    "services import",
    "setup agent",
    "setup app",
    "setup finish",
    "setup gateway",
    "setup invite",
    "setup server",
    "snapshot agent",
    "tls cert renew",
    "troubleshoot ports",
    "xds bootstrap",
}
# The other examples run in name order between these, because they use each other's results.
RUN_FIRST = [
    "acl auth-method create",
    "acl binding-rule create",
    "acl policy create",
    "acl role create",
    "acl token create",
    "services register",
    "kv put",
    "routes policy write",
    "snapshot save",
]
RUN_LAST = [
    "operator autopilot set-config",  # with its min_quorum, a single server is never settled
    "services deregister",
    "services undo",
    "kv delete",
    "routes policy delete",
    "acl binding-rule delete",
    "acl auth-method delete",
    "acl token delete",
    "acl role delete",
    "acl policy delete",
    "leave",
]
# Shell variables that examples use: the command that prints the value, and its label.
VARIABLES = {
    "RULE_ID": ("acl binding-rule create", "ID"),
    "ACCESSOR_ID": ("acl token create", "AccessorID"),
    "SECRET_ID": ("acl token create", "SecretID"),
}


def run(*args, **options):
    return subprocess.run(
        args, capture_output=True, text=True, timeout=TIMEOUT_S, check=False, **options
    )


@pytest.fixture(scope="module")
def pages(release_binary):
    """Every help page by its name. The top page has the empty name."""
    found, names = {}, ["", "options"]
    for name in names:
        result = run(release_binary, "help", *name.split())
        assert result.returncode == 0, name
        found[name] = result.stdout
        names += [f"{name} {row[1]}".strip() for row in command_rows(result.stdout)]
    return found


def command_rows(page):
    """Return a match for each row of a command list: the name, then the synopsis."""
    _, *listed = re.split(r"^[A-Z][A-Za-z ]*:\n", page, flags=re.MULTILINE)
    lines = [line for section in listed for line in section.partition("\n\n")[0].splitlines()]
    rows = [re.fullmatch(r"    ([a-z][a-z -]*?)  +([A-Z].*)", line) for line in lines]
    assert all(rows), page
    return rows


@pytest.fixture(scope="module")
def examples(pages):
    """The example of each command."""
    found = {}
    for name, page in pages.items():
        if name not in ("", "options") and "<subcommand>" not in page:
            match = re.search(r"^Example\n\n((?:  .*\n)+)", page, flags=re.MULTILINE)
            assert match and f"rollcall {name}" in match[1], f"{name} has no example"
            found[name] = textwrap.dedent(match[1])
    return found


def test_help_is_at_most_100_columns_wide(pages):
    assert {"kv get", "acl token clone", "operator raft list-peers"} <= pages.keys()
    assert [line for page in pages.values() for line in page.splitlines() if len(line) > 100] == []


def test_subcommands_are_aligned(pages):
    for name, page in pages.items():
        assert len({row.start(2) for row in command_rows(page)}) <= 1, name
    assert re.search(r"^    token list +List tokens$", pages["acl"], flags=re.MULTILINE)


def test_help_names_consul_only_for_compatibility_and_migration(pages):
    allowed = re.compile(r"compatib|Consul snapshot|Consul agent|running Consul")
    for name, page in pages.items():
        assert not re.search(r" $|^   \S", page, flags=re.MULTILINE), f"{name}: stray spaces"
        assert "gossip" not in page.lower(), name
        for paragraph in [] if name.partition(" ")[0] == "follow" else page.split("\n\n"):
            for sentence in re.split(r"(?<=\.) ", " ".join(paragraph.split())):
                assert "Consul" not in sentence or allowed.search(sentence), f"{name}: {sentence}"


def test_common_options_are_described_once(pages):
    for flag in ("-http-addr", "-token-file", "-stale"):
        assert flag in pages["history"]
        assert f"\n  {flag}\n" not in pages["history"] and f"{flag}=" not in pages["history"]
        assert f"\n  {flag}" in pages["options"]
    assert "rollcall help options" in pages["history"]
    assert "\n  CONSUL_HTTP_SSL_VERIFY\n" in pages["options"]


def test_examples_are_not_wrapped_inside_a_comment(examples):
    lines = examples["dig"].splitlines()
    assert all(line.startswith(("rollcall dig ", "# ")) for line in lines), lines


def test_examples_use_valid_options(release_binary, examples):
    for name, example in examples.items():
        for call in re.findall(rf"rollcall {name}\b([^;)\n]*)", example.replace("\\\n", "")):
            options = [word for word in shlex.split(call.split(" -- ")[0]) if word.startswith("-")]
            # The parser reaches -help only if it accepts all options before it.
            result = run(release_binary, *name.split(), *options, "-help")
            assert result.returncode == 0, f"{name}: {result.stderr}"


def test_examples_run(server, binary, examples, tmp_path):
    key = run(binary, "keygen").stdout.strip()
    node = server(name="registry-1", acl=True, config={"encrypt": key})
    work = tmp_path / "work"
    work.mkdir()
    (work / "rollcall").symlink_to(binary)
    env = node.cli_env()
    env["PATH"] = f"{work}:{env['PATH']}"
    setup = """
        pem=$(openssl ecparam -name prime256v1 -genkey | openssl ec -pubout | sed 's/$/\\\\n/')
        printf '{"JWTValidationPubKeys": ["%s"], "JWTSupportedAlgs": ["ES256"]}' "$pem" |
            tr -d '\\n' > ci.json
        echo 'key_prefix "app/" { policy = "list" }' > app-read.hcl
        echo '{"server": true, "bind_addr": "127.0.0.1"}' > server.json
        printf '#!/bin/sh\\n' > migrate.sh; chmod +x migrate.sh
        rollcall kv put app/limit 100
    """
    coordinate = {"Vec": [0.0] * 8, "Error": 1.5, "Adjustment": 0, "Height": 0.0001}
    node.put("/v1/coordinate/update", {"Node": node.name, "Coord": coordinate})

    def shell(script):
        # The server has no history from ten minutes ago, so the index of the setup stands in.
        script = script.replace("=-10m", f"={env.get('INDEX')}")
        result = run("bash", "-eu", "-o", "pipefail", "-c", script, cwd=work, env=env)
        assert result.returncode == 0, f"{script}\n{result.stderr}"
        return result.stdout

    shell(setup)
    for name in RUN_FIRST:
        output = shell(examples[name])
        for variable, (source, label) in VARIABLES.items():
            if source == name:
                env[variable] = re.search(rf"^{label}: +(\S+)", output, flags=re.MULTILINE)[1]
    env["INDEX"] = str(node.get("/v1/kv/app/limit")[0]["ModifyIndex"])
    shell("rollcall kv put app/password old; rollcall kv put secrets/token old")
    assert examples.keys() >= NOT_RUN
    for name in [*sorted(examples.keys() - {*NOT_RUN, *RUN_FIRST, *RUN_LAST}), *RUN_LAST]:
        shell(examples[name])
    assert node.wait_exit() == 0


def test_generator_detects_an_outdated_page(release_binary, examples, tmp_path):
    page = tmp_path / "cli.md"
    generate = (sys.executable, GENERATOR, release_binary, f"--page={page}")
    assert run(*generate).returncode == 0
    text = page.read_text()
    for name, example in examples.items():
        assert f"\n### {name}\n" in text and example in text, name
    assert run(*generate, "--check").returncode == 0
    page.write_text(text.replace("-recurse", "-recursive"))
    result = run(*generate, "--check")
    assert result.returncode == 1 and "run `docs/generate/cli.py " in result.stderr


def test_tls_errors_name_the_variable_to_set(server, binary, tmp_path):
    for args in (("ca", "create"), ("cert", "create", "-server"), ("cert", "create", "-cli")):
        assert run(binary, "tls", *args, cwd=tmp_path).returncode == 0
    ca = str(tmp_path / "consul-agent-ca.pem")
    [port] = free_ports(1)
    https = {
        "ca_file": ca,
        "cert_file": str(tmp_path / "dc1-server-consul-0.pem"),
        "key_file": str(tmp_path / "dc1-server-consul-0-key.pem"),
        "verify_incoming": True,
    }
    node = server(config={"ports": {"https": port}, "tls": {"https": https}})
    env = {**node.cli_env(), "CONSUL_HTTP_ADDR": f"https://127.0.0.1:{port}"}
    assert "set CONSUL_CACERT" in run(binary, "members", env=env).stderr
    env["CONSUL_CACERT"] = ca
    assert "set CONSUL_CLIENT_CERT" in run(binary, "members", env=env).stderr
    env["CONSUL_CLIENT_CERT"] = str(tmp_path / "dc1-cli-consul-0.pem")
    env["CONSUL_CLIENT_KEY"] = str(tmp_path / "dc1-cli-consul-0-key.pem")
    assert run(binary, "members", env=env).returncode == 0


def test_kv_undo_of_a_prefix_suggests_recurse(server):
    node = server()
    assert node.cli("kv", "put", "folder/key", "1").returncode == 0
    result = node.cli("kv", "undo", "folder/")
    assert result.returncode == 1 and b"-recurse" in result.stderr


def test_explain_error_names_the_operation(server):
    result = server().cli("explain", "missing")
    assert result.returncode == 1
    assert result.stderr.startswith(b"Error reading the status of the service: ")


def test_explain_uses_the_singular_for_one_instance(server):
    node = server()
    node.put("/v1/agent/service/register", {"Name": "web"})
    assert node.cli("explain", "web").stdout.startswith(b"1 of 1 instance of web is returned by\n")


def test_history_counts_instances_and_names_deregistration(server):
    node = server()
    ids = ("geo-1", "geo-2")
    host = {"Node": "host", "Address": "127.0.0.1"}
    for each in ids:
        node.put("/v1/catalog/register", {**host, "Service": {"ID": each, "Service": "geo"}})
    checks = [{"CheckID": i, "Name": i, "ServiceID": i, "Status": "critical"} for i in ids]
    node.put("/v1/catalog/register", {**host, "Checks": checks})
    node.put("/v1/catalog/deregister", {"Node": "host", "ServiceID": "geo-1"})
    output = node.cli("history", "geo").stdout.decode()
    assert "2 instances of geo passing -> critical" in output
    assert "geo (geo-1) critical -> deregistered" in output


def test_table_columns_use_display_width(server, binary):
    node = server()
    widths = {"plain": 5, "東京サーバー": 12, "cafe\u0301": 4}
    for name in widths:
        node.put("/v1/catalog/register", {"Node": name, "Address": "127.0.0.9"})
    env = {**node.cli_env(), "LC_ALL": "C"}
    lines = run(binary, "catalog", "nodes", env=env, encoding="utf-8").stdout.splitlines()
    for name, width in widths.items():
        [line] = [line for line in lines if line.startswith(name)]
        assert line.index("127.0.0.9") - len(name) + width == lines[0].index("Address"), lines


def test_banner_shows_each_listener(server):
    node = server(config={"addresses": {"dns": "127.0.0.2"}})
    until("the start message", lambda: "Rollcall is running" in node.log())
    assert "Consul agent running!" in node.log()  # Testcontainers waits for this text
    log = node.log()
    assert "Client Addr: [127.0.0.1 127.0.0.2] " in log
    assert f" HTTP Addr: 127.0.0.1:{node.http_port}\n" in log
    assert f" DNS Addr: 127.0.0.2:{node.dns_port}\n" in log
    assert "HTTPS Addr" not in log and log.count("Consul agent") == 1
