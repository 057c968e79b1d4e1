"""Every endpoint responds to every kind of caller as matrix.txt specifies.

update_matrix.py rewrites the expected results.
"""

import re
from collections import defaultdict

import pytest

from tests.system.acl.matrix import CALLERS, read_table, run_matrix

ROWS = read_table()
# Reads that need no permission are not audited.
PUBLIC_READS = re.compile(
    "/v1/(status/|(catalog|coordinate)/datacenters|openapi.json|agent/version|"
    "operator/utilization|(agent/)?connect/|discovery-chain/)"
)


@pytest.fixture(scope="module")
def run(module_server):
    return run_matrix(module_server(start=False, acl=True))


@pytest.mark.parametrize("number", range(len(ROWS)), ids=[f"{r.method} {r.path}" for r in ROWS])
def test_response_to_each_caller(run, number):
    actual = dict(zip(CALLERS, run.rows[number].results, strict=True))
    assert actual == dict(zip(CALLERS, ROWS[number].results, strict=True))


def test_every_endpoint_and_method_has_a_row(run):
    def endpoint_of(path):
        prefixes = [each for each in run.methods if each.endswith("/") and path.startswith(each)]
        return path if path in run.methods else max(prefixes, key=len, default="")

    covered = {(row.method, endpoint_of(row.path.partition("?")[0])) for row in ROWS}
    allowed = {(method, path) for path, methods in run.methods.items() for method in methods}
    assert allowed
    assert allowed - covered == set()


def test_each_request_is_audited_once(run):
    audited = defaultdict(list)
    for entry in run.audit_log:
        if "request_id" not in entry and entry["path"] == "/v1/catalog/node/node1":
            continue  # from Server.wait_ready()
        audited[entry["request_id"]].append((entry["method"], entry["path"], entry.get("status")))
    wrong = []
    for request_id, (method, path, status) in enumerate(run.sent):
        is_public = method == "GET" and PUBLIC_READS.match(path)
        entries = audited[str(request_id)]
        if entries != ([] if is_public else [(method, path, status)]):
            wrong.append(f"{method} {path} {status}: {entries}")
    assert not wrong, "\n".join(wrong)
