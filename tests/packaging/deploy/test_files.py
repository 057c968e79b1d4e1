"""The start commands, configurations, manifests, Helm chart and systemd unit in deploy/ work.

The commands of containers run as plain processes, with local paths and addresses.
"""

import json
import os
import re
import shutil
import socket
import subprocess
from pathlib import Path

import dns.exception
import dns.message
import dns.query
import pytest

from tests.packaging.deploy.shipped import (
    BARE_CONFIG,
    DEPLOY,
    by_kind,
    load_yaml,
    manifests,
    run,
)
from tests.support.harness import MANAGEMENT_TOKEN, ROOT, until
from tests.support.ports import free_subnet
from tests.support.programs import conda_program, require

pytestmark = [pytest.mark.release, pytest.mark.long]

SINGLE_SERVER = ["-server", "-ui", "-bootstrap-expect=1", "-client=0.0.0.0"]
KEY = "a2tra2tra2tra2tra2tra2tra2tra2tra2tra2tra2s="
OWN_SECRET = {"credentials": {"secret": "rollcall-credentials"}}
CONFIG_DIR, DATA_DIR = "-config-dir=etc", "-data-dir=DATA"
# The container's command, its environment, and the arguments that the program must receive.
ENTRYPOINT_CASES = {
    "agent": (["agent", *SINGLE_SERVER], {}, ["agent", CONFIG_DIR, DATA_DIR, *SINGLE_SERVER]),
    "consul-agent": (
        ["consul", "agent", *SINGLE_SERVER],
        {},
        ["agent", CONFIG_DIR, DATA_DIR, *SINGLE_SERVER],
    ),
    "flags-only": (SINGLE_SERVER, {}, ["agent", CONFIG_DIR, DATA_DIR, *SINGLE_SERVER]),
    "dev": (["agent", "-dev"], {}, ["agent", CONFIG_DIR, "-dev"]),
    "explicit-directories": (
        ["agent", "-data-dir", "x", "--config-dir=y"],
        {},
        ["agent", "-data-dir", "x", "--config-dir=y"],
    ),
    "bind-interface": (
        ["agent"],
        {"CONSUL_BIND_INTERFACE": "eth0"},
        ["agent", '-bind={{ GetInterfaceIP "eth0" }}', CONFIG_DIR, DATA_DIR],
    ),
    "version": (["--version"], {}, ["--version"]),
    "other-command": (["kv", "get", "a b"], {}, ["kv", "get", "a b"]),
}
ALL_CHART_VALUES = """
replicas: 5
tls: {secret: rollcall-tls}
xds: {plain: true, tls: true}
config:
  log_json: false
  raft_snapshot_threshold: 1000000
  acl: {enabled: true, tokens: {initial_management: t-1}}
configSecret: more
service: {clusterIP: 10.96.0.53, ipFamilyPolicy: PreferDualStack, annotations: {a: b}}
topologySpread: [{topologyKey: topology.kubernetes.io/zone}]
affinity: {nodeAffinity: {}}
priorityClassName: high
serviceAccountName: registry
image: {pullSecrets: [{name: registry}]}
podLabels: {team: a}
podAnnotations: {note: b}
env: [{name: TZ, value: UTC}]
volumes: [{name: extra, emptyDir: {}}]
volumeMounts: [{name: extra, mountPath: /extra}]
serviceMonitor: {enabled: true, labels: {release: prometheus}, tokenSecret: token}
alerts: {enabled: true}
fallbackService: {clusterIP: 10.96.0.54}
api: {clientSecret: client}
sync:
  {enabled: true, cluster: a, namespaces: [b], namespaceRoles: true, tokenSecret: c, tag: d,
   expireAfter: 5m, priorityClassName: high}
backup:
  enabled: true
  history: true
  tokenSecret: e
  upload:
    {image: f, args: [g], env: [{name: HOME, value: /h}], volumeMounts: [{name: i, mountPath: /h}]}
  volumes: [{name: i, emptyDir: {}}]
  serviceAccountName: j
  podLabels: {k: l}
  podAnnotations: {m: o}
  nodeSelector: {p: q}
  tolerations: [{operator: Exists}]
  priorityClassName: high
"""
RESTRICTED_VOLUME_TYPES = {
    *("configMap", "csi", "downwardAPI", "emptyDir"),
    *("ephemeral", "persistentVolumeClaim", "projected", "secret"),
}
VALUES_ADDED_LATER = """
service podDisruptionBudget serviceMonitor alerts podLabels podAnnotations env volumes volumeMounts
topologySpread affinity priorityClassName serviceAccountName configSecret
fullnameOverride servers fallbackService api sync backup xds
"""


