"""The policy, the token and the files of `rollcall setup app` and `rollcall setup gateway`."""

import itertools
import json
import re
import shlex
import stat

import pytest

from tests.system.setup.hosts import CA

pytestmark = pytest.mark.ci

APPS = "/etc/rollcall/apps"
NODES = 'node_prefix "" { policy = "read" }'


@pytest.fixture(scope="module")
def plain(module_site):
    """A server with the default settings and a DNS name."""
    return module_site.cluster(1, "-dns-name=registry.example.com")[0]


@pytest.fixture(scope="module")
def strict(module_site):
    """The server of another cluster, which requires client certificates."""
    host = module_site.host(2)
    host.output("rollcall setup init -servers=10.0.0.2 -client-certificates")
    host.setup_server(host.path("cluster.secret").read_text())
    host.start()
    host.output("rollcall setup finish")
    return host


def operate(host, script):
    return host.output(f"export CONSUL_HTTP_TOKEN_FILE=operator.token\n{script}")


def variables(host, path):
    lines = host.path(path).read_text().splitlines()
    return dict(line.split("=", 1) for line in lines if not line.startswith("#"))


def rules(host, policy):
    text = operate(host, f"rollcall acl policy read -name={policy} -format=json")
    return json.loads(text)["Rules"].splitlines()


def listed(host, kind, name):
    """Return the policies or tokens of an application."""
    objects = json.loads(operate(host, f"rollcall acl {kind} list -format=json"))
    return [o for o in objects if o["Description"] == f"Application {name} (rollcall setup)"]


def mode(host, path):
    return stat.S_IMODE(host.path(path).stat().st_mode)


def register(host, path, name):
    command = f"rollcall services register -name={shlex.quote(name)} -port=80"
    return host.run(f"set -a; . {path}; {command}").returncode == 0


def test_files_and_rules(plain):
    output = plain.output("umask 077; rollcall setup app -service=orders -calls=stock,payments")
    values = variables(plain, f"{APPS}/orders.env")
    token = values["CONSUL_HTTP_TOKEN"]
    assert values == {
        "CONSUL_HTTP_ADDR": "https://registry.example.com:8501",
        "ROLLCALL_HTTP_ADDR": "https://10.0.0.1:8501",
        "CONSUL_HTTP_TOKEN": token,
        "CONSUL_CACERT": f"{APPS}/orders-ca.pem",
        "SPRING_CLOUD_CONSUL_SCHEME": "https",
        "SPRING_CLOUD_CONSUL_HOST": "registry.example.com",
        "SPRING_CLOUD_CONSUL_PORT": "8501",
        "CONSUL_TOKEN": token,
    }
    assert token not in output
    assert f"EnvironmentFile={APPS}/orders.env\n" in output
    assert plain.path(values["CONSUL_CACERT"]).read_text() == plain.path(CA).read_text()
    modes = [mode(plain, f"{APPS}/{name}") for name in ("", "orders.env", "orders-ca.pem")]
    assert modes == [0o755, 0o600, 0o644]
    assert rules(plain, "app-orders") == [
        'service "orders" { policy = "write" }',
        'service "payments" { policy = "read" }',
        'service "stock" { policy = "read" }',
        NODES,
    ]
    assert register(plain, f"{APPS}/orders.env", "orders")
    assert not register(plain, f"{APPS}/orders.env", "stock")
    curl = 'curl -sf --resolve registry.example.com:8501:10.0.0.1 --cacert "$CONSUL_CACERT"'
    plain.output(f'. {APPS}/orders.env; {curl} "$CONSUL_HTTP_ADDR/v1/status/leader"')


def test_gateway_rules(plain):
    assert "-gateway=edge-1" in plain.output("rollcall setup gateway -name=edge-1")
    assert rules(plain, "gateway-edge-1") == [
        'service "edge-1" { policy = "write" }',
        'service_prefix "" { policy = "read" }',
        NODES,
    ]
    assert "its first line is not" in plain.error("rollcall setup app -service=edge-1")


