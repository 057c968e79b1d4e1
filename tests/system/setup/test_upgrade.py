"""A cluster from the previous release's `rollcall setup` is upgraded and rolled back."""

import re

import pytest

from tests.support.availability import repeating
from tests.system.setup.hosts import PROGRAM, open_site

pytestmark = [pytest.mark.ci, pytest.mark.release]

INSTANCE = "10.0.0.200"


def resolve(host, name_servers):
    """Return the first final response, as a resolver with several name servers does."""
    for address in name_servers:
        text = host.run(f"dig +tries=1 +time=30 @{address} -p 8600 web.service.consul").stdout
        if re.search("status: (NOERROR|NXDOMAIN)", text):
            return text
    return "no name server has responded"


def test_upgrade_and_rollback_fail_no_lookup(release_binary, previous_binary):
    with open_site(previous_binary) as site:
        servers = site.cluster()
        agent = site.agent(4)
        servers[0].operator(f"services register -name=web -address={INSTANCE} -port=80")
        agent.wait_for(f"dig +short @127.0.0.1 -p 8600 web.service.consul | grep {INSTANCE}")
        responses = []

        def look_up():
            responses.append(resolve(agent, ["127.0.0.1", *(host.address for host in servers)]))

        def install(host, program, unit):
            host.path("new").write_bytes(program.read_bytes())
            host.output(f"install new {PROGRAM}.new && mv {PROGRAM}.new {PROGRAM}")
            host.output(f"systemctl reset-failed {unit} && systemctl restart {unit}")

        with repeating(look_up, 0.1):
            for program in (release_binary, previous_binary, release_binary):
                for host in servers:
                    install(host, program, "rollcall")
                    host.wait_for_voters(3)
                install(agent, program, "rollcall-agent")
                agent.wait_for("rollcall ready")
            servers[0].wait_for("rollcall operator upgrade finalize -token-file=operator.token")

        assert responses
        assert [text for text in responses if INSTANCE not in text] == []
        assert agent.name in servers[0].operator("members -status=alive")
