"""Steps that the tests of a live migration share."""

from tests.support.harness import until
from tests.system.migration.consul_stand_in import CONSUL_TOKEN

STATUS = "/v1/operator/migration"


def follow(servers, consul, *flags):
    """Make the cluster follow Consul. Afterwards, its servers use Consul's management token."""
    output = servers[0].output("follow", f"-consul-token={CONSUL_TOKEN}", *flags, consul.url)
    for server in servers:
        server.token = CONSUL_TOKEN
    return output


def wait_status(node, **fields):
    """Wait until each of these fields of the status contains its text, and return the status."""

    def reached():
        status = node.request("GET", STATUS)
        found = status.json() if status.status == 200 else {}
        matches = found and all(
            text in found[field] if text else not found[field] for field, text in fields.items()
        )
        return matches and found

    return until(f"the status {fields}", reached)


def nodes_with(node, service, query=""):
    return sorted(row["Node"]["Node"] for row in node.get(f"/v1/health/service/{service}{query}"))


def fence_on(consul):
    return f"touch {consul.fence_path}"


def fence_off(consul):
    return f"rm -f {consul.fence_path}"


def take_over(node, consul, status=0):
    return node.output("follow", "take-over", f"-exec={fence_on(consul)}", status=status)


def hand_back(node, consul, status=0):
    return node.output("follow", "hand-back", f"-exec={fence_off(consul)}", status=status)