def test_repeat_changes_only_the_calls_that_it_names(plain):
    command = "rollcall setup app -service=cart"
    plain.output(f"{command} -calls=a -calls=b")
    before = plain.path(f"{APPS}/cart.env").read_text()
    for flags in ("", "'-calls=b, A,Cart,a'"):
        output = plain.output(f"{command} {flags}")
        assert [line.split()[0] for line in output.split("\n\n")[0].splitlines()] == ["Kept"] * 4
        assert "look up a, b\n" in output
    for flags, changes in [
        ("-calls=b,c", ["Added read access to c", "Removed read access to a"]),
        ("-calls-all", ["Added read access to all other services"]),
        ("-calls=d", ["Removed read access to all other services"]),
        ("-calls=", ["Removed read access to d"]),
    ]:
        assert re.findall(r"^  (\w.*)", plain.output(f"{command} {flags}"), re.M) == changes
    assert "Kept the token" in plain.output("rollcall setup app -service=CART")
    assert rules(plain, "app-cart") == ['service "cart" { policy = "write" }', NODES]
    assert plain.path(f"{APPS}/cart.env").read_text() == before
    assert len(listed(plain, "policy", "cart")) == len(listed(plain, "token", "cart")) == 1


def test_repeat_accepts_a_file_with_crlf(plain):
    plain.output("rollcall setup app -service=crlf")
    file = plain.path(f"{APPS}/crlf.env")
    content = file.read_bytes() + b"OWN=1\n"
    file.write_bytes(content.replace(b"\n", b"\r\n"))
    assert "Kept the token" in plain.output("rollcall setup app -service=crlf")
    assert file.read_bytes() == content


def test_policies_of_an_operator_are_kept(plain):
    keys = 'key_prefix "x/" { policy = "read" }'
    operate(plain, f"rollcall acl policy create -name=app-mine -rules='{keys}'")
    assert "its description is not" in plain.error("rollcall setup app -service=mine")
    assert rules(plain, "app-mine") == [keys]
    assert listed(plain, "token", "mine") == []

    plain.output("rollcall setup app -service=edited")
    edited = [*rules(plain, "app-edited"), keys]
    text = shlex.quote("\n".join(edited))
    operate(plain, f"rollcall acl policy update -name=app-edited -rules={text}")
    assert "were edited" in plain.error("rollcall setup app -service=edited -calls=a")
    assert "were edited" in plain.output("rollcall setup app -service=edited")
    assert rules(plain, "app-edited") == edited


def test_deleted_policy_is_linked_again(plain):
    plain.output("rollcall setup app -service=relinked")
    operate(plain, "rollcall acl policy delete -name=app-relinked")
    output = plain.output("rollcall setup app -service=relinked")
    assert "Added the policy to the token" in output
    assert f"Kept {APPS}/relinked.env" in output
    assert register(plain, f"{APPS}/relinked.env", "relinked")


def test_replaced_token_keeps_the_changes_of_an_operator(plain):
    path = f"{APPS}/rotated.env"
    plain.output("rollcall setup app -service=rotated")
    plain.output(f"echo DATABASE=db >>{path}; chown nobody:nogroup {path}; chmod 644 {path}")
    [old] = listed(plain, "token", "rotated")
    operate(plain, f"rollcall acl token clone -id={old['AccessorID']}")
    output = plain.output("rollcall setup app -service=rotated")
    assert f"Updated {path}" in output and "Switched to the token" in output
    operate(plain, f"rollcall acl token delete -id={old['AccessorID']}")
    assert register(plain, path, "rotated")
    assert variables(plain, path)["DATABASE"] == "db"
    assert plain.output(f"stat -c '%U:%G %a' {path}") == "nobody:nogroup 640\n"


def test_unusual_names_get_separate_credentials(plain):
    names = ["a.b", "a_b", "a b", "../a'b", "-größe", "x" * 200, "x" * 199]
    paths = []
    for name in names:
        command = f"rollcall setup app -service={shlex.quote(name)} -calls=a.c"
        paths.append(re.search("EnvironmentFile=(.*)", plain.output(command))[1])
        assert plain.output(command).startswith("Kept the policy")
        assert re.fullmatch(rf"{APPS}/\w[\w.-]*\.env", paths[-1], re.ASCII)
    for name, path, other in zip(names, paths, paths[1:] + paths[:1], strict=True):
        assert register(plain, path, name)
        assert not register(plain, other, name)


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ("", "Missing -service"),
        ("-service=Consul", "the service of the servers"),
        ("-service=", "not a supported name"),
        ("""-service='a" { policy = "write" } acl = "write'""", "not a supported name"),
        ("-service=$'a\\nb'", "not a supported name"),
        ("-service=$'\\xff'", "not a supported name"),
        ("-service=bad -calls='a\\'", "not a supported name"),
        ("-service=bad -calls='${a}'", "not a supported name"),
        ("-service=bad -calls='*'", "pass -calls-all"),
        ("-service=bad -calls=a -calls-all", "either -calls or -calls-all"),
        ("-service=bad -out=-", "must name the environment file"),
        ("-service=bad -out=/root/", "must name the environment file"),
        ("-service=bad -out=bad-ca.pem", "must name the environment file"),
        ("-service=bad -out=/dev/stdout", "must name a regular file"),
        ("-service=bad -out=cluster.secret", "its first line is not"),
        ("-service=bad -out='a b/bad.env'", "would read"),
        ("-service=bad -install-dir='/$HOME'", "would read"),
        ("-service=bad -install-dir=etc", "must be an absolute path"),
        ("-service=bad -token=00000000-0000-0000-0000-000000000001", "needs a management token"),
    ],
)
def test_invalid_input_changes_nothing(plain, flags, message):
    state = f"rollcall acl policy list; rollcall acl token list; mkdir -p {APPS}; ls . {APPS}"
    before = operate(plain, state)
    assert message in plain.error(f"rollcall setup app {flags}")
    assert operate(plain, state) == before


