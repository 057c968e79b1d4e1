"""A build refuses unsuitable libraries, and `make dist` refuses an unsuitable program."""

import os
import re
import shutil
import subprocess

import pytest

from tests.packaging.deploy.shipped import DEPLOY, run
from tests.packaging.dist.files import VERSION
from tests.support.harness import ROOT

pytestmark = pytest.mark.release

TOOLS = "sh make sed grep sort cat cmp mv rm mkdir find nproc expr gcc as pkg-config"


@pytest.fixture
def make_without_apt(tmp_path):
    """A function that compiles one file on a system that lacks apt and the named programs."""

    def make(without=(), **variables):
        for tool in set(TOOLS.split()) - set(without):
            (tmp_path / tool).symlink_to(shutil.which(tool, path=os.defpath))
        command = ["make", f"B={tmp_path}", f"{tmp_path}/debug/base/err.o"]
        env = {"PATH": str(tmp_path), **variables}
        result = subprocess.run(
            command, cwd=ROOT, env=env, capture_output=True, text=True, check=False
        )
        assert (result.returncode == 0) == (tmp_path / "debug/base/err.o").exists()
        assert (result.returncode == 0) == (result.stderr == ""), result.stderr
        return re.findall(r"^  (.*)", result.stderr, re.MULTILINE) or result.stderr

    return make


def test_build_without_apt_uses_the_installed_libraries(make_without_apt):
    assert not make_without_apt()


def test_build_without_apt_lists_each_missing_library(make_without_apt, tmp_path):
    missing = make_without_apt(PKG_CONFIG_LIBDIR=str(tmp_path))
    assert "jansson 2.14 or later: not found" in missing
    assert "libraft 0.15.0 or 0.22.1: not found" in missing
    assert len(missing) == 11  # http-parser is found by its header


@pytest.mark.parametrize("tool", ["gcc", "pkg-config"])
def test_build_without_apt_names_a_missing_tool(make_without_apt, tool):
    assert re.search(rf"{tool}\)?: not found", make_without_apt(without=[tool])[0])


@pytest.mark.parametrize(
    ("module", "version", "message"),
    [
        ("raft", "0.11.3", "libraft 0.15.0 or 0.22.1: found 0.11.3, which is untested"),
        ("raft", "0.18.1", "libraft 0.15.0 or 0.22.1: found 0.18.1, which is untested"),
        ("raft", "0.22.0", "libraft 0.15.0 or 0.22.1: found 0.22.0, which is untested"),
        ("raft", "0.22.10", "libraft 0.15.0 or 0.22.1: found 0.22.10, which is untested"),
        ("raft", "0.22.1", None),
        ("lmdb", "0.9.23", "LMDB 0.9.24 to 0.9.69: found 0.9.23"),
        ("lmdb", "0.9.36", None),
        ("lmdb", "0.9.70", "LMDB 0.9.24 to 0.9.69: found 0.9.70"),
        ("lmdb", "1.0.2", "LMDB 0.9.24 to 0.9.69: found 1.0.2"),
        ("jansson", "2.13.1", "jansson 2.14 or later: found 2.13.1"),
        ("jansson", "2.9", "jansson 2.14 or later: found 2.9"),
        ("jansson", "2.14", None),
        ("jansson", "3.0", None),
    ],
)
def test_build_checks_library_versions(make_without_apt, tmp_path, module, version, message):
    (tmp_path / f"{module}.pc").write_text(f"Name: {module}\nDescription:\nVersion: {version}\n")
    problems = make_without_apt(PKG_CONFIG_PATH=str(tmp_path))
    assert [line[: len(message or "")] for line in problems] == ([message] if message else [])


def test_build_package_and_server_accept_the_same_lmdb_versions():
    source = (ROOT / "registry/storage/selftest_lmdb.c").read_text()
    oldest, newest = map(int, re.search(r"PATCH_MIN = (\d+), PATCH_MAX = (\d+)", source).groups())
    script = (ROOT / "deploy/check-libraries").read_text()
    assert f"lmdb.h 0.9.{oldest}\n" in script and f"newest_lmdb=0.9.{newest}\n" in script
    assert f"liblmdb0 (<< 0.9.{newest + 1})" in (ROOT / "deploy/debian/control").read_text()


@pytest.mark.parametrize(
    ("flag", "size", "message"),
    [
        ("-static-pie", 15_000_000, ""),
        ("-static-pie", 15_000_001, "the limit is 15000000"),
        ("-static", 15_000_000, "not position independent"),
        ("-pie", 15_000_000, "not statically linked"),
    ],
)
def test_dist_accepts_only_a_small_static_pie(tmp_path, flag, size, message):
    program = tmp_path / "program"
    run("gcc", flag, "-xc", "-", "-o", program, input="int main(void) { return 0; }")
    os.truncate(program, size)
    command = [DEPLOY / "dist/check", program]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert result.returncode == bool(message) and message in result.stderr


@pytest.mark.parametrize(
    ("path", "pattern"),
    [
        ("deploy/helm/rollcall/Chart.yaml", r"^(?:version|appVersion): (\S+)"),
        ("deploy/debian/changelog", r"\Arollcall \((.*?)\)"),
        ("deploy/kubernetes/rollcall.yaml", r'image: "rollcall:(\S+)"'),
        ("deploy/man/*.[13]", r'^\.TH .*"Rollcall (.*?)"'),
        ("docs/guides/*.md", r"\brollcall:(\d+\.\d+\.\d+)"),
    ],
)
def test_file_has_the_version_of_the_program(path, pattern):
    text = "".join(file.read_text() for file in ROOT.glob(path))
    assert set(re.findall(pattern, text, re.MULTILINE)) == {VERSION}


def test_library_header_has_the_version_of_the_program():
    header = (ROOT / "client/rollcall.h").read_text()
    assert ".".join(re.findall(r"#define ROLLCALL_VERSION_\w+ (\d+)", header)) == VERSION
