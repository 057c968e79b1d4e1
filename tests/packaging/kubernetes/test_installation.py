"""The guide's installations work: with workloads, TLS, client agents and a parent chart."""

import json
import re
import shutil
import time

import pytest

from tests.packaging.kubernetes.cluster import CHART, GUIDE, OBSERVATION_S, TIMEOUT_S
from tests.packaging.kubernetes.pod import http_get
from tests.support.harness import until
from tests.system.kubernetes.sync import PREFIX

pytestmark = [pytest.mark.long, pytest.mark.release]

SYNC = {"enabled": True, "cluster": "prod"}
TOKEN_FILE = "-token-file=/etc/rollcall/credentials/management-token"


def ready_pod(kube, label):
    return until(label, lambda: [pod for pod in kube.kubelet.running(label) if pod.ready])[0]


def output(pod, *words):
    result = pod.exec(*words)
    assert result.returncode == 0, result.stderr
    return result.stdout


def wait_output(pod, *words):
    """Repeat a command until it succeeds, because kube-proxy learns of endpoints with a delay."""
    until(f"{words} to succeed", lambda: pod.exec(*words).returncode == 0, interval_s=0.5)
    return output(pod, *words)


def test_pod_registers_without_an_address_through_the_service(kube):
    assert kube.follow_guide("## Install").count("alive") == 3
    command = ["--command", "--", "busybox", "httpd", "-f", "-p", "8080", "-h", "/etc"]
    kube.kubectl("run", "web", "--image=web", "--labels=app.kubernetes.io/name=web", *command)
    pod = ready_pod(kube, "web")
    check = {"HTTP": "http://localhost:8080/hosts", "Interval": "1s"}
    body = json.dumps({"Name": "web", "Port": 8080, "Check": check})
    create = ["rollcall", "acl", "token", "create", "-service-identity=web", "-format=json"]
    token = json.loads(output(kube.servers()[0], *create, TOKEN_FILE))["SecretID"]
    request = ["-d", body, "rollcall:8500/v1/agent/service/register"]
    wait_output(pod, "curl", "-fsSXPUT", "-H", f"X-Consul-Token: {token}", *request)
    [entry] = until("web to pass", lambda: kube.servers()[0].get("/v1/health/service/web?passing"))
    assert entry["Service"]["Address"] == pod.address


def test_guide_turns_on_the_console(kube):
    assert "console is off" in kube.install({"replicas": 1})
    assert "console is off" not in kube.follow_guide("## Open the console")
    kube.wait_rolled_out()
    assert http_get(kube.servers()[0].address, 8500, "/ui/")[0] == 200


def test_certificate_has_all_names_and_probes_present_it(kube):
    kube.follow_guide("## Enable TLS")
    kube.wait_rolled_out()
    kube.shell("rollcall tls cert create -client")
    pair = "--cert=dc1-client-consul-0.pem --key=dc1-client-consul-0-key.pem"
    kube.shell(f"kubectl create secret tls client {pair}")
    config = {"tls": {"https": {"verify_incoming": True}}}
    notes = kube.upgrade({"config": config, "api": {"clientSecret": "client"}, "sync": SYNC})
    kube.wait_rolled_out()
    assert http_get(kube.servers()[0].address, 8501, "/v1/status/leader", https=True)[0] == 0
    pod = ready_pod(kube, "rollcall-sync")
    assert "k8s-prod" in wait_output(pod, "rollcall", "catalog", "nodes")
    suffixes = ["", ".default", ".default.svc", ".default.svc.cluster.local"]
    urls = [f"https://rollcall{kind}{end}:8501" for kind in ("", "-fallback") for end in suffixes]
    assert re.search(r"https://\S+", notes)[0] in urls
    for url in urls:
        output(pod, "env", "-u", "CONSUL_TLS_SERVER_NAME", "rollcall", "ready", f"-http-addr={url}")