def replace_values(args, replacements):
    parts = (arg.rpartition("=") for arg in args)
    return [flag + equals + replacements.get(value, value) for flag, equals, value in parts]


def start_commands(cluster, commands, hostnames, config="{}", env=None):
    """Start a server with each command, and wait until the servers have formed a cluster."""
    servers = cluster(len(commands), start=False, own_addresses=True, config=BARE_CONFIG)
    addresses = {name: node.host for name, node in zip(hostnames, servers, strict=True)}
    for node, (subcommand, *args) in zip(servers, commands, strict=True):
        assert subcommand == "agent"
        config_dir = node.directory / "etc"
        config_dir.mkdir()
        (config_dir / "rollcall.json").write_text(config)
        local = {
            "0.0.0.0": node.host,
            "/var/lib/rollcall": str(node.data_dir),
            "/etc/rollcall.d": str(config_dir),
        }
        node.args = replace_values(args, addresses | local)
        node.env = env or {}
        node.start(wait=False)

    def knows_all_peers(node):
        response = node.request("GET", "/v1/status/peers")
        return response.status == 200 and len(response.json()) == len(servers)

    until("a cluster", lambda: all(map(knows_all_peers, servers)))
    return servers


def compose_services():
    [compose] = load_yaml((DEPLOY / "container/compose.yaml").read_text())
    return list(compose["services"].values())


def compose_environment(service, **variables):
    """Return the environment of a service, with these values in place of ${NAME}."""
    return {
        name: re.sub(r"\$\{(\w+)[^}]*\}", lambda match: variables[match[1]], value)
        for name, value in service["environment"].items()
    }


def rendered_pod(documents, kind="StatefulSet"):
    return by_kind(documents)[kind]["spec"]["template"]


def settings_of(documents, kind="StatefulSet"):
    return rendered_pod(documents, kind)["metadata"]["annotations"]["rollcall/settings"]


def test_image_command_starts_a_server_that_passes_the_health_check(cluster, binary):
    text = (DEPLOY / "container/Containerfile").read_text()
    commands = re.findall(r"^(?:HEALTHCHECK .* )?CMD (\[.*\])$", text, re.MULTILINE)
    health_check, command = map(json.loads, commands)
    command += ["-data-dir=/var/lib/rollcall", "-config-dir=/etc/rollcall.d"]
    config = json.dumps({"acl": {"enabled": True, "default_policy": "deny"}})
    [node] = start_commands(cluster, [command], ["localhost"], config)
    run(binary, *health_check[1:], env={**os.environ, "ROLLCALL_HTTP_ADDR": node.host})


@pytest.mark.parametrize(
    ("command", "env", "expected"), ENTRYPOINT_CASES.values(), ids=ENTRYPOINT_CASES
)
def test_entrypoint_translates_the_command(tmp_path, command, env, expected):
    (tmp_path / "etc").mkdir()
    (tmp_path / "rollcall").write_text('#!/bin/sh\nprintf "%s\\n" "$@"\n')
    (tmp_path / "rollcall").chmod(0o755)
    defaults = {
        "PATH": f"{tmp_path}:/usr/bin:/bin",
        "ROLLCALL_DATA_DIR": "DATA",
        "ROLLCALL_CONFIG_DIR": "etc",
        "CONSUL_DIR": "none",
        "CONSUL_DISABLE_PERM_MGMT": "1",
    }
    output = run("sh", DEPLOY / "container/entrypoint", *command, env=defaults | env, cwd=tmp_path)
    assert output.splitlines() == expected


def test_compose_services_form_a_closed_cluster_that_resolves_names(cluster):
    services = compose_services()
    env = compose_environment(
        services[0], ROLLCALL_ENCRYPT=KEY, ROLLCALL_MANAGEMENT_TOKEN=MANAGEMENT_TOKEN
    )
    commands, hostnames = ([s[field] for s in services] for field in ("command", "hostname"))
    query = dns.message.make_query("consul.service.consul", "A")
    for node in start_commands(cluster, commands, hostnames, env=env):
        until("DNS", lambda n=node: dns.query.tcp(query, n.host, port=8600, timeout=30).answer)
        assert node.request("PUT", "/v1/kv/a", "1", token="").status == 403
        assert node.request("PUT", "/v1/kv/a", "1", token=MANAGEMENT_TOKEN).status == 200