def test_paths(plain):
    assert "Other users cannot read" in plain.output("rollcall setup app -service=p -out=p.env")
    assert variables(plain, "p.env")["CONSUL_CACERT"] == "/root/p-ca.pem"
    output = plain.output("rollcall setup app -service=p -out=p.env -install-dir=/run/p/")
    assert variables(plain, "p.env")["CONSUL_CACERT"] == "/run/p/p-ca.pem"
    assert "EnvironmentFile=/run/p/p.env" in output
    assert "Other users" not in output

    plain.output("mkdir other; echo mine >other/p-ca.pem")
    assert "not this cluster's CA" in plain.error("rollcall setup app -service=p -out=other/p.env")
    assert plain.output("cat other/*") == "mine\n"


def test_repeat_keeps_the_connection_and_the_directory(plain):
    command, path = "rollcall setup app -service=mode", f"{APPS}/mode.env"
    plain.output(f"{command} -install-dir=/run/mode")
    assert "EnvironmentFile=/run/mode/mode.env" in plain.output(command)
    assert variables(plain, path)["CONSUL_CACERT"] == "/run/mode/mode-ca.pem"
    assert "now connects to the client agent" in plain.output(f"{command} -agent")
    assert f"Kept {path}" in plain.output(f"{command} -calls=a")

    # The first run has left a CA file, which a rotation makes outdated.
    plain.output(f"cd $(mktemp -d); rollcall tls ca create; cp *-ca.pem {APPS}/mode-ca.pem")
    assert "now connects to the servers" in plain.output(f"{command} -agent=false")
    assert register(plain, path, "mode")


def test_agent_needs_one_file(strict):
    strict.output("rollcall setup app -service=local -agent -out=local/local.env")
    assert strict.output("ls local") == "local.env\n"
    values = variables(strict, "local/local.env")
    assert values["CONSUL_HTTP_ADDR"] == "http://127.0.0.1:8500"
    assert values.keys().isdisjoint({"ROLLCALL_HTTP_ADDR", "CONSUL_CACERT", "CONSUL_CLIENT_CERT"})


def test_client_certificate_is_renewed_when_due(strict):
    command = "rollcall setup app -service=orders"
    cert, key = f"{APPS}/orders.pem", f"{APPS}/orders-key.pem"
    output = strict.output(command)
    end = strict.output(f"date -uI -d \"$(openssl x509 -in {cert} -noout -enddate | cut -d= -f2)\"")
    assert f"expires on {end.strip()}." in output
    assert f"chown USER {key}" in output
    assert "PRIVATE KEY" not in output
    assert (mode(strict, cert), mode(strict, key)) == (0o644, 0o600)
    names = strict.output(f"openssl x509 -in {cert} -noout -subject -ext subjectAltName")
    assert re.findall(r"(?:= |DNS:|IP Address:)([\w.-]+)", names) == [
        "app-orders",
        "app-orders.client.dc1.consul",
    ]
    for days, verb in ((91, "Kept"), (89, "Updated")):
        signer = f"-CA {CA} -CAkey /etc/rollcall/ca/consul-agent-ca-key.pem"
        request = f"openssl req -new -key {key} -subj /CN=app-orders"
        strict.output(f"{request} | openssl x509 -req {signer} -days {days} -out {cert}")
        output = strict.output(command)
        assert f"{verb} {cert}\n" in output
        assert f"Kept {key}\n" in output
    strict.output(f"openssl x509 -in {cert} -checkend {364 * 86400}")
    assert register(strict, f"{APPS}/orders.env", "orders")
    # The certificate of this service would have the name of the other service's CA file.
    assert "is not a certificate for" in strict.error("rollcall setup app -service=orders-ca")


