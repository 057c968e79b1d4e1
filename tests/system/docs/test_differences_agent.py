"""ACLs, the agent, DNS and commands differ from Consul's as docs/reference/differences.md says."""

import re
import subprocess

import dns.edns
import dns.flags
import dns.rcode
import dns.rdatatype
import dns.reversename
import pytest

from tests.support import zones
from tests.support.harness import MANAGEMENT_TOKEN, ROOT, until
from tests.support.ports import free_ports
from tests.system.docs.differences import assert_invalid_configuration, row

pytestmark = pytest.mark.ci

REGISTER = "/v1/agent/service/register"
UNKNOWN_TOKEN = "0a1b2c3d-0000-4000-8000-00000000dead"
UNSUPPORTED = "Setting has no effect: key="


@pytest.fixture(scope="module")
def node(module_server):
    return module_server(name="plain")


@pytest.fixture(scope="module")
def secured(module_server):
    return module_server(name="secured", acl=True)


def empty_token(node):
    return node.put("/v1/acl/token", {})["SecretID"]


def answer_text(response):
    return "\n".join(map(str, response.answer))


@row("Reading the `SecretID` of a token")
@pytest.mark.parametrize("readable", [True, False], ids=["default", "readable_secrets-off"])
def test_token_secrets_are_readable_unless_disabled(secured, server, readable):
    node = secured if readable else server(acl=True, config={"acl": {"readable_secrets": False}})
    token = node.put("/v1/acl/token", {})
    secret = token["SecretID"]
    stored = node.get(f"/v1/acl/token/{token['AccessorID']}")
    assert stored.get("SecretID") == (secret if readable else None)
    assert node.get("/v1/acl/token/self", token=secret)["SecretID"] == secret
    query = {"Name": "early", "Token": UNKNOWN_TOKEN, "Service": {"Service": "x"}}
    assert (node.request("POST", "/v1/query", query).status == 200) == readable


@row("`Token` of a query")
@pytest.mark.parametrize("token", [MANAGEMENT_TOKEN, UNKNOWN_TOKEN], ids=["existing", "unknown"])
def test_query_returns_its_token(secured, token):
    body = {"Name": f"query-{token}", "Token": token, "Service": {"Service": "x"}}
    query = secured.call("POST", "/v1/query", body)["ID"]
    assert secured.get(f"/v1/query/{query}")[0]["Token"] == token


@row("Query whose token cannot read the service, or is rejected in a failover")
def test_query_with_a_token_without_permissions_fails(secured):
    body = {"Name": "blind", "Token": empty_token(secured), "Service": {"Service": "consul"}}
    secured.call("POST", "/v1/query", body)
    response = secured.request("GET", "/v1/query/blind/execute")
    assert response.status == 403 and 'prepared query "blind"' in response.text


@row("Permission denied message")
def test_denial_names_the_missing_rule(secured):
    response = secured.request("PUT", "/v1/kv/app/a", token=empty_token(secured))
    assert response.text.endswith('on "app/a"')
    assert response.headers["X-ACL-Missing-Rule"] == 'key "app/a" { policy = "write" }'


@row("Case of names in rules")
def test_service_rules_are_case_insensitive(secured):
    rules = 'service "db" { policy = "deny" } service_prefix "" { policy = "write" }'
    token = secured.create_token(rules)
    assert secured.request("PUT", REGISTER, {"Name": "DB"}, token=token).status == 403


@row("`get` of an unreadable key in `txn`")
def test_transaction_does_not_reveal_whether_an_unreadable_key_exists(secured):
    secured.put("/v1/kv/hidden", "1")
    token = empty_token(secured)
    hidden, absent = (
        secured.request("PUT", "/v1/txn", [{"KV": {"Verb": "get", "Key": key}}], token=token)
        for key in ("hidden", "not-there")
    )
    assert hidden.status == absent.status == 200 and hidden.body == absent.body


@row("Catalog write without effect or permission")
def test_catalog_write_without_effect_needs_permission(secured):
    entry, token = {"Node": "external", "Address": "10.0.0.7"}, empty_token(secured)
    secured.put("/v1/catalog/register", entry)
    assert secured.request("PUT", "/v1/catalog/register", entry, token=token).status == 403
    absent = {"Node": "external", "ServiceID": "none"}
    assert secured.request("PUT", "/v1/catalog/deregister", absent, token=token).status == 403


@row("Permissions for an alias check")
def test_alias_check_needs_read_permission_for_its_target(secured):
    token = secured.create_token('service "mine" { policy = "write" }')
    secured.put(REGISTER, {"Name": "theirs"})
    alias = {"Name": "mine", "Check": {"AliasService": "theirs"}}
    assert secured.request("PUT", REGISTER, alias, token=token).status == 403