def test_container_guide_creates_private_and_ignored_secrets_once(tmp_path):
    page = (ROOT / "docs/guides/containers.md").read_text()
    stand_ins = "umask 022; docker() { :; }; uuidgen() { cat /proc/sys/kernel/random/uuid; }\n"
    contents = {}
    for block in re.findall(r"```sh\n(.*?)```", page, re.DOTALL) * 2:
        run("sh", "-ec", stand_ins + block, cwd=tmp_path)
        for path in tmp_path.iterdir():
            assert contents.setdefault(path.name, path.read_text()) == path.read_text()
            assert path.stat().st_mode & 0o077 == 0
    assert set(contents) == {".env", "management.token"}
    for name in contents:
        assert name in (ROOT / ".gitignore").read_text().splitlines()
        assert f"**/{name}" in (ROOT / ".dockerignore").read_text().splitlines()


def test_configuration_files_are_valid(binary):
    for_other_programs = {"dist", "helm", "monitoring"}
    files = DEPLOY.rglob("*.json")
    paths = [path for path in files if path.relative_to(DEPLOY).parts[0] not in for_other_programs]
    assert len(paths) >= 4
    for path in paths:
        run(binary, "validate", path)


def test_compose_configuration_is_valid(binary):
    for service in compose_services():
        flags = [*service["command"][1:], "-data-dir=/var/lib/rollcall", "-advertise=127.0.0.1"]
        run(binary, "validate", *flags)


def check_schemas(documents):
    node = require("node")
    run(ROOT / "tests/interop/e2e/install")
    env = {**os.environ, "NODE_PATH": str(ROOT / "build/e2e/node_modules")}
    run(node, Path(__file__).with_name("kubernetes.js"), env=env, input=json.dumps(documents))


def test_manifests_match_the_kubernetes_schemas():
    check_schemas(manifests())


def test_schema_check_rejects_an_unknown_field():
    document = manifests()[0]
    document["metadata"]["label"] = {}
    with pytest.raises(AssertionError, match='"label"'):
        check_schemas([document])


def render_chart(values):
    """Render the chart with the Secret of the plain manifest, so that no value is random."""
    values = OWN_SECRET | values
    command = [conda_program("helm"), "template", "rollcall", DEPLOY / "helm/rollcall", "-f", "-"]
    return load_yaml(run(*command, input=json.dumps(values)))


def test_chart_defaults_render_the_manifests():
    assert render_chart({}) == manifests()


def test_manifests_have_no_secret_and_do_not_start_without_one():
    assert "Secret" not in by_kind(manifests())
    assert '"optional"' not in json.dumps(manifests())
    assert json.loads(settings_of(manifests()))["acl"]["default_policy"] == "deny"


def test_chart_generates_other_credentials_for_each_installation():
    first, second = (by_kind(render_chart({"credentials": None}))["Secret"] for _ in range(2))
    assert len({*first["data"].values(), *second["data"].values()}) == 12


def test_chart_gives_each_workload_only_its_own_credentials():
    values = {"client": {"enabled": True}, "sync": {"enabled": True, "cluster": "a"}}
    documents = render_chart(values | {"serviceMonitor": {"enabled": True}})
    check_schemas(documents)
    expected = {
        "StatefulSet": {"encrypt", "encrypt-servers", "management-token"},
        "DaemonSet": {"encrypt", "agent-token"},
        "Deployment": {"sync-token"},
        "ServiceMonitor": {"monitor-token"},
    }
    for kind, keys in expected.items():
        text = json.dumps(by_kind(documents)[kind])
        assert set(re.findall(r'"key": "(encrypt[-\w]*|\w+-token)"', text)) == keys


