"""The transcripts hold through a client agent, except in the steps of accepted-client-agent.txt."""

import pytest

from tests.interop.conformance.kit import accepted, agent, suite

pytestmark = [pytest.mark.long, pytest.mark.release, pytest.mark.parallel(4)]


@pytest.mark.parametrize("scenario", suite.load(), ids=lambda scenario: scenario.name)
def test_scenario_matches_transcript_through_a_client_agent(server, scenario):
    client = server(start=False, name=agent.NODE)
    result = suite.play(scenario, client, behind=server(start=False, name=agent.SERVER_NODE))
    accepted.assert_matches(result, ("accepted.txt", "accepted-client-agent.txt"))