def test_dependency_leaves_its_names_to_the_parent_chart(kube, tmp_path):
    parent = tmp_path / "shop"
    shutil.copytree(CHART, parent / "charts/rollcall")
    (parent / "Chart.yaml").write_text("apiVersion: v2\nname: shop\nversion: 1.0.0\n")
    (parent / "templates").mkdir()
    service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "shop"}}
    (parent / "templates/a.yaml").write_text(
        json.dumps(service | {"spec": {"ports": [{"port": 80}]}})
    )
    kube.kubectl("create", "namespace", "shop")
    kube.kubectl("label", "namespace", "shop", "pod-security.kubernetes.io/enforce=restricted")
    values = "rollcall.fullnameOverride=registry,rollcall.replicas=1"
    values += ",rollcall.fallbackService.clusterIP=10.96.0.54"
    flags = ["-n", "shop", "--set", values, "--render-subchart-notes"]
    notes = kube.helm("install", "shop", parent, *flags)
    commands = re.findall(r"^  (kubectl .*)", notes, re.MULTILINE)
    assert "registry-0" in kube.follow("\n".join(commands))
    services = {s["metadata"]["name"]: s["spec"] for s in kube.get("svc", "-n", "shop")["items"]}
    assert set(services) == {"shop", "registry", "registry-fallback", "registry-servers"}
    assert services["registry-fallback"]["clusterIP"] == "10.96.0.54"
    kube.wait_rolled_out("registry", "shop")


def test_agents_fit_a_quota_have_their_zone_and_outlast_the_servers(kube):
    kube.kubectl(
        "create", "quota", "all", "--hard=requests.cpu=1,requests.memory=1Gi,limits.memory=4Gi"
    )
    kube.kubectl("label", "node", "node-c", "topology.kubernetes.io/zone-")
    kube.install({"replicas": 1, "client": {"enabled": True, "config": {"node_meta": {"a": "b"}}}})
    kube.wait_agents()
    for name, address in kube.kubelet.nodes.items():
        node = until(name, lambda n=name: kube.servers()[0].get(f"/v1/catalog/node/{n}"))["Node"]
        assert (node["Address"], node["Meta"]["a"]) == (address, "b")
        zone = None if name == "node-c" else {"Zone": name.replace("node", "zone")}
        assert node.get("Locality") == zone
    kube.delete_servers(0, force=True, hold=[0])
    time.sleep(OBSERVATION_S + 5)  # the readiness probe runs often enough to reach its threshold
    assert [pod.ready for pod in kube.agents()] == [True] * 3


def test_agents_with_the_key_of_a_removed_release_are_not_ready(kube):
    def install():
        kube.install({"replicas": 1, "client": {"enabled": True}})
        kube.wait_rolled_out()

    install()
    kube.wait_agents()
    kube.follow_guide("## Uninstall")
    install()
    time.sleep(OBSERVATION_S)  # the agents have time to become ready, which they must not
    assert [pod.ready for pod in kube.agents()] == [False] * 3
    kube.follow_guide("another encryption key")
    kube.wait_agents()


def test_workloads_use_servers_outside_the_cluster(kube, network):
    host = network.add_host()
    outside = network.create_server(host=host)
    client = {"enabled": True, "config": {"retry_join": [outside.server_address]}}
    api = {"address": f"http://{outside.http_address}"}
    kube.install(
        {"servers": {"enabled": False}, "client": client, "api": api, "sync": SYNC | {"all": True}}
    )
    assert (kube.names("statefulsets"), kube.names("services")) == ([], ["kubernetes"])
    kube.wait_agents()
    pod = ready_pod(kube, "rollcall-sync")
    until("all members", lambda: output(pod, "rollcall", "members").count("alive") == 4)
    until("the Service", lambda: outside.get("/v1/health/service/kubernetes-default?passing"))


