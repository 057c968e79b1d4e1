"""Every feature works on an old kernel, and with the files of any distribution.

The tests apply to a dynamic and a static program. `--rollcall=PATH` selects the program.
"""

import json
import os
import subprocess
from pathlib import Path

import pytest

from tests.support import old_kernel
from tests.support.harness import TIMEOUT_S, until
from tests.system.health.probe_helpers import create_certificate, http1, register, result, targets

CA_BUNDLES = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
]
NO_CAS = "no system CA certificates were found"
# A shared object that creates the file in $LOADED when it is loaded.
MODULE = """
#include <fcntl.h>
#include <stdlib.h>
__attribute__((constructor)) static void loaded(void) { creat(getenv("LOADED"), 0600); }
"""


def run(*command, env=None):
    """Return the exit status of a command, and its output and errors as one string."""
    done = subprocess.run(
        command,
        env={**os.environ, **(env or {})},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=TIMEOUT_S,
        check=False,
    )
    return done.returncode, done.stdout


def is_static(binary):
    return json.loads(run(binary, "version", "-verbose", "-format=json")[1])["Static"]


class OtherHost:
    """A directory that replaces /etc. Commands behind `prefix` see it, and no /usr/lib/ssl."""

    def __init__(self, root):
        self.root = root
        (root / "etc").mkdir(parents=True)
        (root / "empty").mkdir()
        script = 'set -e; mount -nB "$0/empty" /usr/lib/ssl; mount -nB "$0/etc" /etc; exec "$@"'
        user = [] if os.geteuid() == 0 else ["--map-root-user"]
        self.prefix = ["unshare", *user, "--mount", "sh", "-c", script, str(root)]

    def write(self, path, text):
        file = self.root / Path(path).relative_to("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        return file


@pytest.fixture
def host(tmp_path, monkeypatch):
    for name in ("SSL_CERT_FILE", "SSL_CERT_DIR"):
        monkeypatch.delenv(name, raising=False)
    created = OtherHost(tmp_path / "host")
    if run(*created.prefix, "true")[0] != 0:
        pytest.skip("cannot create a mount namespace")
    return created


@pytest.fixture
def https(tmp_path):
    """The path of a self-signed certificate, and the URL of an HTTPS server that presents it."""
    certificate = create_certificate(tmp_path)
    response = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\n[]"
    handler = http1({"/v1/catalog/datacenters": response})
    with targets() as start:
        yield certificate, f"https://localhost:{start(handler, certificate, ['http/1.1']).port}"


@pytest.mark.parametrize("error", ["ENOSYS", "EPERM"])
def test_main_job_without_newer_system_calls(server, client_agent, tmp_path, error):
    prefix = old_kernel.prefix(error)
    node = server(prefix=prefix)
    agent = client_agent(node, prefix=prefix, config={"enable_script_checks": True})

    def command(*args):
        status, output = run(*prefix, agent.binary, *args, env=agent.cli_env())
        assert status == 0, output
        return output

    register(agent, "warns", {"Args": ["/bin/sh", "-c", "echo slow; exit 1"]})
    register(agent, "hangs", {"Args": ["sleep", "1000"], "Timeout": "100ms"})
    checks = [{"Args": ["true"], "Interval": "1s"}, {"TCP": node.http_address, "Interval": "1s"}]
    agent.put("/v1/agent/service/register", {"Name": "web", "Port": 80, "Checks": checks})
    assert result(agent, "warns") == ("warning", "slow\n")
    assert result(agent, "hangs") == ("critical", "Timed out (100ms) running check")
    agent.put("/v1/agent/check/deregister/hangs")
    until("web is in DNS", lambda: agent.query("web.service.consul").answer)

    command("kv", "put", "color", "red")
    assert "locked" in command("lock", "jobs/one", "echo locked")
    command("snapshot", "save", tmp_path / "backup.snap")
    command("kv", "put", "color", "blue")
    command("snapshot", "restore", tmp_path / "backup.snap")
    node.kill()
    node.start()
    assert node.request("GET", "/v1/kv/color?raw").text == "red"
    assert not node.logged("System calls are not filtered")


def test_ca_bundle_of_each_distribution_is_found(binary, host, https):
    certificate, url = https
    command = [*host.prefix, binary, "catalog", "datacenters", f"-http-addr={url}"]
    status, output = run(*command)
    assert status == 1 and NO_CAS in output
    for path in CA_BUNDLES:
        bundle = host.write(path, certificate.read_text())
        assert run(*command)[0] == 0, path
        bundle.unlink()


def test_variables_replace_the_system_cas(binary, host, https, tmp_path):
    certificate, url = https
    other = create_certificate(tmp_path, "other.test")
    command = [*host.prefix, binary, "catalog", "datacenters", f"-http-addr={url}"]
    host.write(CA_BUNDLES[1], certificate.read_text())
    status, output = run(*command, env={"SSL_CERT_FILE": str(other)})
    assert status == 1 and "unknown authority" in output and NO_CAS not in output
    assert NO_CAS in run(*command, env={"SSL_CERT_FILE": str(tmp_path / "missing")})[1]

    host.write(CA_BUNDLES[1], other.read_text())
    name = run("openssl", "x509", "-noout", "-hash", "-in", certificate)[1].strip()
    host.write(f"/etc/private-cas/{name}.0", certificate.read_text())
    assert run(*command, env={"SSL_CERT_DIR": "/etc/private-cas"})[0] == 0


def test_localhost_resolves_without_files_in_etc(server, client_agent, host, https):
    certificate, url = https
    host.write(CA_BUNDLES[1], certificate.read_text())
    node = server(prefix=host.prefix)
    join = {"retry_join": [f"localhost:{node.server_port}"]}
    agent = client_agent(node, prefix=host.prefix, config=join)
    register(agent, "web", {"HTTP": f"{url}/v1/catalog/datacenters"})
    status, output = result(agent, "web")
    assert status == "passing", output


def test_only_a_dynamic_program_loads_modules_of_the_host(binary, server, host, tmp_path):
    source = host.write("/etc/module.c", MODULE)
    module = tmp_path / "libnss_host.so.2"
    subprocess.run(["gcc", "-shared", "-fPIC", "-o", module, source], check=True)
    host.write("/etc/nsswitch.conf", "hosts: host\npasswd: host\ngroup: host\n")
    host.write("/etc/hosts", "127.0.0.1 registry.test\n")
    sections = "openssl_conf=init\n[init]\nproviders=list\n[list]\nhost=host\n"
    host.write("/etc/openssl.cnf", f"{sections}[host]\nmodule={module}\nactivate=1\n")
    marker = tmp_path / "loaded"
    env = {"LOADED": str(marker), "LD_LIBRARY_PATH": str(tmp_path)}
    static = is_static(binary)

    def run_on_host(*args, **variables):
        marker.unlink(missing_ok=True)
        output = run(*host.prefix, binary, *args, env={**env, **variables})[1]
        assert marker.exists() != static, f"{args}: {output}"
        return output

    node = server(start=False, config={"addresses": {"http": f"unix://{tmp_path}/http"}})
    run_on_host("members", f"-http-addr=registry.test:{node.http_port}")
    https = f"-http-addr=https://127.0.0.1:{node.http_port}"
    run_on_host("members", https, OPENSSL_CONF="/etc/openssl.cnf")
    for kind in ("user", "group"):
        node.config["unix_sockets"] = {kind: "ldap-account"}
        node.write_config()
        output = run_on_host("agent", f"-config-file={node.config_path}")
        assert f'unknown {kind} "ldap-account"' in output and "numeric ID" in output


def test_programs_start_without_dev_null(binary, server, host):
    script = 'mount -nB "$0" /dev && exec "$@"'
    lock = [binary, "lock", f"-http-addr={server().http_address}", "-child-exit-code", "job"]
    status, text = run(
        *host.prefix, "sh", "-c", script, host.root / "empty", *lock, "cat; echo ran"
    )
    assert (status, text) == (0, "ran\n")


def test_verbose_version_lists_the_libraries(binary):
    brief = json.loads(run(binary, "version", "-format=json")[1])
    verbose = json.loads(run(binary, "version", "-verbose", "-format=json")[1])
    assert verbose.keys() - brief.keys() == {"FeatureVersion", "Static", "Libraries"}
    assert verbose["Static"] == ("libc.so" not in run("ldd", binary)[1])
    assert verbose["Libraries"]["openssl"].startswith("3.")
    text = run(binary, "version", "-verbose")[1]
    assert text.startswith(run(binary, "version")[1])
    assert f"Feature Version {verbose['FeatureVersion']}\n" in text
    listed = dict(line.split() for line in text.partition("Libraries:\n")[2].splitlines())
    assert listed == verbose["Libraries"]
