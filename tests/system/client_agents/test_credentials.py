"""The credentials of client agents: keys, certificates, and the separation from servers."""

import json
import ssl
import subprocess

import pytest

from tests.support.clock_shim import Clocks
from tests.support.harness import until
from tests.support.pki import ExtendedPki, Pki
from tests.support.ports import free_ports
from tests.system.tls.membership import (
    assert_rejected,
    replace_last_server,
    start_joining,
    wait_formed,
)

pytestmark = pytest.mark.ci

KEY = "YWFhYWFhYWFhYWFhYWFhYQ=="
OTHER_KEY = "YmJiYmJiYmJiYmJiYmJiYg=="
SERVER_KEY = "Y2NjY2NjY2NjY2NjY2NjYw=="
VERIFY = {"verify_incoming": True, "verify_server_hostname": True}
NOT_SECURE = "Not secure: every host with an agent could become a server"
ISSUED = "Received an automatic certificate"
ENFORCED = "All servers have encrypt_servers"
WAIT_S = 60


@pytest.fixture(scope="module")
def pki(release_binary, tmp_path_factory):
    return Pki(release_binary, tmp_path_factory.mktemp("pki"))


def server_tls(pki, automatic=False):
    tls = {"internal_rpc": pki.stanza(pki.server, **VERIFY)}
    return {"tls": tls, "auto_encrypt": {"allow_tls": automatic}, "accept_client_agents": True}


def client_tls(pki):
    return {"tls": {"internal_rpc": pki.stanza(pki.client, **VERIFY)}}


def auto_encrypt(pki, **settings):
    """Return the flat keys that Consul's tutorials give to client agents."""
    return {"ca_file": pki.ca, **VERIFY, "auto_encrypt": {"tls": True, **settings}}


def assert_forwards(agent, key="probe"):
    """Wait until a write passes through a tunnel."""
    until("a forwarded write", lambda: agent.request("PUT", f"/v1/kv/{key}", b"x").status == 200)


def start_unready(client_agent, node, **options):
    agent = client_agent(node, start=False, **options)
    agent.start(wait=False)
    return agent


def certificate_of(agent):
    return (agent.data_dir / "agent-cert.pem").read_text()


@pytest.mark.parametrize("certificates", ["none", "manual", "automatic"])
@pytest.mark.parametrize("keyed", [False, True], ids=["no-key", "key"])
def test_agent_joins(server, client_agent, pki, certificates, keyed):
    automatic = certificates == "automatic"
    acl = automatic and not keyed
    shared = {"encrypt": KEY} if keyed else {}
    of_server = {} if certificates == "none" else server_tls(pki, automatic)
    of_agent = {"none": {}, "manual": client_tls(pki), "automatic": auto_encrypt(pki)}[certificates]
    node = server(acl=acl, config={**shared, **of_server})
    assert not node.logged("Not secure")
    if acl:
        token = node.create_token('node "host" { policy = "write" }')
        of_agent["acl"] = {"tokens": {"agent": token}}

    agent = client_agent(node, name="host", acl=acl, config={**shared, **of_agent})
    assert_forwards(agent)
    assert bool(node.logged(NOT_SECURE)) == (certificates == "none")
    assert bool(agent.logged(ISSUED)) == automatic
    assert agent.request("GET", "/v1/agent/connect/ca/roots").status == (200 if automatic else 500)


def test_server_that_relies_on_certificate_names_refuses_agents(server, client_agent, pki):
    """An upgrade must not open the HTTP API to every holder of a certificate."""
    node = server(config={**server_tls(pki), "accept_client_agents": None})
    agent = start_unready(client_agent, node, config=client_tls(pki))
    agent.wait_logged("accept_client_agents = true")


def test_agents_can_be_refused(server, client_agent):
    agent = start_unready(client_agent, server(config={"accept_client_agents": False}))
    agent.wait_logged("accept_client_agents = false")


def test_anonymous_token_gets_no_certificate(server, client_agent, pki):
    node = server(acl=True, config={**server_tls(pki, True), "acl": {"default_policy": "allow"}})
    agent = start_unready(client_agent, node, config=auto_encrypt(pki))
    agent.wait_logged("node:write")
    assert not agent.logged(ISSUED)


