"""The container image builds and runs. buildah needs neither a daemon nor a registry."""

import os
import platform
import re
import shlex
import shutil
import subprocess

import pytest

from tests.packaging.deploy.shipped import DEPLOY, run
from tests.support.harness import ROOT, until
from tests.support.machine import IS_ROOT
from tests.support.ports import free_ports
from tests.support.programs import require

pytestmark = [pytest.mark.release, pytest.mark.long]

CONTAINERFILE = DEPLOY / "container/Containerfile"
SYSTEM_UNAVAILABLE = 77  # exit status of deploy/on-debian
HEALTH_CHECKS = {
    "rollcall": "ROLLCALL_HTTP_ADDR=http://127.0.0.1:{port} rollcall catalog datacenters",
    "consul": "CONSUL_HTTP_ADDR=http://127.0.0.1:{port} consul members",
    "curl": "curl -f http://127.0.0.1:{port}/v1/status/leader",
    "wget": "wget --spider -q http://127.0.0.1:{port}/v1/status/leader",
    "nc": "nc -z 127.0.0.1 {port}",
}


@pytest.fixture(scope="module")
def empty_debian():
    """The root directory of an empty system of this machine's release."""
    if not IS_ROOT:
        pytest.skip("building the image needs root")
    require("buildah")
    release = platform.freedesktop_os_release().get("VERSION_CODENAME", "")
    result = subprocess.run(
        [DEPLOY / "on-debian", release, "true"],
        env={**os.environ, "SYSTEM": f"{release}-base"},
        capture_output=True,
        text=True,
        check=False,
    )
    if result.returncode == SYSTEM_UNAVAILABLE:
        pytest.skip(result.stderr.splitlines()[-1])
    assert result.returncode == 0, result.stderr
    return ROOT / f"build/debian/{release}-base"


@pytest.fixture(scope="module")
def buildah(empty_debian, tmp_path_factory):
    """The command line of a buildah whose private storage has the image localhost/debian."""
    work = tmp_path_factory.mktemp("buildah")
    program = ["buildah", "--root", work / "store", "--runroot", work / "run"]
    for driver in ("overlay", "vfs"):  # vfs is slower, but works everywhere
        command = ["env", "BUILDAH_ISOLATION=chroot", f"STORAGE_DRIVER={driver}", *program]
        if subprocess.run([*command, "info"], capture_output=True, check=False).returncode == 0:
            break
    try:
        container = run(*command, "from", "scratch").strip()
        root = run(*command, "mount", container).strip()
        copy = 'tar -C "$0" --one-file-system --exclude=./home -c . | tar -C "$1" -x'
        run("sh", "-c", copy, empty_debian, root)
        run(*command, "umount", container)
        run(*command, "commit", "--rm", container, "localhost/debian")
        yield command
    finally:
        subprocess.run([*command, "rm", "--all"], capture_output=True, check=False)
        subprocess.run(["rm", "-rf", "--one-file-system", work], check=False)


def second_stage_options(work):
    """Build the package on this machine. Return the options that use it as the first stage."""
    run("make", "-s", "deb", "LINTIAN=", cwd=ROOT)
    packages = work / "package/src/build/deb"
    packages.mkdir(parents=True)
    for path in (ROOT / "build/deb").glob("rollcall_*.deb"):
        shutil.copy(path, packages)
    *earlier, second = re.split(r"^(?=FROM)", CONTAINERFILE.read_text(), maxsplit=2, flags=re.M)
    arguments = re.findall(r"^ARG.*\n", "".join(earlier), re.MULTILINE)
    (work / "Containerfile").write_text("".join(arguments) + second)
    return ["-f", work / "Containerfile", "--build-context", f"build={work}/package"]


@pytest.fixture(
    scope="module", params=["second-stage", pytest.param("both-stages", marks=pytest.mark.extra)]
)
def in_container(request, buildah, tmp_path_factory):
    """Build the image. Return the command prefix that runs a program in a container of it."""
    options = ["-f", CONTAINERFILE]
    if request.param == "second-stage":
        options = second_stage_options(tmp_path_factory.mktemp("image"))
    options += shlex.split("--format docker --pull=never --network host -t rollcall")
    run(*buildah, "build", *options, "--build-arg", "DEBIAN=localhost/debian", ".", cwd=ROOT)
    container = run(*buildah, "from", "--pull=never", "localhost/rollcall").strip()
    return [*buildah, "run", container, "--"]


@pytest.fixture(scope="module")
def http_port(in_container):
    """Start the image's entrypoint, and return the server's HTTP port."""
    http, dns = free_ports(2)
    flags = ["-dev", f"-http-port={http}", f"-dns-port={dns}", "-server-port=-1"]
    command = [*in_container, "entrypoint", "agent", *flags]
    with subprocess.Popen(command, stdin=subprocess.DEVNULL) as process:
        yield http
        process.terminate()


def test_image_has_both_program_names_and_no_build_tools(in_container):
    script = "rollcall version && consul version && ! command -v gcc && [ ! -e /src ]"
    run(*in_container, "sh", "-c", script, stdin=subprocess.DEVNULL)


@pytest.mark.parametrize("program", HEALTH_CHECKS)
def test_health_check_passes_in_the_image(in_container, http_port, program):
    command = [*in_container, "sh", "-c", HEALTH_CHECKS[program].format(port=http_port)]

    def passes():
        return subprocess.run(command, stdin=subprocess.DEVNULL, check=False).returncode == 0

    until(f"the health check with {program}", passes, interval_s=0.2)
