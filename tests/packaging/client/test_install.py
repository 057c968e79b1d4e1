"""The installed client library: its symbols, header and manual, and linking through pkg-config."""

import os
import re
import subprocess

import pytest

from tests.support.harness import ROOT
from tests.support.programs import require

pytestmark = [pytest.mark.ci, pytest.mark.release]


def run(*command, stdin="", env=None):
    result = subprocess.run(
        command,
        input=stdin,
        env={**os.environ, **(env or {})},
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 0, f"{command}: {result.stdout}{result.stderr}"
    return result.stdout


def install(prefix):
    run("make", "-s", "install-client", f"PREFIX={prefix}")
    return prefix


@pytest.fixture(scope="module")
def prefix(tmp_path_factory):
    return install(tmp_path_factory.mktemp("prefix"))


def build_example(prefix, output, *pkg_config_options):
    env = {"PKG_CONFIG_PATH": str(prefix / "lib/pkgconfig")}
    flags = run("pkg-config", "--cflags", "--libs", *pkg_config_options, "rollcall", env=env)
    run("gcc", "-std=c11", "-D_GNU_SOURCE", "client/examples/hello.c", "-o", output, *flags.split())
    return output


def test_shared_library_exports_only_the_public_functions(prefix):
    symbols = run("nm", "-D", "--defined-only", prefix / "lib/librollcall.so").splitlines()
    assert symbols and [line for line in symbols if " T rollcall_" not in line] == []


def test_static_library_exports_only_the_public_functions(prefix):
    output = run("nm", "-g", "--defined-only", prefix / "lib/librollcall.a")
    symbols = re.findall(r" [A-Z] .*", output)
    assert symbols and [line for line in symbols if " T rollcall_" not in line] == []


@pytest.mark.parametrize(
    "compiler", ["gcc -x c -std=c99", "clang++ -x c++ -std=c++11"], ids=["c99", "c++11"]
)
def test_header_compiles_alone(prefix, compiler):
    flags = ["-Wall", "-Wextra", "-pedantic", "-Werror", f"-I{prefix}/include", "-fsyntax-only"]
    run(*compiler.split(), *flags, "-", stdin="#include <rollcall.h>\n")


def test_cpp_can_name_the_types_that_functions_hide(prefix):
    source = """
        #include <memory>
        #include <rollcall.h>
        struct rollcall_lock *with_keyword;
        rollcall_lock_handle *lock = with_keyword;
        std::unique_ptr<rollcall_watch_handle, void (*)(rollcall_watch_handle *)> watch(
            nullptr, rollcall_unwatch);
    """
    run("clang++", "-x", "c++", f"-I{prefix}/include", "-fsyntax-only", "-", stdin=source)


def test_manual_documents_every_function(prefix):
    functions = set(re.findall(r"rollcall_[a-z_]*\(", (prefix / "include/rollcall.h").read_text()))
    manual = (prefix / "share/man/man3/rollcall.3").read_text()
    assert {name for name in functions if name not in manual} <= {"rollcall_error("}


def test_example_links_with_the_shared_library(prefix, tmp_path):
    hello = build_example(prefix, tmp_path / "hello")
    run(hello, "--help", env={"LD_LIBRARY_PATH": str(prefix / "lib")})


def test_cmake_example_builds(prefix, tmp_path):
    page = (ROOT / "client/README.md").read_text()
    for language, name in (("cmake", "CMakeLists.txt"), ("c", "service.c")):
        (tmp_path / name).write_text(re.search(f"```{language}\n(.*?)```", page, re.DOTALL)[1])
    build = tmp_path / "build"
    run(require("cmake"), "-S", tmp_path, "-B", build, f"-DCMAKE_PREFIX_PATH={prefix}")
    run("cmake", "--build", build)
    assert f"{prefix}/lib/librollcall.so.0" in run("ldd", build / "service")


def test_example_links_with_the_static_library(tmp_path):
    prefix = install(tmp_path / "prefix")
    build_example(prefix, tmp_path / "hello", "--static")
    for shared in prefix.glob("lib/librollcall.so*"):
        shared.unlink()
    run(build_example(prefix, tmp_path / "hello", "--static"), "--help")