@row("`acl/token/self` with the server's default token")
def test_default_token_is_hidden_unless_it_is_a_management_token(server):
    tokens = {"initial_management": MANAGEMENT_TOKEN, "default": MANAGEMENT_TOKEN}
    node = server(acl=True, config={"acl": {"default_policy": "allow", "tokens": tokens}})
    until("the token", lambda: node.request("GET", "/v1/acl/token/self").status == 200)
    assert node.get("/v1/acl/token/self", token=None)["SecretID"] == MANAGEMENT_TOKEN
    node.put("/v1/agent/token/default", {"Token": empty_token(node)})
    assert node.get("/v1/acl/token/self", token=None)["SecretID"] == "<hidden>"


@row("Auth methods `oidc` and `aws-iam`")
@pytest.mark.parametrize("kind", ["oidc", "aws-iam"])
def test_unsupported_auth_method_is_rejected(secured, kind):
    method = {"Name": kind, "Type": kind, "Config": {}}
    assert secured.request("PUT", "/v1/acl/auth-method", method).status != 200


@row("ACL replication")
def test_acl_replication_is_disabled(secured):
    assert secured.get("/v1/acl/replication")["Enabled"] is False


@row("Auth method `jwt`")
def test_jwks_url_is_not_fetched_when_the_auth_method_is_created(secured):
    urls = {"https": f"https://127.0.0.1:{free_ports(1)[0]}/keys", "file": "file:///nowhere"}
    for name, url in urls.items():
        secured.put(
            "/v1/acl/auth-method", {"Name": name, "Type": "jwt", "Config": {"JWKSURL": url}}
        )


@row("Watches in configuration files")
@pytest.mark.parametrize("kind", ["connect_roots", "connect_leaf"])
def test_service_mesh_watch_is_rejected(binary, tmp_path, kind):
    config = {"watches": [{"type": kind, "args": ["true"]}]}
    assert_invalid_configuration(binary, tmp_path, config, kind)


@row("Docker checks")
def test_docker_check_reports_that_it_is_unsupported(server):
    node = server(config={"enable_script_checks": True})
    check = {"Name": "dock", "DockerContainerID": "x", "Args": ["true"], "Interval": "1s"}
    node.put("/v1/agent/check/register", check)
    message = 'Checks of type "docker" are not supported by this agent'
    until(message, lambda: message in node.get("/v1/agent/checks")["dock"]["Output"], 30)


@row("Registration files in the data directory")
def test_registrations_are_not_stored_as_files(node):
    node.put(REGISTER, {"Name": "filed"})
    assert not {"services", "checks"} & {path.name for path in node.data_dir.iterdir()}


@row("Metric families")
def test_metrics_have_known_prefixes_and_are_documented(node):
    text = node.request("GET", "/v1/agent/metrics?format=prometheus").text
    page = (ROOT / "docs/reference/metrics.md").read_text()
    for name in re.findall(r"^# TYPE (\w+)", text, re.MULTILINE):
        assert name.startswith(("consul_", "rollcall_", "process_"))
        assert name.removeprefix("consul_") in page


@row("`DebugConfig` in `agent/self`")
def test_debug_config_is_a_subset(node):
    assert 0 < len(node.get("/v1/agent/self")["DebugConfig"]) < 100


@row("`operator/usage` with an index")
def test_usage_index_changes_with_any_instance(node):
    indexes = set()
    for tag in ("a", "b"):
        node.put(REGISTER, {"Name": "used", "Tags": [tag]})
        indexes.add(node.request("GET", "/v1/operator/usage").headers["X-Consul-Index"])
    assert len(indexes) == 2


@row("Raft and autopilot status")
def test_raft_status_is_available_without_a_leader(server):
    node = server(start=False, config={"bootstrap_expect": 3})
    node.start(wait=False)
    until("the HTTP API", lambda: node.request("GET", "/v1/status/leader").status == 200, 30)
    assert node.request("GET", "/v1/operator/autopilot/health").status == 429
    assert node.request("GET", "/v1/operator/raft/configuration").status == 200


@row("`operator/keyring`")
def test_keyring_is_listed_for_wan_and_lan(server):
    node = server(config={"encrypt": "MDEyMzQ1Njc4OWFiY2RlZg=="})
    pools = node.get("/v1/operator/keyring?relay-factor=3")
    assert [pool["WAN"] for pool in pools] == [True, False]


@row("`operator/autopilot/configuration`")
def test_autopilot_configuration_is_stored(node):
    change = {"CleanupDeadServers": False, "LastContactThreshold": "300ms", "MaxTrailingLogs": 9}
    node.put("/v1/operator/autopilot/configuration", change)
    assert change.items() <= node.get("/v1/operator/autopilot/configuration").items()


@row("Reload")
def test_reload_names_settings_that_need_a_restart(server):
    node = server(config={"discovery_max_stale": "7s"})
    node.config["discovery_max_stale"] = "9s"
    node.write_config()
    response = node.request("PUT", "/v1/agent/reload")
    assert response.status == 200 and "discovery_max_stale" in response.text


@row("Settings of unimplemented features")
def test_unimplemented_setting_is_logged(server):
    server(config={"auto_reload_config": True}).wait_logged(f"{UNSUPPORTED}auto_reload_config")