def test_chart_scrapes_the_services_in_a_job_of_their_own():
    def endpoints(**values):
        monitor = {"enabled": True, "tokenSecret": "token", **values}
        rendered = by_kind(render_chart({"serviceMonitor": monitor}))
        return rendered["ServiceMonitor"]["spec"]["endpoints"]

    servers, services = endpoints()
    assert services["path"] == "/v1/x/metrics/services"
    assert services["authorization"] == servers["authorization"]
    labels = {rule["targetLabel"]: rule.get("replacement") for rule in services["relabelings"]}
    assert labels == {"instance": None, "job": "$1-services", "rollcall_scrape": "services"}
    assert endpoints(services=False) == [servers]


@pytest.mark.parametrize(
    ("xds", "ports"),
    [
        (None, {}),
        ({"plain": True}, {"xds": 8504}),
        ({"tls": True}, {"xds-tls": 8505}),
        ({"plain": True, "tls": True}, {"xds": 8504, "xds-tls": 8505}),
    ],
    ids=["older-values", "plain", "tls", "both"],
)
@pytest.mark.parametrize("kind", ["StatefulSet", "DaemonSet"])
def test_chart_opens_the_xds_ports_of_one_workload(kind, xds, ports):
    def xds_ports(entries, field):
        return {each["name"]: each.get(field) for each in entries if "xds" in each["name"]}

    values = {"tls": {"secret": "a"}, "xds": None}
    values["client"] = {"enabled": True, "caSecret": "b", "xds": None}
    (values if kind == "StatefulSet" else values["client"])["xds"] = xds
    documents = render_chart(values)
    check_schemas(documents)
    for workload in ("StatefulSet", "DaemonSet"):
        expected, is_server = ports if workload == kind else {}, workload == "StatefulSet"
        settings = {"http": -1, "https": 8501} if is_server else {}
        settings |= {name.replace("-", "_"): port for name, port in expected.items()}
        assert json.loads(settings_of(documents, workload)).get("ports", {}) == settings
        [container] = rendered_pod(documents, workload)["spec"]["containers"]
        assert xds_ports(container["ports"], "containerPort") == expected
        host_ports = dict.fromkeys(expected) if is_server else expected
        assert xds_ports(container["ports"], "hostPort") == host_ports
        certifies_host = '-hcl=auto_encrypt { ip_san = ["$(HOST_IP)"] }' in container["args"]
        assert certifies_host == (not is_server and "xds-tls" in expected)

    for service in (each for each in documents if each["kind"] == "Service"):
        is_published = kind == "StatefulSet" and service["metadata"]["name"] == "rollcall"
        expected = ports if is_published else {}
        assert xds_ports(service["spec"]["ports"], "port") == expected
        assert xds_ports(service["spec"]["ports"], "targetPort") == {n: n for n in expected}


def test_chart_settings_sort_before_every_file_of_a_secret():
    volumes = {v["name"]: v for v in rendered_pod(manifests())["spec"]["volumes"]}
    [file] = volumes["config"]["projected"]["sources"][0]["downwardAPI"]["items"]
    assert file["path"] < min("-._0Aa")  # the kinds of character in a Secret's keys


def test_chart_rejects_a_setting_that_its_flags_would_override():
    render_chart({"config": {"server": True, "bootstrap_expect": 3, "client_addr": "0.0.0.0"}})
    for key, value in {"data_dir": "/data", "bootstrap_expect": 1, "server": False}.items():
        with pytest.raises(AssertionError, match=f"config.{key} is"):
            render_chart({"config": {key: value}})
    with pytest.raises(AssertionError, match=r"client\.config\.node_name is"):
        render_chart({"client": {"enabled": True, "config": {"node_name": "a"}}})


def test_chart_accepts_the_values_of_an_older_release():
    """`helm upgrade --reuse-values` does not add the defaults of new values."""
    values = {**dict.fromkeys(VALUES_ADDED_LATER.split()), "tls": {"servers": None, "http": None}}
    assert render_chart(values) == manifests()


def test_chart_renders_valid_manifests_with_all_values(binary, tmp_path):
    [values] = load_yaml(ALL_CHART_VALUES)
    documents = render_chart(values)
    check_schemas([*documents, *render_chart({"serviceMonitor": {"enabled": True}})])
    rendered = by_kind(documents)
    assert "ServiceMonitor" in rendered
    assert "PrometheusRule" in rendered  # test_cluster_rules.py evaluates its rules
    assert "t-1" not in json.dumps([rendered["ConfigMap"], rendered["StatefulSet"]])

    secret = rendered["Secret"]["stringData"]["values.json"]
    assert json.loads(secret) == values["config"]
    (tmp_path / "rollcall.json").write_text(settings_of(documents))
    (tmp_path / "values.json").write_text(secret)
    run(binary, "validate", "-quiet", tmp_path)


