"""A credential changes."""

from pathlib import Path

from tests.system.chaos.soak.lifecycle import steps
from tests.system.chaos.soak.lifecycle.credentials import replace_file
from tests.system.chaos.soak.lifecycle.gateway import NAME
from tests.system.chaos.soak.lifecycle.production import new_key
from tests.system.chaos.soak.lifecycle.schedule import PARTS, event
from tests.system.chaos.soak.lifecycle.steps import FAILOVER_S, FILES_S
from tests.system.chaos.soak.lifecycle.truth import Wrong
from tests.system.chaos.soak.topology import succeed

KIND = "A credential changes"


def reconnect_test_clients(run):
    """The test's connections and the load balancer read their files only once."""
    for server in run.site.servers:
        server.tls = run.site.operator.context()
    run.applications.balancer.restart()


def restart_and_deploy(run):
    """Open connections outlive their credentials, so make the processes open new ones."""
    for node in run.site.primary.servers:
        steps.restart(run, node)
    host = run.host()
    steps.restart(run, host.node)
    steps.replace_web(run, host)
    steps.replace(run, run.world.kubernetes.pods)


@event(KIND, *PARTS)
def renewed_ca(run):
    """Follows "Rotate the CA" in docs/guides/tls.md, which also renews every certificate."""
    authority = run.site.authority
    old = authority.ca_text
    authority.replace_ca()

    def renew_all():
        for identity in authority.identities.values():
            authority.renew(identity)

    for step in (
        lambda: authority.trust(old + authority.ca_text),
        renew_all,
        lambda: authority.trust(authority.ca_text),
    ):
        step()
        reconnect_test_clients(run)
        run.observe_for(FILES_S + 1)
    restart_and_deploy(run)


@event(KIND, "servers", "hosts")
def renewed_encryption_key(run):
    """Follows "Rotate the encryption key" in docs/guides/tls.md."""
    site, new = run.site, new_key()
    for dc in site.datacenters:
        site.wait_safe_to_restart(dc.servers[0])
        for flag in (f"-install={new}", f"-use={new}", f"-remove={site.keys['encrypt']}"):
            site.operate(dc.servers, "keyring", flag)
    site.keys["encrypt"] = new
    steps.restart(run, run.host().node)  # with the old key in its file
    for node in site.nodes:
        node.config["encrypt"] = new
        node.write_config()


@event(KIND, "gateway", "orders", "shop")
def renewed_token_files(run):
    world = run.world
    for identity in (world.gateway.identity, world.kubernetes.identity):
        steps.replace_token_file(run.site, identity)
    steps.replace_token_file(run.site, run.applications.shop_identity)
    steps.replace(run, world.kubernetes.pods)
    steps.replace(run, run.applications.shop)


@event(KIND, "servers", "hosts")
def renewed_node_tokens(run):
    """The DNS token, and the token that the agents store with each instance of `web`."""
    site, instances = run.site, [steps.web_of(host) for host in run.applications.hosts]
    old, site.dns_token = site.dns_token, site.create_dns_token()
    for node in site.nodes:
        site.set_dns_token(node)
    site.primary.delete_token(old)
    secret, delete_old = steps.replace_token(site, instances[0].secret)
    for instance in instances:
        instance.secret = secret
        instance.register()
    delete_old()
    run.observe_for(3)


@event(KIND, "gateway", "hello")
def expired_gateway_token(run):
    site, identity = run.site, run.world.gateway.identity
    valid, fields = identity.token.read_text(), {"ServiceIdentities": [{"ServiceName": NAME}]}
    expiring = site.primary.create_token(ExpirationTTL="1m", **fields)["SecretID"]
    replace_file(identity.token, expiring)
    run.observe_for(55)
    with (
        run.alarm(site.primary, "gateway_outdated", NAME, "RollcallGatewayBehind") as reported,
        run.excusing(FAILOVER_S, steps.behind_at_gateway(run)),
    ):
        run.observe_for(7)
        steps.replace(run, run.applications.hello)
        reported()
        replace_file(identity.token, valid)


@event(KIND, "servers")
def deleted_dns_token(run):
    """The token was replaced on all servers but one."""
    site, machine = run.site, run.server()
    node, forgotten = machine.node, site.create_dns_token()
    succeed([node], "GET", "/v1/acl/token/self", token=forgotten["SecretID"])
    succeed([node], "PUT", "/v1/agent/token/dns", {"Token": forgotten["SecretID"]})

    def is_refused(mismatch):
        return mismatch.view == ("DNS", node.name) and mismatch.wrong is Wrong.FAILED

    with (
        run.alarm(machine.dc, "dns_token", node.name, "RollcallProblem") as reported,
        run.excusing(0, is_refused),
    ):
        site.primary.delete_token(forgotten)
        reported()
        site.set_dns_token(node)


@event(KIND, "servers")
def half_replaced_certificate(run):
    machine, authority = run.server(), run.site.authority
    name = machine.node.name
    identity = authority.identities[name]
    pair = authority.pki.issue(*identity.flags)
    with run.alarm(machine.dc, "certificate_unreadable", name, "RollcallProblem") as reported:
        replace_file(identity.key, Path(pair[1]).read_text())
        reported()
        identity.install(pair)


@event(KIND, "servers", "hosts")
def expired_agent_certificate(run):
    host, authority = run.host(), run.site.authority
    identity, name = authority.identities[host.node.name], host.node.name
    with run.alarm(host.dc, "cannot_reconnect", name, "RollcallAgentProblem") as reported:
        identity.install(authority.pki.sign(name, "DNS:client.dc1.consul", (-1, 8 / 86400)))
        reported()
        authority.renew(identity)
    steps.restart(run, host.node)
