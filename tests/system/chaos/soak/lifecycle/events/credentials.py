"""A credential changes."""

import ssl
from pathlib import Path

from cryptography import x509

from tests.support.harness import until
from tests.system.chaos.soak.lifecycle import steps
from tests.system.chaos.soak.lifecycle.credentials import replace_file
from tests.system.chaos.soak.lifecycle.gateway import NAME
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


def finish_rotation_step(run):
    reconnect_test_clients(run)
    run.observe_for(FILES_S + 1)
    run.site.check_certificates()


@event(KIND, *PARTS)
def renewed_ca(run):
    """The rotation also renews every certificate."""
    for _ in run.site.rotate_ca():
        finish_rotation_step(run)
    restart_and_deploy(run)


@event(KIND, *PARTS, variants=("setup",))
def invitation_during_ca_rotation(run):
    """After each step but the last, a server is rebuilt and an agent gets new credentials."""
    site = run.site
    for step, _ in enumerate(site.rotate_ca()):
        finish_rotation_step(run)
        if step < 2:
            node, host = run.choose(site.primary.servers), run.host()
            site.wait_safe_to_restart(node)
            with steps.unreachable(run, node):
                node.stop()
                site.reinstall_server(node)
                steps.start_node(node)
            site.wait_safe_to_restart(node)
            site.set_up_agent(host.node, "-replace")
            steps.restart(run, host.node)
    restart_and_deploy(run)


@event(KIND, "servers", variants=("setup",))
def automatic_renewal(run):
    """The certificate enters its last 90 days, and no operator acts."""
    machine = run.server()

    def presented():
        text = ssl.get_server_certificate((machine.address, 8501), timeout=5)
        return x509.load_pem_x509_certificate(text.encode())

    with run.site.timers_paused:
        aged = machine.age_certificate(days=280)
        until("the aged certificate", lambda: presented() == aged, interval_s=0.5)
    until("the renewed certificate", lambda: presented() != aged, interval_s=0.5)
    assert (presented().not_valid_after - aged.not_valid_after).days >= 279
    run.site.check_certificates()


@event(KIND, "servers", "hosts")
def renewed_encryption_key(run):
    site = run.site
    site.rotate_key()
    steps.restart(run, run.host().node)  # with the old key in its file
    for node in site.nodes:
        site.configure_key(node, "encrypt", site.keys["encrypt"])


@event(KIND, "gateway", "orders", "shop")
def renewed_token_files(run):
    world = run.world
    for client in (world.gateway, world.kubernetes):
        run.site.replace_client_token(client.identity)
    run.site.replace_client_token(run.applications.shop_identity)
    steps.replace(run, world.kubernetes.pods)
    steps.replace(run, run.applications.shop)


@event(KIND, "servers", "hosts")
def renewed_node_tokens(run):
    """The DNS token, and the token that the agents store with each instance of `web`."""
    site, instances = run.site, [each for each in run.world.instances if each.service == "web"]
    site.replace_dns_token()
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


@event(KIND, "servers", "hosts", variants=("upgraded",))  # other agents have no certificate
def expired_agent_certificate(run):
    host, authority = run.host(), run.site.authority
    identity, name = authority.identities[host.node.name], host.node.name
    with run.alarm(host.dc, "cannot_reconnect", name, "RollcallAgentProblem") as reported:
        identity.install(authority.pki.sign(name, "DNS:client.dc1.consul", (-1, 8 / 86400)))
        reported()
        authority.renew(identity)
    steps.restart(run, host.node)
