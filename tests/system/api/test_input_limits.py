"""Input that once reached an assertion or a fatal error is handled."""

import concurrent.futures

import pytest

from tests.support.harness import until


@pytest.mark.parametrize("kind", ["routes", "tokens"])
@pytest.mark.parametrize("token", [None, ...], ids=["no-token", "management-token"])
def test_list_accepts_near_and_node_meta(server, kind, token):
    node = server(acl=True)
    plain = node.request("GET", f"/v1/x/list/{kind}", token=token)
    extended = node.request("GET", f"/v1/x/list/{kind}?near=_agent&node-meta=a:b", token=token)
    assert extended.status == plain.status


def test_blocking_query_with_too_many_watch_keys_wakes(server):
    """A route in the KV store touches only the watch key that no longer fits."""
    node = server(config={"log_level": "debug"})
    path = "/v1/x/list/routes?near=_agent&node-meta=a:b"
    index = node.request("GET", path).headers["X-Consul-Index"]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        blocked = pool.submit(node.get, f"{path}&index={index}&wait=10m")
        until("the query to block", lambda: "Blocking query started waiting" in node.log())
        node.put("/v1/routes/service/web/a", {"Path": "/a"})
        assert blocked.result()["Total"] == 1
    node.put("/v1/routes/service/web/b", {"Path": "/b"})
    assert node.get(path)["Total"] == 2  # not the cached response


def test_registration_with_too_many_checks_is_rejected_whole(server):
    node = server()
    checks = [{"CheckID": f"c{i}", "Name": "c"} for i in range(1024)]
    body = {"Node": "n1", "Address": "127.0.0.1", "Checks": checks}
    response = node.request("PUT", "/v1/catalog/register", {**body, "Check": {"Name": "extra"}})
    assert response.status == 400
    assert "more than 1024 checks" in response.text
    node.put("/v1/catalog/register", body)
    assert len(node.get("/v1/health/node/n1")) == 1024


def test_bootstrap_waits_while_two_servers_advertise_one_address(server):
    first, second = (server(start=False, config={"bootstrap_expect": 2}) for _ in range(2))
    port = first.server_port
    second.config["ports"]["server"] = port
    second.config.update(bind_addr="127.0.0.2", advertise_addr="127.0.0.1")
    first.config["retry_join"] = [f"127.0.0.2:{port}"]
    second.config["retry_join"] = [f"127.0.0.1:{port}"]
    first.start(wait=False)
    second.start(wait=False)

    def reported():
        assert first.running and second.running
        return "two servers advertise the same address" in first.log() + second.log()

    until("the error message", reported)
    until("the cause", lambda: "unique addresses" in first.request("GET", "/v1/x/status").text)
    second.stop()
    second.config["advertise_addr"] = "127.0.0.2"
    second.start()
    first.wait_ready()
    assert len(first.get("/v1/status/peers")) == 2


def test_times_that_overflow_are_refused(server):
    node = server()
    for time in ("9999-12-31T23:59:59Z", "0001-01-01", "-99999w", "-99999d2562047h"):
        assert node.request("GET", f"/v1/catalog/nodes?at={time}").status == 400, time