@pytest.mark.parametrize(
    ("name", "values"),
    [
        ("replica", {"replica": 3}),
        ("servers", {"tls": {"servers": "maybe"}}),
        ("replicas", {"replicas": "three"}),
        ("retry_join", {"servers": {"enabled": False}, "client": {"enabled": True}}),
        ("sync.cluster", {"sync": {"enabled": True}}),
        ("sync.namespaces", {"sync": {"enabled": True, "cluster": "a", "namespaceRoles": True}}),
        ("expireAfter", {"sync": {"expireAfter": "5 minutes"}}),
        ("backup.upload", {"backup": {"enabled": True, "upload": {"image": "rclone"}}}),
        ("xds.tls requires", {"xds": {"tls": True}}),
        ("client.xds.tls requires", {"client": {"enabled": True, "xds": {"tls": True}}}),
    ],
    ids=[
        "unknown-key",
        "unknown-choice",
        "wrong-type",
        "agents-without-servers",
        "unnamed-sync",
        "roles-without-namespaces",
        "invalid-duration",
        "upload-without-arguments",
        "xds-without-certificate",
        "agent-xds-without-certificate",
    ],
)
def test_chart_rejects_an_invalid_value(name, values):
    with pytest.raises(AssertionError, match=f"(?s)Error: .*{name}"):
        render_chart(values)


@pytest.mark.parametrize("tag", [20261225, 0.7, 0, "1.10"])
def test_chart_accepts_a_numeric_image_tag(tag):
    [container] = rendered_pod(render_chart({"image": {"tag": tag}}))["spec"]["containers"]
    assert container["image"] == f"rollcall:{tag}"


@pytest.mark.parametrize("release", ["a" * 53, "123", "my.registry"])
def test_chart_rejects_a_release_name_that_kubernetes_would_reject_later(release):
    with pytest.raises(AssertionError, match="set fullnameOverride"):
        run(conda_program("helm"), "template", release, DEPLOY / "helm/rollcall")


def test_chart_gives_all_pods_the_datacenter_of_the_settings():
    values = {"tls": {"secret": "s"}, "config": {"datacenter": "eu"}}
    values |= {
        "client": {"enabled": True, "caSecret": "ca"},
        "sync": {"enabled": True, "cluster": "a"},
    }
    assert "server.dc1" not in json.dumps(render_chart(values))
    assert "dc1" not in json.dumps(by_kind(render_chart(values))["DaemonSet"])


def test_chart_accepts_a_numeric_image_tag_on_the_command_line():
    """--set passes an integer, whereas a values file passes a float."""
    command = [conda_program("helm"), "template", "rollcall", DEPLOY / "helm/rollcall"]
    pod = rendered_pod(load_yaml(run(*command, "--set", "image.tag=20261225")))
    assert pod["spec"]["containers"][0]["image"] == "rollcall:20261225"


@pytest.mark.parametrize("name", ["2026", "no"])
def test_chart_keeps_names_that_yaml_would_read_as_other_types(name):
    values = {
        **dict.fromkeys(["configSecret", "priorityClassName", "serviceAccountName"], name),
        "tls": {"secret": name},
        "storage": {"className": name},
        "topologySpread": [{"topologyKey": name}],
        "serviceMonitor": {"enabled": True, "tokenSecret": name},
    }
    documents = render_chart(values)
    check_schemas(documents)
    # The servers use the TLS Secret, and both scrape endpoints use it and the token's Secret.
    assert json.dumps(documents).count(f'"{name}"') == 10


def test_chart_values_replace_default_annotations_and_variables():
    variables = [{"name": name, "value": "x"} for name in ("ROLLCALL_ENCRYPT", "CONSUL_CACERT")]
    values = {
        "tls": {"secret": "s"},
        "podAnnotations": {"prometheus.io/scrape": "false"},
        "env": variables,
    }
    pod = rendered_pod(render_chart(values))  # load_yaml() rejects duplicate keys
    assert pod["metadata"]["annotations"]["prometheus.io/scrape"] == "false"
    env = pod["spec"]["containers"][0]["env"]
    assert env[-2:] == variables
    assert len({variable["name"] for variable in env}) == len(env) == 7


