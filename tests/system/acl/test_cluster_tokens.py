"""Tokens in a cluster: replication, deletion, failover, auditing and storage of secrets."""

import json
import re
import signal
from contextlib import closing

import pytest

from tests.support.availability import wait_healthy
from tests.support.harness import until
from tests.system.acl.acl_secrets import assert_no_secret_on_disk, call, create_token, request

MANAGEMENT = [{"Name": "global-management"}]


@pytest.fixture(scope="module")
def shared_cluster(module_cluster):
    """After the last test, no server may have a secret of any test on its disk."""
    created = module_cluster(own_addresses=True, acl=True, config={"audit": {"enabled": True}})
    yield created
    for each in created:
        assert_no_secret_on_disk(each)


@pytest.fixture
def servers(shared_cluster):
    """The shared cluster, with all three servers running."""
    for each in shared_cluster:
        if not each.running:
            each.start()
    wait_healthy(shared_cluster)
    return shared_cluster


def test_new_token_is_valid_on_every_server_at_once(servers):
    for number in range(30):
        secret = create_token(servers[0], Policies=MANAGEMENT)["SecretID"]
        for other in servers[1:]:
            call(other, "PUT", f"/v1/kv/{number}", "x", secret)


def test_secrets_are_readable_on_every_server_without_an_encryption_key(servers):
    """The servers generate and share a key if the configuration has none."""
    tokens = [create_token(each) for each in servers]

    def readable():
        return all(
            call(each, "GET", f"/v1/acl/token/{token['AccessorID']}").get("SecretID")
            == token["SecretID"]
            for each in servers
            for token in tokens
        )

    until("the shared key", readable, 30)
    for each in servers:
        assert each.token in [t.get("SecretID") for t in call(each, "GET", "/v1/acl/tokens")]


def test_service_identity_covers_the_lifecycle_of_an_instance(servers):
    a, b, c = servers
    secret = create_token(a, ServiceIdentities=[{"ServiceName": "web"}])["SecretID"]
    check = {"CheckID": "ttl-w1", "TTL": "1h"}
    body = {"ID": "w1", "Name": "web", "Address": "10.9.9.9", "Port": 80, "Check": check}
    register = "/v1/agent/service/register"
    call(b, "PUT", register, body, secret)
    assert request(b, "PUT", register, {**body, "Name": "db"}, secret).status == 403
    call(c, "PUT", "/v1/agent/check/pass/ttl-w1", token=secret)
    assert len(call(a, "GET", "/v1/health/service/web?passing", token=secret)) == 1
    assert call(a, "GET", "/v1/health/service/web", token=None) == []
    call(a, "PUT", "/v1/agent/service/deregister/w1", token=secret)
    check = {"Node": a.name, "ServiceID": "w2", "CheckID": "w2", "Name": "w2"}
    operations = [
        {"Service": {"Verb": "set", "Node": a.name, "Service": {"ID": "w2", "Service": "web"}}},
        {"Check": {"Verb": "set", "Check": check}},
    ]
    call(a, "PUT", "/v1/txn", operations, secret)


def test_only_the_receiving_server_audits_a_forwarded_request(servers):
    def audited_paths(server):
        """Without an audit path, the entries are in the server's log."""
        entries = map(json.loads, re.findall(r" audit: ({.*})", server.log()))
        return [entry["path"] for entry in entries if "/by-" in entry["path"]]

    for each in servers:
        call(each, "PUT", f"/v1/kv/by-{each.name}", "x")
    for each in servers:
        until("the audit entry", lambda each=each: audited_paths(each), 30)
        assert audited_paths(each) == [f"/v1/kv/by-{each.name}"]


def test_lagging_follower_denies_a_deleted_token(servers):
    leader, follower = servers.leader(), servers.followers()[0]
    token = create_token(leader, Policies=MANAGEMENT)
    secret = token["SecretID"]
    call(follower, "PUT", "/v1/kv/x", "x", secret)
    with closing(follower.connect()) as write, closing(follower.connect()) as read:
        follower.signal(signal.SIGSTOP)
        try:
            call(leader, "DELETE", f"/v1/acl/token/{token['AccessorID']}")
            write.request("PUT", f"/v1/acl/token?token={secret}", b"{}")
            read.request("GET", f"/v1/operator/keyring?token={secret}")
        finally:
            follower.signal(signal.SIGCONT)
        assert [each.getresponse().status for each in (write, read)] == [403, 403]


def test_lagging_follower_writes_a_key_only_with_current_permissions(servers):
    """The follower reads each request before it has applied the change of the ACLs."""
    leader, follower = servers.leader(), servers.followers()[0]
    policy = call(leader, "PUT", "/v1/acl/policy", {"Name": "lagging"})
    token = create_token(leader, Policies=[{"ID": policy["ID"]}])

    def write_after(key, *change):
        with closing(follower.connect()) as write:
            call(follower, "PUT", "/v1/kv/caught-up", "x")
            follower.signal(signal.SIGSTOP)
            try:
                call(leader, *change)
                write.request("PUT", f"/v1/kv/{key}?cas=0&token={token['SecretID']}", b"x")
            finally:
                follower.signal(signal.SIGCONT)
            response = write.getresponse()
            is_stored = request(leader, "GET", f"/v1/kv/{key}").status == 200
            return response.status, response.read() == b"true", is_stored

    for number in range(21):
        access = "read" if number % 2 else "write"
        body = {"Name": "lagging", "Rules": f'key_prefix "" {{ policy = "{access}" }}'}
        result = write_after(f"lagging/{number}", "PUT", f"/v1/acl/policy/{policy['ID']}", body)
        assert result == ((403, False, False) if number % 2 else (200, True, True))
    deletion = ("DELETE", f"/v1/acl/token/{token['AccessorID']}")
    assert write_after("lagging/deleted", *deletion) == (403, False, False)


def test_no_secret_is_stored_in_plain_text(servers):
    for each in servers:
        secret = create_token(each, Policies=MANAGEMENT)["SecretID"]
        call(each, "PUT", "/v1/agent/service/register", {"Name": f"on-{each.name}"}, secret)
    for each in servers:
        call(each, "GET", "/v1/catalog/services?consistent")
        assert_no_secret_on_disk(each)


def test_token_survives_the_loss_of_the_leader(servers):
    secret = create_token(servers[0], Policies=MANAGEMENT)["SecretID"]
    servers.leader().kill()
    writer, reader = (each for each in servers if each.running)
    until("a write", lambda: request(writer, "PUT", "/v1/kv/after", "x", secret).status == 200, 30)
    assert request(reader, "GET", "/v1/kv/after?raw", token=secret).body == b"x"
