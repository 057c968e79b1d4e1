"""The program of each package serves a cluster, whatever the host's libraries and CA paths are."""

import json
import os
import shutil
import ssl
from pathlib import Path

import pytest

from tests.packaging.debian.systems import run_on, system_root
from tests.packaging.deploy.shipped import run
from tests.packaging.dist.files import CPUS, NATIVE, VERSION, file_names
from tests.support.harness import MANAGEMENT_TOKEN, until
from tests.support.pki import Pki
from tests.support.ports import free_ports
from tests.support.probe_target import Target
from tests.support.programs import require

pytestmark = [pytest.mark.release, pytest.mark.long]

PROGRAM = "/usr/bin/rollcall"
USER = 8500
CA_PATHS = [
    "etc/ssl/certs/ca-certificates.crt",
    "etc/pki/tls/certs/ca-bundle.crt",
    "etc/ssl/ca-bundle.pem",
    "etc/ssl/cert.pem",
]
SOURCE_PACKAGES = (
    "glibc gcc-14 libuv1 http-parser jansson raft lmdb openssl nghttp2 zlib lz4 pcre2 libmpack "
    "libyaml libzstd xxhash ca-certificates"
)


def write(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def buildah(directory):
    storage = ["--root", directory / "store", "--runroot", directory / "run"]
    return [require("buildah"), *storage, "--storage-driver=vfs"]


def unpack(dist, kind, root, arch=NATIVE):
    """Install a package in the directory root, with the program that a user would use."""
    path = dist / file_names(arch)[kind]
    (root / "usr").mkdir(parents=True)
    if kind == "program":
        run("install", "-D", path, f"{root}{PROGRAM}")
    elif kind == "tar":
        run("tar", "-xf", path, "-C", root / "usr", "--strip-components=1")
    elif kind == "deb":
        run("dpkg-deb", "--extract", path, root)
    elif kind == "rpm":
        run(require("rpm"), "--root", root, "-i", "--nodeps", "--noscripts", "--ignorearch", path)
    else:
        command = buildah(root.parent)
        container = run(*command, "from", "-q", f"--arch={arch}", f"oci-archive:{path}").strip()
        run("cp", "-a", run(*command, "mount", container).strip() + "/.", root)


def in_root(root, directory):
    """Return the options of a Server that runs as USER in root, with its files in directory."""
    # With this link, the paths in the configuration are the same inside and outside.
    link = root / directory.relative_to("/")
    link.parent.mkdir(parents=True, exist_ok=True)
    link.unlink(missing_ok=True)
    link.symlink_to(Path("/", directory.relative_to(root)))
    # Each server creates its data directory here.
    script = 'chown "$1" "$2"/*/ && shift 2 && exec chroot "$@"'
    prefix = ["sh", "-c", script, "sh", str(USER), directory, f"--userspec={USER}:{USER}", root]
    return {"binary": PROGRAM, "directory": directory, "prefix": prefix}


def in_empty_root(root):
    """Add only the files that a container runtime provides. Return the options of a Server."""
    (root / "dev").mkdir()
    run("mknod", "-m", "666", root / "dev/null", "c", "1", "3")
    write(root / "etc/hosts", "127.0.0.1 localhost registry\n")
    (root / "work").mkdir()
    return in_root(root, root / "work")


def wait_status(node, check, status):
    def has_status():
        found = node.get("/v1/agent/checks")[check]
        print(found)
        return found["Status"] == status and found["Output"]

    return until(f"the check {check} to be {status}", has_status, interval_s=0.2)


def wait_instances(node, *ports):
    """Wait until HTTP and DNS return the instances of web that have these ports."""

    def ports_match():
        over_http = {row["Service"]["Port"] for row in node.get("/v1/health/service/web?passing")}
        answer = node.query("web.service.consul", "SRV").answer
        return over_http == {record.port for rrset in answer for record in rrset} == set(ports)

    until(f"{node.name} to return the ports {ports}", ports_match)


@pytest.fixture
def main_job(server, client_agent):
    """A function that uses a server and a client agent, and returns the server.

    host is a name of 127.0.0.1, and script is the command of a script check.
    """
    target = Target()

    def register(node, port, host, script):
        checks = [
            {"HTTP": f"http://{host}:{target.port}/"},
            {"TCP": f"{host}:{target.port}"},
            {"Args": list(map(str, script))},
        ]
        checks = [{**check, "Interval": "1s", "Timeout": "30s"} for check in checks]
        service = {"Name": "web", "ID": f"web-{port}", "Port": port, "Checks": checks}
        node.put("/v1/agent/service/register", service)

    def job(options, host="registry", script=(PROGRAM, "version"), **server_config):
        scripts = {"enable_script_checks": True}
        node = server(config={**scripts, **server_config}, **options)
        register(node, 8001, host, script)
        wait_instances(node, 8001)
        node.put("/v1/kv/color", "red")

        config = {**scripts, "retry_join": [f"{host}:{node.server_port}"]}
        agent = client_agent(node, config=config, **options)
        register(agent, 8002, host, script)
        wait_instances(node, 8001, 8002)
        agent.put("/v1/kv/shape", "round")

        node.kill()
        node.start()
        agent.restart()
        assert agent.request("GET", "/v1/kv/color?raw").text == "red"
        assert node.request("GET", "/v1/kv/shape?raw").text == "round"
        wait_instances(agent, 8001, 8002)
        target.default = 500
        wait_instances(agent)
        assert not node.logged("unexpected system call") + agent.logged("unexpected system call")
        return node

    yield job
    target.close()


@pytest.mark.parametrize("kind", ["program", "tar", "deb", "rpm", "image"])
def test_main_job_in_an_empty_root(dist, main_job, tmp_path, kind):
    unpack(dist, kind, tmp_path / "root")
    main_job(in_empty_root(tmp_path / "root")).stop()


@pytest.mark.parametrize("kind", ["tar", "deb", "rpm", "image"])
def test_main_job_of_the_other_architecture_under_emulation(dist, main_job, tmp_path, kind):
    (arch,) = set(CPUS) - {NATIVE}
    unpack(dist, kind, tmp_path / "root", arch)
    # QEMU 7.2 refuses the 64 GiB mapping of the state file. This limit makes it smaller.
    prefix = ["prlimit", f"--as={8 << 30}", require(f"qemu-{CPUS[arch]}")]
    options = {"binary": f"{tmp_path}/root{PROGRAM}", "prefix": prefix}
    main_job(options, host="localhost", script=["/bin/true"]).stop()


def test_main_job_on_debian_12_with_nss_modules_and_libsystemd(dist, main_job):
    """Those libraries need another glibc than the program's, so loading one would crash it."""
    packages = ["libnss-myhostname", "libnss-sss", "libsystemd0"]
    run_on("bookworm", "deploy/install-packages", *packages, system="bookworm-nss")
    root = system_root("bookworm-nss")
    shutil.copy(dist / file_names()["program"], f"{root}{PROGRAM}")
    write(
        root / "etc/nsswitch.conf", "hosts: myhostname files\npasswd: sss files\ngroup: sss files\n"
    )
    run("chroot", root, "sh", "-c", f"id web || useradd --uid={USER} web")
    directory = root / "work"
    shutil.rmtree(directory, ignore_errors=True)
    run("install", "-d", "-o", str(USER), directory)
    node = main_job(
        in_root(root, directory),
        host="localhost",
        addresses={"http": "127.0.0.1 unix:///work/http.sock"},
        unix_sockets={"user": "web"},
    )
    assert (directory / "http.sock").is_socket()
    unit = {"Name": "unit", "OSService": "cron.service", "Interval": "1s"}
    node.put("/v1/agent/check/register", unit)
    wait_status(node, "unit", "critical")  # no systemd runs in this root
    node.stop()


@pytest.mark.parametrize("path", [*CA_PATHS, None])
def test_https_check_trusts_the_cas_of_the_host(dist, server, tmp_path, monkeypatch, path):
    for name in ("SSL_CERT_FILE", "SSL_CERT_DIR"):
        monkeypatch.delenv(name, raising=False)
    program, root = dist / file_names()["program"], tmp_path / "root"
    pki, (port,) = Pki(program, tmp_path / "pki"), free_ports(1)
    server(
        binary=program, config={"ports": {"https": port}, "tls": {"https": pki.stanza(pki.server)}}
    )
    unpack(dist, "program", root)
    if path:
        write(root / path, Path(pki.ca).read_text())
    node = server(**in_empty_root(root))
    check = {"Name": "tls", "HTTP": f"https://localhost:{port}/v1/status/leader", "Interval": "1s"}
    node.put("/v1/agent/check/register", check)
    output = wait_status(node, "tls", "passing" if path else "critical")
    assert path or "certificate" in output


def test_image_runs_its_default_command_and_a_development_server(dist, tmp_path):
    command = buildah(tmp_path)
    image = f"docker-archive:{dist / file_names()['image']}"
    container = run(*command, "from", "-q", image).strip()
    details = json.loads(run(*command, "inspect", container))
    assert details["FromImage"].endswith(f"rollcall:{VERSION}-minimal")
    config = details["Docker"]["config"]
    root = run(*command, "mount", container).strip()
    # The private network has the default ports, and the server exits with its process namespace.
    script = """ip link set lo up; ip link add eth0 type bridge; ip address add 10.0.0.1/24 dev eth0
        ip link set eth0 up; mkdir -p "$0/dev"; mount --bind /dev "$0/dev"
        tokens="ROLLCALL_MANAGEMENT_TOKEN=$token CONSUL_HTTP_TOKEN=$token"
        inside() { env -i $tokens /usr/sbin/chroot --userspec="$user" "$0" "$@"; }
        inside "$@" &
        until inside $check && inside /usr/bin/consul kv put a b; do kill -0 $!; sleep 0.1; done"""
    env = {
        **os.environ,
        "token": MANAGEMENT_TOKEN,
        "user": config["User"],
        "check": " ".join(config["Healthcheck"]["Test"][1:]),
    }
    unshare = [
        "unshare",
        "--net",
        "--mount",
        "--pid",
        "--fork",
        "--kill-child",
        "sh",
        "-ec",
        script,
    ]
    for arguments in (config["Cmd"], ["agent", "-dev"]):
        run(*unshare, root, *config["Entrypoint"], *arguments, env=env, timeout=60)


def test_image_trusts_exactly_the_public_cas(dist, tmp_path):
    unpack(dist, "image", tmp_path / "root")
    bundle, public = (
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT),
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT),
    )
    bundle.load_verify_locations(tmp_path / "root" / CA_PATHS[0])
    for path in (system_root("dist") / "usr/share/ca-certificates/mozilla").iterdir():
        public.load_verify_locations(path)
    assert set(bundle.get_ca_certs(True)) == set(public.get_ca_certs(True)) != set()