@pytest.mark.parametrize("enabled", [True, False])
def test_chart_works_as_a_conditional_dependency(tmp_path, enabled):
    shutil.copytree(DEPLOY / "helm/rollcall", tmp_path / "charts/rollcall")
    dependency = {"name": "rollcall", "version": "*", "condition": "rollcall.enabled"}
    chart = {"apiVersion": "v2", "name": "parent", "version": "1.0.0", "dependencies": [dependency]}
    (tmp_path / "Chart.yaml").write_text(json.dumps(chart))
    (tmp_path / "values.yaml").write_text(
        json.dumps({"rollcall": OWN_SECRET | {"enabled": enabled}})
    )
    documents = load_yaml(run(conda_program("helm"), "template", "rollcall", tmp_path))
    assert documents == (manifests() if enabled else [])


def test_chart_uses_the_release_name_only_in_labels_with_a_name_override():
    [values] = load_yaml(ALL_CHART_VALUES)
    values |= {"fullnameOverride": "other", "client": {"enabled": True, "caSecret": "ca"}}
    documents = render_chart(values | {"credentials": None})
    assert all(document["metadata"]["name"].startswith("other") for document in documents)
    assert not re.search(
        r'rollcall-(0|servers|config)|Ref": {"name": "rollcall', json.dumps(documents)
    )


@pytest.mark.parametrize(
    ("config", "probe"),
    [
        ({"verify_incoming": True}, "exec"),
        ({"verify_incoming_https": True}, "exec"),
        ({"tls": {"defaults": {"verify_incoming": True}}}, "exec"),
        ({"verify_incoming": True, "tls": {"https": {"verify_incoming": False}}}, "httpGet"),
        ({"tls": {"internal_rpc": {"verify_incoming": True}}}, "httpGet"),
    ],
)
def test_chart_uses_command_probes_if_https_requires_a_client_certificate(config, probe):
    pod = rendered_pod(render_chart({"tls": {"secret": "s"}, "config": config}))
    [container] = pod["spec"]["containers"]
    assert all(probe in container[f"{kind}Probe"] for kind in ("startup", "readiness", "liveness"))


def documented_manifests():
    pages = [*(ROOT / "docs").rglob("*.md"), *DEPLOY.rglob("*.md")]
    for page in pages:
        for block in re.findall(r"```yaml\n(.*?)```", page.read_text(), re.DOTALL):
            if re.search(r"^apiVersion:", block, re.MULTILINE):
                yield from load_yaml(block)


def pod_specs(value):
    """Yield every pod specification in a manifest, whatever the kind of its workload."""
    if isinstance(value, dict) and "containers" in value:
        yield value
    elif isinstance(value, dict | list):
        for child in value.values() if isinstance(value, dict) else value:
            yield from pod_specs(child)


def check_restricted(pod):
    """Check the Pod Security level "restricted". Unknown security settings fail the check."""
    assert not any(pod.get(field) for field in ("hostNetwork", "hostPID", "hostIPC"))
    for volume in pod.get("volumes", []):
        assert set(volume) - {"name"} <= RESTRICTED_VOLUME_TYPES
    for container in pod["containers"] + pod.get("initContainers", []):
        context = pod.get("securityContext", {}) | container.get("securityContext", {})
        assert context.pop("runAsNonRoot", None) is True
        assert context.pop("runAsUser", None) != 0
        assert context.pop("allowPrivilegeEscalation", None) is False
        assert context.pop("capabilities", None) == {"drop": ["ALL"]}
        assert context.pop("seccompProfile", None) == {"type": "RuntimeDefault"}
        assert set(context) <= {"runAsGroup", "fsGroup", "readOnlyRootFilesystem"}
        assert not any(port.get("hostPort") for port in container.get("ports", []))
        assert '"host":' not in json.dumps(container)  # in a probe or a lifecycle hook


def test_all_pods_satisfy_the_restricted_security_level():
    [values] = load_yaml(ALL_CHART_VALUES)
    for documents in (manifests(), render_chart(values), list(documented_manifests())):
        pods = list(pod_specs(documents))
        assert pods
        for pod in pods:
            check_restricted(pod)


def test_documented_manifests_match_the_kubernetes_schemas():
    check_schemas(list(documented_manifests()))


