"""Helpers for the tests of /v1/x/, which the console and history tests share."""

import shlex
import subprocess
from datetime import UTC, datetime

REGISTER = "/v1/agent/service/register"
HISTORY = {"history": {"max_size": 1 << 26}}
LARGE_HISTORY = {"history": {"max_size": 1 << 28}}
NO_HISTORY = {"history": {"max_size": 0}}


def add_instance(server, service_id, node="n1", status="passing", **fields):
    """Register an instance of "web" with one check in the catalog. fields override the service."""
    check = {
        "CheckID": f"c-{service_id}",
        "Name": "Ready",
        "ServiceID": service_id,
        "Status": status,
        "Output": "no disk\nleft",
    }
    body = {
        "Node": node,
        "Address": f"10.0.0.{node[1:]}",
        "SkipNodeUpdate": False,
        "Service": {"Service": "web", "ID": service_id, "Port": 80, **fields},
        "Checks": [check],
    }
    server.put("/v1/catalog/register", body)


def set_node_check(server, node, address, check_id, status, **fields):
    check = {"CheckID": check_id, "Status": status, **fields}
    server.put("/v1/catalog/register", {"Node": node, "Address": address, "Check": check})


def create_policy(server, name, rules):
    return server.put("/v1/acl/policy", {"Name": name, "Rules": rules})


def create_token(server, *policies, description=""):
    """Create a token with the named policies, and return the whole token object."""
    links = [{"Name": name} for name in policies]
    return server.put("/v1/acl/token", {"Description": description, "Policies": links})


def status_of(server, method, path, body=None, **options):
    return server.request(method, path, body, **options).status


def index_of(server, path):
    return int(server.request("GET", path).headers["X-Consul-Index"])


def at(path, moment):
    """Return the path with the parameter ?at=."""
    return f"{path}{'&' if '?' in path else '?'}at={moment}"


def timestamp(seconds):
    """Format a Unix time as RFC 3339 with milliseconds."""
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%S.%f")[:-3] + "Z"


def without_keys(value, keys):
    """Return a copy of a JSON value without these keys at any depth."""
    if isinstance(value, dict):
        return {k: without_keys(v, keys) for k, v in value.items() if k not in keys}
    if isinstance(value, list):
        return [without_keys(item, keys) for item in value]
    return value


def without_indexes(value):
    return without_keys(value, ("CreateIndex", "ModifyIndex", "LastChange"))


def run_in_shell(server, command):
    """Run a curl or rollcall command that the program has suggested. It must succeed."""
    command = command.strip().replace("curl ", "curl -sS -f ", 1)
    command = command.replace("rollcall ", shlex.quote(server.binary) + " ", 1)
    result = subprocess.run(
        ["sh", "-c", command],
        env=server.cli_env(),
        capture_output=True,
        text=True,
        timeout=30,
        check=False,
    )
    assert result.returncode == 0, (command, result.stdout, result.stderr)