@pytest.mark.parametrize("arch", CPUS)
@pytest.mark.parametrize("kind", ["tar", "deb", "rpm", "image"])
def test_package_contains_the_program_and_its_notices(dist, tmp_path, kind, arch):
    root, names = tmp_path / "root", file_names(arch)
    unpack(dist, kind, root, arch)
    run("cmp", dist / names["program"], f"{root}{PROGRAM}")
    run("cmp", dist / names["notices"], root / "usr/share/doc/rollcall/THIRD-PARTY-NOTICES")
    assert (root / "usr/share/rollcall/deploy/examples/server.json").exists() == (kind != "image")


@pytest.mark.parametrize("arch", CPUS)
def test_notices_cover_each_library_and_license(dist, arch):
    text = (dist / file_names(arch)["notices"]).read_text()
    for name in SOURCE_PACKAGES.split():
        assert f"\n======== {name} " in text or f"\n======== {name}-cross " in text
    for name in ("LGPL-2.1", "GPL-3", "Apache-2.0"):
        assert f"\n======== /usr/share/common-licenses/{name} " in text
    assert "GCC RUNTIME LIBRARY EXCEPTION" in text


def test_checksums_cover_each_file(dist):
    names = {name for arch in CPUS for name in file_names(arch).values()}
    assert {path.name for path in dist.iterdir()} == {*names, "SHA256SUMS"}
    lines = run("sha256sum", "--check", "SHA256SUMS", cwd=dist).splitlines()
    assert set(lines) == {f"{name}: OK" for name in names}
