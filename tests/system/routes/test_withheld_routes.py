"""A hold or a rejection withholds the routes of the affected services, and nothing else."""

import contextlib
import json

import pytest

from tests.support.harness import until
from tests.system.routes.fake_apisix import FakeApisix
from tests.system.routes.syncer import Syncer
from tests.system.routes.test_lost_permission import Grant
from tests.system.routes.test_missing_routes import ALL
from tests.system.routes.watcher import Watcher, publish, wait_state

pytestmark = pytest.mark.ci

SHARE = ("-share=30%", "-after=1h")
CHECK = "-check=! grep -q bad {}"
# The updater, its flags, and its state after a service has changed all its routes to /bad.
CASES = {
    "file-hold": ("file", SHARE, "waiting"),
    "file-rejection": ("file", (CHECK,), "refused"),
    "sync-hold": ("sync", SHARE, "waiting"),
}


class Gateway:
    """An updater with the name `edge`. text() returns the gateway's configuration."""

    def __init__(self, process, text):
        self.process, self.text = process, text

    def wait_text(self, text):
        until(f"{text} in the gateway", lambda: text in self.text())


@pytest.fixture
def node(server):
    return server(acl=True)


@pytest.fixture
def start(node, tmp_path):
    with contextlib.ExitStack() as stack:

        def run(kind, *flags, token=..., target="nginx"):
            if kind == "sync":
                sync = stack.enter_context(Syncer(node, stack.enter_context(FakeApisix()), tmp_path))
                process = sync.start("-gateway=edge", *flags, token=token)
                gateway = Gateway(process, lambda: json.dumps(sync.contents()))
            else:
                args = ["-watch", "-gateway=edge", f"-out={tmp_path / 'routes.conf'}", *flags]
                command = [node.binary, "routes", "render", *args, target]
                process = Watcher(command, tmp_path, node.cli_env(token))
                stack.enter_context(contextlib.closing(process)).start()
                gateway = Gateway(process, process.text)
            wait_state(node, "edge", "current")
            return gateway

        yield run


@pytest.mark.parametrize(("kind", "flags", "state"), CASES.values(), ids=CASES)
def test_service_of_a_new_permission_keeps_its_routes(node, start, kind, flags, state):
    publish(node, "/orders", "orders")
    publish(node, "/billing", "billing")
    grant = Grant(node, ALL, 'service "billing" { policy = "deny" }')
    gateway = start(kind, *flags, token=grant.secret)
    grant.update("policy", Rules="")
    publish(node, "/orders", "orders", 7001)
    gateway.wait_text("/billing")
    publish(node, "/bad", "orders", 7002)
    wait_state(node, "edge", state)
    gateway.wait_text("7002")
    assert "/billing" in gateway.text() and "/bad" not in gateway.text()
