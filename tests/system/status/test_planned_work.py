"""Planned work by the manual raises no problem about connections, certificates or keys."""

import contextlib
import http.client
import json
import threading
import urllib.request

import pytest

from tests.support.pki import Pki
from tests.system.status.problems import wait_healthy
from tests.system.status.rotation import install, trust, use_tls_files, wait_verified

pytestmark = pytest.mark.long

OLD, NEW = "YWFhYWFhYWFhYWFhYWFhYQ==", "Y2NjY2NjY2NjY2NjY2NjYw=="
OLD_SERVERS, NEW_SERVERS = "YmJiYmJiYmJiYmJiYmJiYg==", "ZGRkZGRkZGRkZGRkZGRkZA=="
FAULTS = {"server_rejected", "link_failed", "cannot_reconnect", "keyring_differs", "diverged"}


@contextlib.contextmanager
def watch_conditions(servers):
    """Yield a dictionary that collects a cause for each condition that any server lists."""
    seen, done = {}, threading.Event()
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def poll():
        while not done.wait(0.2):
            for node in servers:
                url = f"http://{node.http_address}/v1/x/status"
                restarting = contextlib.suppress(OSError, http.client.HTTPException)
                with restarting, opener.open(url, timeout=30) as response:
                    for problem in json.load(response)["Problems"]:
                        seen[problem["Condition"]] = problem["Cause"]

    thread = threading.Thread(target=poll)
    thread.start()
    try:
        yield seen
    finally:
        done.set()
        thread.join()


def restart_each(servers, **config):
    for node in servers:
        node.config.update(config)
        node.restart()
        wait_verified(node)


def rotate_key(servers):
    for step in [("-install", NEW), ("-use", NEW), ("-remove", OLD)]:
        servers[0].output("keyring", *step)
    for node in servers:
        node.config["encrypt"] = NEW


def rotate_ca(servers, old, new):
    for step in [lambda n: trust(n, old, new), lambda n: install(n, new), lambda n: trust(n, new)]:
        for node in servers:
            step(node)
        wait_verified(servers[0])


@pytest.mark.parametrize("server_key", [OLD_SERVERS, None], ids=["two-keys", "one-key"])
def test_upgrade_rotations_and_replacement(cluster, binary, previous_binary, tmp_path, server_key):
    old, new = (Pki(binary, tmp_path / name) for name in ("old", "new"))
    config = {"encrypt": OLD, "encrypt_servers": server_key}
    servers = cluster(binary=previous_binary, start=False, own_addresses=True, config=config)
    use_tls_files(servers, old)
    servers.start()
    wait_verified(servers[0])
    for node in servers:
        node.binary = str(binary)

    with watch_conditions(servers) as seen:
        restart_each(servers)
        servers[0].output("operator", "upgrade", "finalize")
        rotate_key(servers)
        rotate_ca(servers, old, new)
        if server_key is not None:
            for keys in [(server_key, NEW_SERVERS), (NEW_SERVERS, server_key), (NEW_SERVERS,)]:
                restart_each(servers, encrypt_servers=",".join(keys))
        replaced = servers.leader()
        replaced.kill()
        replaced.wipe()
        replaced.start()
        wait_verified(replaced)
        wait_healthy(*servers)

    assert "voter_unhealthy" in seen  # the poller has seen the restarts
    assert {name: cause for name, cause in seen.items() if name in FAULTS} == {}
    assert not any(node.logged("outdated keyring") for node in servers)