def test_chart_mounts_tokens_as_whole_volumes():
    """The kubelet updates neither a variable nor a mount with subPath."""
    [values] = load_yaml(ALL_CHART_VALUES)
    documents = render_chart(values | {"client": {"enabled": True, "caSecret": "ca"}})
    text = json.dumps(documents)
    assert "subPath" not in text
    assert set(re.findall(r'"secretKeyRef": {[^}]*"key": "(\w+)"', text)) == {"encrypt"}
    assert text.count("ROLLCALL_HTTP_TOKEN_FILE") == 3
    [backup] = pod_specs(by_kind(documents)["CronJob"])
    assert "api" not in {mount["name"] for mount in backup["containers"][0]["volumeMounts"]}


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ({}, "http://rollcall-servers.default:8500,http://rollcall.default:8500"),
        (
            {"fullnameOverride": "http", "tls": {"secret": "s"}},
            "https://http-servers.default:8501,https://http.default:8501",
        ),
        ({"api": {"address": "http://rollcall.example"}}, "http://rollcall.example"),
    ],
)
def test_chart_gives_the_sync_the_address_of_each_server(values, expected):
    documents = render_chart(values | {"sync": {"enabled": True, "cluster": "a"}})
    [container] = rendered_pod(documents, "Deployment")["spec"]["containers"]
    assert container["env"][0] == {"name": "ROLLCALL_HTTP_ADDR", "value": expected}


SERVICES = {"services", "endpointslices"}


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ({}, {None: {*SERVICES, "nodes", "namespaces"}}),
        ({"nodePorts": None, "namespaceRoles": None}, {None: {*SERVICES, "nodes", "namespaces"}}),
        ({"nodePorts": False}, {None: {*SERVICES, "namespaces"}}),
        ({"namespaceRoles": True}, {None: {"nodes", "namespaces"}, "a": SERVICES, "1": SERVICES}),
        ({"namespaceRoles": True, "nodePorts": False}, {"a": SERVICES, "1": SERVICES}),
    ],
    ids=["defaults", "older-release", "no-nodes", "roles", "only-roles"],
)
def test_chart_grants_the_sync_the_selected_permissions(values, expected):
    sync = {"enabled": True, "cluster": "a", "namespaces": ["a", "1", "a"], **values}
    documents = render_chart({"sync": sync})
    roles = [each for each in documents if each["kind"].endswith("Role")]
    granted = {
        role["metadata"].get("namespace"): {n for rule in role["rules"] for n in rule["resources"]}
        for role in roles
    }
    assert granted == expected and len(roles) == len(expected)
    bindings = [each for each in documents if each["kind"].endswith("Binding")]
    assert [(each["roleRef"]["kind"], each["metadata"]) for each in bindings] == [
        (role["kind"], role["metadata"]) for role in roles
    ]


def test_chart_has_the_backup_defaults_without_its_values_file():
    """`helm upgrade --reuse-values` from a release without `backup` passes only the user's keys."""
    [defaults] = load_yaml((DEPLOY / "helm/rollcall/values.yaml").read_text())
    backup = {"enabled": True, "upload": {"image": "a", "args": ["b"]}}
    values = {"fullnameOverride": "a" * 52, "backup": backup}
    documents = render_chart(values)
    assert (
        render_chart(values | {"backup": dict.fromkeys(defaults["backup"]) | backup}) == documents
    )
    assert len(by_kind(documents)["CronJob"]["metadata"]["name"]) == 52


def test_chart_enables_tls_in_steps_that_each_restart_the_pods():
    # The values, verify_outgoing, verify_incoming and the HTTP port.
    steps = [
        ({}, False, False, 8500),
        ({"secret": "s", "servers": "accept", "http": True}, False, False, 8500),
        ({"secret": "s", "servers": "offer", "http": True}, True, False, 8500),
        ({"secret": "s", "servers": "require", "http": True}, True, True, 8500),
        ({"secret": "s"}, True, True, -1),
    ]
    templates = set()
    for tls, outgoing, incoming, http_port in steps:
        documents = render_chart({"tls": tls})
        templates.add(json.dumps(rendered_pod(documents)))
        config = json.loads(settings_of(documents))
        rpc = config.get("tls", {}).get("internal_rpc", {})
        assert rpc.get("verify_outgoing", False) == outgoing, tls
        assert rpc.get("verify_incoming", False) == incoming, tls
        assert config.get("ports", {}).get("http", 8500) == http_port, tls
    assert len(templates) == len(steps)