def test_wrong_credentials_are_explained(server, client_agent, pki):
    node = server(config={"encrypt": KEY, **server_tls(pki)})
    keyed = {"encrypt": KEY}
    for config, reason in [
        (client_tls(pki), "the client agent has no cluster encryption key"),
        ({"encrypt": OTHER_KEY, **client_tls(pki)}, "cluster encryption keys differ"),
        (keyed, "the server accepts only TLS connections"),
        ({**keyed, "ca_file": pki.ca, "verify_outgoing": True}, "didn't provide a certificate"),
        ({**keyed, **auto_encrypt(pki)}, "set auto_encrypt.allow_tls on all servers"),
    ]:
        agent = start_unready(client_agent, node, config=config)
        agent.wait_logged(reason)
        node.wait_logged("Client agent connection rejected", reason)
        assert node.get(f"/v1/catalog/node/{agent.name}") is None
        agent.kill()


@pytest.mark.long
def test_client_certificates_are_checked_for_purpose_and_revocation(
    server, client_agent, release_binary, tmp_path
):
    pki = ExtendedPki(release_binary, tmp_path / "pki")
    node = server(config=server_tls(pki))

    def presenting(pair):
        return {"tls": {"internal_rpc": pki.stanza(pair, **VERIFY)}}

    assert_forwards(client_agent(node, config=presenting(pki.client_auth_only)))
    for pair, reason in [
        (pki.revoked, "certificate revoked"),
        (pki.expired, "has expired"),
        (pki.server_auth_only, "certificate purpose"),
    ]:
        agent = start_unready(client_agent, node, config=presenting(pair))
        agent.wait_logged("the server refused the connection", reason)
        agent.kill()


def test_automatic_certificate_needs_node_write(server, client_agent, pki):
    node = server(acl=True, config=server_tls(pki, automatic=True))
    token = node.create_token('node "other" { policy = "write" }')
    config = {**auto_encrypt(pki), "acl": {"tokens": {"agent": token}}}
    agent = start_unready(client_agent, node, name="host", acl=True, config=config)
    agent.wait_logged("a token with node:write")
    assert not (agent.data_dir / "agent-cert.pem").exists()
    assert not agent.logged(token) and not node.logged(token)


@pytest.mark.long
def test_automatic_certificate_serves_https_and_nothing_else(server, client_agent, pki):
    server_https, agent_https = free_ports(2)
    config = {"encrypt": KEY, **server_tls(pki, automatic=True)}
    config["tls"]["https"] = pki.stanza(pki.server, verify_incoming=True)
    node = server(config={**config, "ports": {"https": server_https}})
    names = auto_encrypt(pki, dns_san=["host.example"], ip_san=["192.0.2.1"])
    names.update(encrypt=KEY, verify_incoming=False, ports={"https": agent_https})
    agent = client_agent(node, name="host", config=names)
    pair = (str(agent.data_dir / "agent-cert.pem"), str(agent.data_dir / "agent-key.pem"))
    assert (agent.data_dir / "agent-key.pem").stat().st_mode & 0o077 == 0

    root = agent.get("/v1/agent/connect/ca/roots")["Roots"][0]["RootCert"]
    agent.tls = ssl.create_default_context(cadata=root)
    connection = agent.connect()
    connection.connect()
    presented = {name for _, name in connection.sock.getpeercert()["subjectAltName"]}
    connection.close()
    assert presented >= {"host.agent.dc1.consul", "localhost", "host.example", "192.0.2.1"}
    assert_forwards(agent)
    assert not agent.logged("expires")

    node.tls = pki.context(pair)
    with pytest.raises(OSError):
        node.request("GET", "/v1/status/leader")
    node.tls = None
    for name, stolen in (("automatic", pair), ("manual", pki.client)):
        tls = {"internal_rpc": pki.stanza(stolen, verify_outgoing=True)}
        outsider = start_joining(server, node, name, {"encrypt": KEY, "tls": tls})
        reason = "unknown authority" if stolen is pair else "failed to verify certificate"
        assert_rejected(node, outsider, reason)


@pytest.mark.long
def test_automatic_certificate_is_renewed(server, client_agent, pki, tmp_path):
    clocks = Clocks(tmp_path)
    node = server(env=clocks.env, config={"encrypt": KEY, **server_tls(pki, automatic=True)})
    agent = client_agent(node, env=clocks.env, config={"encrypt": KEY, **auto_encrypt(pki)})
    first = certificate_of(agent)
    clocks.shift(wall_s=37 * 3600)
    until("the renewal", lambda: certificate_of(agent) != first, WAIT_S)

    agent.stop()
    clocks.shift(wall_s=200 * 3600)
    agent.start()
    assert_forwards(agent)


