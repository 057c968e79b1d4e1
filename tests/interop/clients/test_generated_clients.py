"""Clients that are generated from docs/openapi.json work against a server with ACLs.

Each program in generated/ reads a job as JSON from standard input, and prints its results as JSON.
A job with `calls` lists operations to call. Any other job runs the scenario that all three programs
share. The generators are installed into build/generators once.
"""

import base64
import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from urllib.parse import urlencode

import pytest

from tests.interop.clients.process import FAST_RAFT
from tests.interop.clients.test_openapi import STREAMS, populate, sample_target
from tests.support.harness import ROOT

pytestmark = [pytest.mark.long, pytest.mark.release]

PYTHON_GENERATOR = "openapi-python-client==0.29.1"
GO_GENERATOR = "github.com/oapi-codegen/oapi-codegen/v2/cmd/oapi-codegen@v2.5.0"
GO_MINIMUM = (1, 23)
GO_MOD = """module example
go 1.23
require github.com/oapi-codegen/runtime v1.1.2
require gopkg.in/yaml.v2 v2.4.0
"""
NPM_PACKAGES = ["openapi-typescript@7.13.0", "openapi-fetch@0.17.0", "typescript@5.9.3"]

PROGRAMS = Path(__file__).with_name("generated")
DOCUMENT_PATH = ROOT / "docs/openapi.json"
DOCUMENT = json.loads(DOCUMENT_PATH.read_text())
SCHEMAS = DOCUMENT["components"]["schemas"]
OPERATIONS = [each["operationId"] for item in DOCUMENT["paths"].values() for each in item.values()]
RULES = """
service "shop" { policy = "write" }
node_prefix "" { policy = "read" }
key_prefix "shop/" { policy = "write" }
"""
KEY = "shop/eu west/50%/größe?#+.bin"
VALUE = bytes(range(256))
REQUIRED_QUERY = {
    "path": "/x",
    "dir": -1,
    "service": "web",
    "resource": "key",
    "name": "web.service.consul",
    "q": "value",
}


def run(*command, cwd=None, env=None, stdin=""):
    """Run a command that must succeed, and return its standard output."""
    result = subprocess.run(
        command,
        cwd=cwd,
        env={**os.environ, **(env or {})},
        input=stdin,
        capture_output=True,
        text=True,
        timeout=600,
        check=False,
    )
    assert result.returncode == 0, (result.stdout + result.stderr)[-4000:]
    return result.stdout


def install(language, versions, steps):
    """Return the directory of a generator. steps(directory) installs it if it is missing."""
    directory = ROOT / "build/generators" / language
    marker = directory / "versions"
    if not marker.exists() or marker.read_text() != versions:
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir(parents=True)
        steps(directory)
        marker.write_text(versions)
    return directory


def missing(expected, generated):
    """Return the expected names that were not generated. Case and underscores are ignored."""
    found = {name.replace("_", "").lower() for name in generated}
    return [name for name in expected if name.replace("_", "").lower() not in found]


@pytest.fixture(scope="module")
def python(tmp_path_factory):
    """The command that runs the Python program."""

    def steps(directory):
        run(sys.executable, "-m", "venv", directory)
        run(directory / "bin/pip", "install", "--quiet", PYTHON_GENERATOR)

    tools = install("python", PYTHON_GENERATOR, steps) / "bin"
    work = tmp_path_factory.mktemp("python")
    run(
        *(tools / "openapi-python-client", "generate", "--path", DOCUMENT_PATH),
        *("--meta", "none", "--output-path", work / "rollcall", "--fail-on-warning"),
        env={"PATH": f"{tools}:{os.environ['PATH']}"},  # The generator formats with ruff.
    )
    assert missing(OPERATIONS, (path.stem for path in work.glob("rollcall/api/*/*.py"))) == []
    # Only objects become classes. Arrays and unions are written out where they are used.
    objects = [name for name, each in SCHEMAS.items() if {"properties", "allOf"} & set(each)]
    assert missing(objects, (path.stem for path in work.glob("rollcall/models/*.py"))) == []
    return [tools / "python", shutil.copy(PROGRAMS / "main.py", work)]


@pytest.fixture(scope="module")
def go(tmp_path_factory):
    """The command that runs the Go program."""
    if not shutil.which("go"):
        pytest.skip("not installed: go")
    version = re.search(r"go(\d+)\.(\d+)", run("go", "version"))
    if (int(version[1]), int(version[2])) < GO_MINIMUM:
        pytest.skip(f"{version[0]} is too old for oapi-codegen")
    env = {"CGO_ENABLED": "0", "GOTOOLCHAIN": "local", "GOFLAGS": "-buildvcs=false"}

    def steps(directory):
        run("go", "install", GO_GENERATOR, cwd=directory, env={**env, "GOBIN": str(directory)})

    generator = install("go", GO_GENERATOR, steps) / "oapi-codegen"
    work = tmp_path_factory.mktemp("go")
    source = run(generator, "-generate", "types,client", "-package", "rollcall", DOCUMENT_PATH)
    methods = re.findall(r"^func \(c \*Client\) (\w+?)(?:WithBody)?\(", source, re.M)
    assert missing(OPERATIONS, methods) == []
    assert missing(SCHEMAS, re.findall(r"^type (\w+)", source, re.M)) == []
    (work / "rollcall").mkdir()
    (work / "rollcall/client.go").write_text(source)
    (work / "go.mod").write_text(GO_MOD)
    shutil.copy(PROGRAMS / "main.go", work)
    run("go", "build", "-mod=mod", "-o", "main", ".", cwd=work, env=env)
    return [work / "main"]


