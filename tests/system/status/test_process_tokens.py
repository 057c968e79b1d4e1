"""`rollcall status` lists a running process whose token no longer works."""

import pytest

from tests.support.harness import until
from tests.system.cli.running import WRITE_RULE, start, wait_listed
from tests.system.status.problems import problems, wait_problem

__all__ = ["start"]  # a fixture

pytestmark = pytest.mark.ci

RULES = WRITE_RULE + ' node_prefix "" { policy = "read" }'


def delete_token(node, secret):
    node.delete(f"/v1/acl/token/{node.get('/v1/acl/token/self', token=secret)['AccessorID']}")


@pytest.mark.parametrize("home", ["server", "client agent"])
def test_a_process_with_a_deleted_token_is_listed(server, client_agent, start, home):
    node = agent = server(acl=True)
    if home == "client agent":
        agent = client_agent(node, acl=True, config={"acl": {"tokens": {"agent": node.token}}})
    token = node.create_token(RULES)
    start(agent, "-id=web-1", token=token)
    wait_listed(node)
    delete_token(node, token)
    cause = wait_problem(node, "registration_rejected", Subject="127.0.0.1")["Cause"]
    assert "cannot confirm its instance web-1" in cause and token not in cause


def test_other_denied_reads_are_not_listed(server):
    node = server(acl=True)
    for path in ("/v1/agent/service/web", "/v1/agent/health/service/id/web"):
        assert node.request("GET", path, token="unknown").status == 403
    assert not problems(node)


@pytest.mark.long
def test_the_problem_ends_with_a_new_token(server, start, tmp_path):
    node, token_file = server(acl=True), tmp_path / "token"
    token_file.write_text(node.create_token(RULES))
    start(node, f"-token-file={token_file}", token=None)
    wait_listed(node)
    delete_token(node, token_file.read_text())
    wait_problem(node, "registration_rejected")
    token_file.write_text(node.create_token(RULES))
    until("the end of the problem", lambda: not problems(node), timeout_s=120)