def test_sync_follows_its_guide_and_a_faulty_update_stops(kube):
    def instances():
        return json.loads(management("/v1/health/service/web-default?passing"))

    def management(path, *options):
        header = "X-Consul-Token: management"
        return output(
            kube.servers()[0], "curl", "-fsS", "-H", header, *options, f"localhost:8500{path}"
        )

    def add_token(name, rules):
        management("/v1/acl/policy", "-XPUT", "-d", json.dumps({"Name": name, "Rules": rules}))
        body = json.dumps({"Policies": [{"Name": name}]})
        secret = json.loads(management("/v1/acl/token", "-XPUT", "-d", body))["SecretID"]
        kube.kubectl("create", "secret", "generic", name, f"--from-literal=token={secret}\n")

    def syncs():
        return kube.kubelet.running("rollcall-sync")

    guide = (GUIDE.parent / "kubernetes-sync.md").read_text()
    rules = re.search(r"```text\n(.*?)```", guide, re.DOTALL)[1]
    acl = {
        "enabled": True,
        "default_policy": "deny",
        "tokens": {"initial_management": "management"},
    }
    kube.install({"replicas": 1, "config": {"acl": acl}, "sync": {"tokenSecret": "right"}})
    kube.wait_rolled_out()
    add_token("right", rules)
    add_token("wrong", rules.replace("k8s-prod", "k8s-other"))
    kube.kubectl(
        "run", "web", "--image=web", "--port=80", "--expose", "--command", "--", "sleep", "infinity"
    )
    assert "Standby:" in kube.follow(re.search(r"(?:^    [^\n]+\n)+", guide, re.MULTILINE)[0])
    before = until("the instance", instances)

    for faulty in ({"tokenSecret": "wrong"}, {"namespaces": ["misspelled"]}):
        working = set(syncs())
        with kube.faulty_update(syncs):
            kube.upgrade({"sync": faulty})
        assert working < set(syncs()) and instances() == before
        kube.helm("rollback", "rollcall")
        until("the rollback", lambda pods=working: set(syncs()) == pods)
    kube.upgrade({"sync": {"all": True}})
    kube.kubectl("rollout", "status", "deployment", "rollcall-sync", "--timeout=4m")
    until("the other Service", lambda: "kubernetes-default" in management("/v1/catalog/services"))
    assert instances() == before and "rollcall" not in management("/v1/catalog/services")


def test_administrator_of_one_namespace_installs_the_sync(kube):
    """The release has only a Role, so only a Service that needs Nodes gets an error."""

    def services():
        return set(kube.servers()[0].get("/v1/catalog/services")) - {"consul"}

    def expose(namespace, name, *options):
        kube.kubectl("-n", namespace, "expose", "pod/web", f"--name={name}", "--port=80", *options)
        kube.kubectl("-n", namespace, "annotate", "service", name, f"{PREFIX}service-sync=true")

    kube.kubectl("create", "namespace", "shop")
    kube.kubectl("-n", "shop", "create", "rolebinding", "a", "--clusterrole=admin", "--user=alice")
    sync = SYNC | {"namespaces": ["shop"], "namespaceRoles": True, "nodePorts": False}
    values = {"replicas": 1, "sync": sync | {"tag": "shop", "expireAfter": "20s"}}
    command = ["install", "rollcall", CHART, "-n", "shop", "--kube-as-user=alice", "-f", "-"]
    kube.helm(*command, stdin=json.dumps(values))
    for namespace in ("shop", "default"):
        kube.kubectl("-n", namespace, "run", "web", "--image=web", "--command", "--", "sleep", "1d")
        expose(namespace, "web")
    kube.kubectl("-n", "shop", "rollout", "status", "deployment/rollcall-sync", "--timeout=4m")
    health = "/v1/health/service/web-shop?passing"
    [entry] = until("the instance", lambda: kube.servers()[0].get(health))
    assert entry["Service"]["Tags"] == ["shop"]

    expose("shop", "edge", "--type=NodePort")
    status = ["rollcall", "kubernetes", "status", "-cluster=prod"]
    pod = ready_pod(kube, "rollcall-sync")
    until("the error", lambda: re.search("shop/edge.*nodes", pod.exec(*status).stdout), 60, 0.5)
    expose("shop", "later")
    until("the later Service", lambda: services() == {"web-shop", "later-shop"})

    kube.helm(
        "upgrade", "rollcall", CHART, "-n", "shop", "--reuse-values", "--set=sync.nodePorts=true"
    )
    until("the NodePort Service", lambda: "edge-shop" in services(), TIMEOUT_S)

    kube.kubectl("-n", "shop", "scale", "deployment/rollcall-sync", "--replicas=0")
    until("the expiry", lambda: kube.servers()[0].get(health) == [], TIMEOUT_S)
    assert services() == {"web-shop", "later-shop", "edge-shop"}