@pytest.fixture(scope="module")
def typescript(tmp_path_factory):
    """The command that runs the TypeScript program, which must compile in strict mode."""
    if not shutil.which("npm"):
        pytest.skip("not installed: npm")

    def steps(directory):
        options = ["--no-audit", "--no-fund", "--no-save", "--no-package-lock"]
        run("npm", "install", *options, "--prefix", directory, *NPM_PACKAGES)

    modules = install("typescript", " ".join(NPM_PACKAGES), steps) / "node_modules"
    work = tmp_path_factory.mktemp("typescript")
    (work / "node_modules").symlink_to(modules)
    run(modules / ".bin/openapi-typescript", DOCUMENT_PATH, "-o", "rollcall.d.ts", cwd=work)
    source = (work / "rollcall.d.ts").read_text()
    assert missing(OPERATIONS, re.findall(r"^ {4}(\w+): \{", source, re.M)) == []
    assert missing(SCHEMAS, re.findall(r"^ {8}(\w+): ", source, re.M)) == []
    shutil.copy(PROGRAMS / "main.mts", work)
    options = ["--strict", "--target", "es2022", "--module", "nodenext"]
    run(modules / ".bin/tsc", *options, "main.mts", cwd=work)
    return ["node", work / "main.mjs"]


def run_job(command, node, **job):
    url = f"http://{node.host}:{node.http_port}"
    return json.loads(run(*command, stdin=json.dumps({"url": url, **job})))


@pytest.mark.parametrize(
    ("language", "flags"), [("python", 2**64 - 1), ("go", 2**64 - 1), ("typescript", 2**53 - 1)]
)
def test_client_registers_reads_health_and_uses_the_kv_store(request, server, language, flags):
    command = request.getfixturevalue(language)
    node = server(acl=True, config=FAST_RAFT)
    token = node.create_token(RULES)
    assert run_job(command, node, token=token, key=KEY, value=list(VALUE), flags=str(flags)) == {
        "anonymous": 403,
        "registered": 200,
        "port": 8080,
        "checks": ["passing"],
        "written": True,
        "conflict": False,
        "base64": base64.b64encode(VALUE).decode(),
        "flags": str(flags),
        "raw": list(VALUE),
        "keys": [KEY],
        "deleted": True,
        "missing": 404,
    }


def sample_values(node):
    """Populate a server with ACLs. Return sample values for the path parameters."""
    values = populate(node)
    policy = node.put("/v1/acl/policy", {"Name": "x", "Rules": RULES})
    links = {"Policies": [{"ID": policy["ID"]}], "ServiceIdentities": [{"ServiceName": "web"}]}
    node.put("/v1/acl/role", {"Name": "x", **links})
    node.put("/v1/acl/token", {"Roles": [{"Name": "x"}], "ExpirationTTL": "1h", **links})
    return values


def sample_call(path, values):
    """Return the call of a GET operation, and the target of the equivalent request."""
    operation, target = DOCUMENT["paths"][path]["get"], sample_target(path, values)
    arguments = re.fullmatch(re.sub(r"\{\w+\}", "(.*)", path), target).groups()
    query = {
        each["name"]: REQUIRED_QUERY[each["name"]]
        for each in operation.get("parameters", [])
        if each.get("required") and each["in"] == "query"
    }
    call = {
        "id": operation["operationId"],
        "path": [int(each) if each.isdigit() else each for each in arguments],
        "query": query,
    }
    return call, f"{target}?{urlencode(query)}"


@pytest.mark.parametrize("language", ["python", "go"])  # TypeScript has no types at run time.
def test_client_decodes_the_response_of_every_get_endpoint(request, server, language):
    command = request.getfixturevalue(language)
    node = server(name="r1", acl=True, config=FAST_RAFT)
    values, calls, expected = sample_values(node), [], {}
    for path, item in DOCUMENT["paths"].items():
        if "get" in item and path not in STREAMS:
            call, target = sample_call(path, values)
            status = node.request("GET", target).status
            calls.append(call)
            expected[call["id"]] = [status, status == 200]
    assert sum(decoded for _, decoded in expected.values()) > 50
    assert run_job(command, node, token=node.token, calls=calls) == expected