def test_key_rotation_reaches_agents(server, client_agent):
    node = server(config={"encrypt": KEY})
    connected, stopped = (client_agent(node, config={"encrypt": KEY}) for _ in range(2))

    def wait_keys(agent, keys):
        path = agent.data_dir / "serf/local.keyring"
        until(f"the keys of {agent.name}", lambda: json.loads(path.read_text()) == keys)

    stopped.stop()
    connected.output("keyring", "-install", OTHER_KEY)
    connected.output("keyring", "-use", OTHER_KEY)
    stopped.start()
    wait_keys(stopped, [OTHER_KEY, KEY])
    connected.output("keyring", "-remove", KEY)
    for agent in (connected, stopped):
        wait_keys(agent, [OTHER_KEY])
        agent.restart()
        assert_forwards(agent)
        assert not agent.logged(KEY) and not agent.logged(OTHER_KEY)


@pytest.mark.long
def test_server_key_keeps_agents_from_becoming_servers(server, client_agent):
    node = server(config={"encrypt": KEY, "encrypt_servers": SERVER_KEY})
    assert_forwards(client_agent(node, config={"encrypt": KEY}))
    assert not node.logged("Not secure")
    for name, config in [
        ("as-is", {"encrypt": KEY}),
        ("as-server-key", {"encrypt_servers": KEY}),
    ]:
        outsider = start_joining(server, node, name, config)
        outsider.wait_logged("set encrypt_servers")
        assert_rejected(node, outsider, "server keys differ or are missing")


def test_server_key_seals_new_token_secrets(server):
    node = server(acl=True, config={"encrypt": KEY})
    earlier = node.put("/v1/acl/token", {})
    node.config["encrypt_servers"] = SERVER_KEY
    node.restart()
    later = node.put("/v1/acl/token", {})

    def is_readable(token):
        return node.get(f"/v1/acl/token/{token['AccessorID']}").get("SecretID") == token["SecretID"]

    assert is_readable(earlier) and is_readable(later)
    node.config["encrypt_servers"] = None
    node.restart()
    assert is_readable(earlier) and not is_readable(later)


@pytest.mark.long
@pytest.mark.parametrize("shared", [{"encrypt": KEY}, {}], ids=["key", "no-key"])
def test_server_key_is_enabled_by_a_rolling_restart(server, cluster, client_agent, shared):
    servers = cluster(config={**shared, "raft_snapshot_threshold": 64})
    wait_formed(servers)
    agent = client_agent(servers, config=shared)

    def roll(keys):
        for node in servers:
            node.config["encrypt_servers"] = keys
            node.restart()
            wait_formed([*servers, agent])
            assert_forwards(agent, node.name)
            yield node

    for node in roll(SERVER_KEY):
        assert node is servers[-1] or not node.logged(ENFORCED)
    for node in servers:
        node.wait_logged(ENFORCED)
    for keys in (f"{SERVER_KEY},{OTHER_KEY}", f"{OTHER_KEY},{SERVER_KEY}", OTHER_KEY):
        list(roll(keys))
    assert_rejected(servers[0], start_joining(server, servers[0], "host", shared), "server keys")
    replace_last_server(server, servers, {**shared, "encrypt_servers": OTHER_KEY})


@pytest.mark.parametrize(
    ("config", "message"),
    [
        ({"server": True, "encrypt_servers": "eA=="}, "encrypt_servers: key size"),
        ({"server": True, "encrypt": KEY, "encrypt_servers": KEY}, "must differ from encrypt"),
        ({"auto_encrypt": {"tls": True, "dns_san": ["a,b"]}}, "auto_encrypt.dns_san"),
        ({"auto_encrypt": {"tls": True, "ip_san": ["host"]}}, "auto_encrypt.ip_san"),
        ({"server": True, "encrypt": KEY, "auto_encrypt": {"allow_tls": True}}, NOT_SECURE),
    ],
)
def test_validate_names_the_setting(binary, tmp_path, config, message):
    path = tmp_path / "agent.json"
    path.write_text(json.dumps({"data_dir": str(tmp_path / "data"), **config}))
    result = subprocess.run([binary, "validate", path], capture_output=True, text=True, check=False)
    assert message in result.stdout + result.stderr