def test_coredns_forwards_the_domain_as_documented(server, tmp_path):
    coredns, subnet = conda_program("coredns"), free_subnet()
    node, address = server(host=f"{subnet}1"), f"{subnet}99"
    page = (ROOT / "docs/guides/dns-forwarding.md").read_text()
    block = re.search(r"```text\n(consul:53 \{.*?\n\})", page, re.DOTALL)[1]
    block = re.sub(r"10\.96\.0\.5[34]", f"{node.host}:{node.dns_port}", block)
    corefile = tmp_path / "Corefile"
    corefile.write_text(block.replace("consul:53 {", f"consul:5300 {{\n    bind {address}"))

    def resolves():
        query = dns.message.make_query("consul.service.consul", "A")
        try:
            response = dns.query.udp(query, address, port=5300, timeout=1)
        except dns.exception.Timeout:
            return False
        return [str(record) for records in response.answer for record in records] == [node.host]

    with subprocess.Popen([coredns, "-conf", corefile]) as process:
        try:
            until("a response from CoreDNS", resolves, 30)
        finally:
            process.kill()


@pytest.mark.parametrize("name", ["rollcall.service", "rollcall-agent.service"])
def test_systemd_accepts_the_unit_and_rates_it_as_hardened_with_the_drop_in(tmp_path, name):
    analyze, unit = require("systemd-analyze"), tmp_path / name
    text = (DEPLOY / "systemd" / name).read_text()
    text += (DEPLOY / "examples/hardening.conf").read_text()
    text = re.sub(r"^Documentation=.*\n", "", text, flags=re.MULTILINE)
    unit.write_text(text.replace("/usr/local/bin/rollcall", "/bin/true"))
    result = subprocess.run([analyze, "verify", unit], capture_output=True, text=True, check=False)
    assert result.returncode == 0 and "rollcall" not in result.stderr, result.stderr
    run(analyze, "security", "--offline=yes", "--threshold=30", unit)


def test_systemd_accepts_the_renewal_units(tmp_path):
    units = [tmp_path / f"rollcall-renew.{suffix}" for suffix in ("service", "timer")]
    for unit in units:
        text = (DEPLOY / "systemd" / unit.name).read_text()
        text = re.sub(r"^Documentation=.*\n", "", text, flags=re.MULTILINE)
        unit.write_text(text.replace("/usr/local/bin/rollcall", "/bin/true"))
    command = [require("systemd-analyze"), "verify", *units]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert result.returncode == 0 and "rollcall" not in result.stderr, result.stderr


@pytest.mark.parametrize(
    ("flag", "status"),
    [
        pytest.param("-http-port=IN_USE", 75, id="port-in-use"),
        pytest.param("-bind=192.0.2.1", 75, id="missing-address"),
        pytest.param('-bind={{ GetInterfaceIP "late0" }}', 75, id="missing-interface"),
        pytest.param("-bootstrap-expect=3", 1, id="conflicting-flags"),
        pytest.param("-log-level=loud", 1, id="invalid-value"),
    ],
)
def test_exit_status_tells_systemd_whether_to_restart(server, flag, status):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        args = ["-bootstrap", flag.replace("IN_USE", str(listener.getsockname()[1]))]
        node = server(start=False, config={"bootstrap_expect": None}, args=args)
        node.start(wait=False)
        assert node.wait_exit() == status
    assert "RestartPreventExitStatus=1\n" in (DEPLOY / "systemd/rollcall.service").read_text()


def test_dashboard_uses_only_exported_metrics(server):
    dashboard = (DEPLOY / "monitoring/grafana-dashboard.json").read_text()
    used = set(re.findall(r"\b((?:consul|rollcall|process)_\w+)\b(?=\{)", dashboard))
    assert len(used) > 15
    node = server()
    node.put("/v1/agent/service/register", {"Name": "web"})
    paths = ("/v1/agent/metrics?format=prometheus", "/v1/x/metrics/services")
    text = "".join(node.request("GET", path).text for path in paths)
    assert used - set(re.findall(r"^(\w+)", text, re.MULTILINE)) == set()