@row("`retry_join` with a provider other than `srv`")
def test_cloud_auto_join_is_ignored(server):
    node = server(start=False)
    node.config["retry_join"] = ["provider=aws tag_key=a tag_value=b", node.server_address]
    node.start()
    node.wait_logged(
        "a DNS name that resolves to all of them. Ignoring this address and using the others"
    )


@row("Template without a result in `client_addr` or `addresses`")
def test_address_template_without_a_result_uses_the_default(server):
    node = server(config={"addresses": {"http": '{{ GetInterfaceIP "nosuch0" }}'}})
    node.wait_logged("matches no address on this machine; using the default")


@row("PTR query for an unknown address, without recursors")
def test_unknown_ptr_is_nxdomain_with_soa(node):
    response = node.query(dns.reversename.from_address("10.9.9.9"), "PTR", use_edns=0)
    assert response.rcode() == dns.rcode.NXDOMAIN
    assert [records.rdtype for records in response.authority] == [dns.rdatatype.SOA]


@row("Node in an unknown datacenter")
@pytest.mark.parametrize("kind", ["SRV", "A"])
def test_node_in_an_unknown_datacenter_is_nxdomain(node, kind):
    assert node.query(f"{node.name}.node.dc9.consul", kind).rcode() == dns.rcode.NXDOMAIN


@row("Recursor that is the server itself")
def test_server_cannot_be_its_own_recursor(server):
    node = server(start=False)
    node.config["recursors"] = [f"{node.host}:{node.dns_port}"]
    node.start(wait=False)
    assert node.wait_exit() != 0
    assert node.logged("recursor")


@row("Zone-aware results")
def test_zone_aware_service_prefers_the_zone_of_the_caller(node):
    zones.register_all(node, "a1 b1", "zoned")
    assert zones.health(node, "passing&zone=b", "zoned") == "b1"


@row("NSID (RFC 5001)")
def test_nsid_is_the_node_name(node):
    nsid = dns.edns.GenericOption(dns.edns.NSID, b"")
    response = node.query("consul.service.consul", use_edns=0, options=[nsid])
    values = [option.to_wire() for option in response.options if option.otype == dns.edns.NSID]
    assert values == [node.name.encode()]


@row("`<hex>.addr` under `alt_domain`")
def test_address_names_use_the_queried_domain(server):
    node = server(config={"alt_domain": "other."})
    node.put(REGISTER, {"Name": "alt", "Port": 7, "Address": "10.0.0.9"})
    assert "0a000009.addr.dc1.other." in answer_text(node.query("alt.service.other", "SRV"))
    [records] = node.query("0a000009.addr.other").answer
    assert (str(records.name), records[0].address) == ("0a000009.addr.other.", "10.0.0.9")


@row("A or AAAA query for a CNAME within the domain")
def test_aaaa_answer_has_no_a_record(node):
    node.put(REGISTER, {"Name": "named", "Address": f"{node.name}.node.consul"})
    for do_bit in (False, True):
        response = node.query("named.service.consul", "AAAA", want_dnssec=do_bit)
        assert node.host not in answer_text(response)


@row("TC bit")
def test_tc_bit_is_not_set_by_default(node):
    for n in range(6):
        node.put(REGISTER, {"Name": "many", "ID": f"many{n}", "Address": f"10.0.0.{n + 10}"})
    response = node.query("many.service.consul")
    assert sum(map(len, response.answer)) == 3 and not response.flags & dns.flags.TC


@row("`snapshot inspect`")
def test_snapshot_inspect_lists_rollcall_tables(node, tmp_path):
    node.put("/v1/event/fire/x")
    node.output("snapshot", "save", tmp_path / "x.snap")
    assert " events " in node.output("snapshot", "inspect", tmp_path / "x.snap")


@row("`services register` with invalid `ports`")
def test_services_register_reports_invalid_ports(node, tmp_path):
    path = tmp_path / "service.hcl"
    path.write_text('service { name = "x" ports = [{ name = "a" port = 1 }] }')
    output = node.output("services", "register", path, status=1)
    assert "One of the Ports must be marked as Default" in output


@row("`version`")
def test_version_depends_on_the_program_name(binary, tmp_path):
    (tmp_path / "consul").symlink_to(binary)
    for program, start in ((binary, "Rollcall v"), (tmp_path / "consul", "Consul v2.1.0\n")):
        assert subprocess.check_output([program, "version"], text=True).startswith(start)


@row("`exec`", "Service mesh and Enterprise commands")
@pytest.mark.parametrize(
    ("command", "hint"),
    [("exec", "ssh or Ansible"), ("connect", "service mesh"), ("license", "Consul Enterprise")],
)
def test_unsupported_command_explains_why(node, command, hint):
    assert hint in node.output(command, status=1)


@row("`troubleshoot ports` without `-ports`")
def test_troubleshoot_ports_defaults_to_the_server_ports(node):
    # The test reads the help, because other programs may be using the default ports.
    result = node.cli("troubleshoot", "ports", "-help")
    text = " ".join((result.stdout + result.stderr).decode().split())
    assert "The default is 8500, 8501, 8600 and 8300." in text
