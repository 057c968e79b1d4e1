"""A blocking query follows a change of permissions that comes between two queries."""

import contextlib
import json
import select

import pytest

from tests.support.harness import client_options, until

pytestmark = pytest.mark.ci

WEB = 'service "web" { policy = "read" } node_prefix "" { policy = "read" } '
KEY = 'key "a" { policy = "read" } '
OTHER = 'key "b" { policy = "read" } '
LONGER_THAN_A_SHORT_WAIT_S = 1.5


class Follower:
    """A client that sends blocking queries over one connection."""

    def __init__(self, connection, path, token):
        self.connection, self.path, self.token, self.index = connection, path, token, 0

    def send(self):
        target = f"{self.path}&index={self.index}&wait=10m"
        self.connection.request("GET", target, headers={"X-Consul-Token": self.token})

    def query(self):
        self.send()
        return self.receive()

    def receive(self):
        response = self.connection.getresponse()
        assert response.status == 200
        self.index = response.headers["X-Consul-Index"]
        return json.load(response)

    def keeps_waiting(self):
        self.send()
        if not select.select([self.connection.sock], [], [], LONGER_THAN_A_SHORT_WAIT_S)[0]:
            return True
        self.receive()
        return False


@pytest.mark.parametrize("through", ["server", "agent"])
@pytest.mark.parametrize(
    ("path", "rules", "visible"),
    [("/v1/health/service/web?passing", WEB, 1), ("/v1/kv/?keys", KEY, 2)],
    ids=["service", "keys"],
)
def test_query_after_the_change_returns(server, through, path, rules, visible):
    leader = server(acl=True)
    leader.put("/v1/agent/service/register", {"Name": "web"})
    for key in "ab":
        leader.put(f"/v1/kv/{key}", "x")
    policy = leader.put("/v1/acl/policy", {"Name": "reader", "Rules": OTHER + rules})
    token = leader.put("/v1/acl/token", {"Policies": [{"Name": "reader"}]})["SecretID"]
    node = leader if through == "server" else server(**client_options(leader, acl=True))
    with contextlib.closing(node.connect()) as connection:
        follower = Follower(connection, path, token)
        assert len(follower.query()) == visible
        for new_rules, expected in (OTHER, visible - 1), (OTHER + rules, visible):
            leader.put(f"/v1/acl/policy/{policy['ID']}", {**policy, "Rules": new_rules})
            assert len(follower.query()) == expected
        until("a query with its full wait", follower.keeps_waiting)
