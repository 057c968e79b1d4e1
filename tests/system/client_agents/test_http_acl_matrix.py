"""Each endpoint responds to each caller through a client agent as it does on a server."""

import re

import pytest

from tests.support.clock_shim import Clocks
from tests.support.harness import MANAGEMENT_TOKEN, client_options
from tests.system.acl.matrix import CALLERS, read_table, run_matrix

pytestmark = [pytest.mark.long, pytest.mark.release]

# As in Consul, servers do not know an agent's recovery token, so other endpoints reject it.
SERVED_BY_AGENT = re.compile("/v1/(agent/(?!members)|health/(service|checks)/|catalog/service/)")


def test_matrix_through_a_client_agent(server, tmp_path):
    clocks = Clocks(tmp_path)  # the token must expire on both hosts
    leader = server(name="server1", acl=True, env=dict(clocks.env))
    config = {"acl": {"tokens": {"agent": MANAGEMENT_TOKEN}}}
    agent = server(name="node1", start=False, **client_options(leader, config, acl=True))
    run = run_matrix(agent, clocks)
    wrong = []
    for actual, expected in zip(run.rows, read_table(), strict=True):
        for caller, got, wanted in zip(CALLERS, actual.results, expected.results, strict=True):
            rejected = caller == "recovery" and not SERVED_BY_AGENT.match(actual.path)
            is_public = expected.results[CALLERS.index("expired")] != "403"
            if got != ("403" if rejected and not is_public and wanted != "-" else wanted):
                wrong.append(f"{actual.method} {actual.path} as {caller}: {got}, not {wanted}")
    assert not wrong, "\n".join(wrong)