@pytest.mark.long
@pytest.mark.parametrize("call", ["rename,renameat,renameat2", "fsync", "sendto,sendmsg,write"])
def test_killed_command_can_be_repeated(strict, call):
    for count in itertools.count(1):
        name = f"{call[:5]}-{count}"
        command = f"rollcall setup app -service={name} -calls=stock -out={name}/a.env"
        inject = f"strace -o /dev/null -e inject={call}:signal=KILL:when={count}"
        status = strict.run(f"{inject} {command} || exit").returncode
        assert status in (0, 137, -9)
        strict.output(command)
        assert len(listed(strict, "policy", name)) == len(listed(strict, "token", name)) == 1
        files = ["a.env", f"{name}-ca.pem", f"{name}-key.pem", f"{name}.pem"]
        assert strict.output(f"ls -A {name}").split() == files
        assert register(strict, f"{name}/a.env", name)
        if status == 0:
            break
    assert count > 4


TLS = {"ca_file": "/root/consul-agent-ca.pem", "cert_file": "/root/dc1-server-consul-0.pem"}
TLS |= {"key_file": "/root/dc1-server-consul-0-key.pem"}
HTTPS = {"client_addr": "0.0.0.0", "ports": {"http": -1, "https": 9501}, "tls": {"https": TLS}}


def start_by_hand(site, settings):
    """Start a server without `rollcall setup`. Its certificate lacks its address, as in Consul."""
    host = site.host(1)
    config = {"server": True, "bootstrap_expect": 1, "bind_addr": host.address, "data_dir": "data"}
    token = "5e1b6c1e-8f0a-4f6e-9d57-0c1f4a7b2d33"
    acl = {"enabled": True, "default_policy": "deny", "tokens": {"initial_management": token}}
    host.output("mkdir conf; cat >conf/a.json", json.dumps({**config, "acl": acl, **settings}))
    host.output("rollcall tls ca create; rollcall tls cert create -server")
    host.output("systemd-run --same-dir rollcall agent -config-dir=conf")
    host.wait_for("rollcall setup app -config-dir=conf -service=probe -agent")
    return host


@pytest.mark.parametrize(
    ("settings", "address", "warning"),
    [
        ({}, "http://127.0.0.1:8500", "works only on a server"),
        ({"client_addr": "0.0.0.0"}, "http://10.0.0.1:8500", "unencrypted"),
        (HTTPS, "https://10.0.0.1:9501", ""),
    ],
    ids=["loopback", "http", "https"],
)
def test_cluster_that_was_set_up_by_hand(site, settings, address, warning):
    host = start_by_hand(site, settings)
    result = host.run("rollcall setup app -config-dir=conf -service=orders")
    assert warning in result.stderr if warning else result.stderr == ""
    assert variables(host, f"{APPS}/orders.env")["CONSUL_HTTP_ADDR"] == address
    assert register(host, f"{APPS}/orders.env", "orders")


def test_repeat_without_readable_secrets(site):
    [host] = site.init(1)
    host.setup_server(site.secrets)
    host.output("cat >/etc/rollcall.d/acl.json", '{"acl": {"readable_secrets": false}}')
    host.start()
    site.finish()
    host.output("rollcall setup app -service=orders")
    assert f"Kept {APPS}/orders.env" in host.output("rollcall setup app -service=orders")
    assert "do not return its secret" in host.error("rollcall setup app -service=orders -out=a.env")
    assert "do not return its secret" in host.error("rollcall setup finish -token-out=copy.token")
    assert "Wrote copy.token" in host.operator("setup finish -token-out=copy.token")
    assert host.path("copy.token").read_text().strip() == site.token


def test_client_certificate_from_an_offline_ca(site):
    host = start_by_hand(site, {**HTTPS, "tls": {"https": {**TLS, "verify_incoming": True}}})
    command = "rollcall setup app -config-dir=conf -service=orders"
    assert f"from your CA as {APPS}/orders.pem" in host.error(command)
    host.output("rollcall tls cert create -client -days=10")
    host.output(f"for s in .pem -key.pem; do mv dc1-client-consul-0$s {APPS}/orders$s; done")
    assert "does not renew it" in host.output(command)
    assert register(host, f"{APPS}/orders.env", "orders")
