"""The guide's installations work: with workloads, TLS, client agents and a parent chart."""

import json
import re
import shutil
import time

import pytest

from tests.packaging.kubernetes.cluster import CHART, OBSERVATION_S
from tests.packaging.kubernetes.pod import http_get
from tests.support.harness import until

pytestmark = [pytest.mark.long, pytest.mark.release]

# A further workload of the chart, which reaches the servers through the shared templates.
WORKLOAD = """
{{- $labels := include "rollcall.labels" (list . "workload") }}
apiVersion: apps/v1
kind: Deployment
metadata: {name: workload}
spec:
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    metadata:
      labels: {{- $labels | nindent 8 }}
    spec:
      securityContext: {{- include "rollcall.podSecurityContext" . | nindent 8 }}
      containers:
        - name: workload
          image: {{ include "rollcall.image" . }}
          command: [sleep, infinity]
          securityContext: {{- include "rollcall.containerSecurityContext" . | nindent 12 }}
          env: {{- include "rollcall.apiEnv" . | nindent 12 }}
          {{- with include "rollcall.apiVolume" . }}
          volumeMounts: [{name: api, mountPath: /etc/rollcall/api, readOnly: true}]
      volumes: {{- . | nindent 8 }}
          {{- end }}
"""
TOKEN_DIRECTORY = "/var/run/secrets/kubernetes.io/serviceaccount"


@pytest.fixture
def chart_with_workload(tmp_path):
    chart = shutil.copytree(CHART, tmp_path / "chart")
    (chart / "templates/workload.yaml").write_text(WORKLOAD)
    return chart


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
    wait_output(pod, "curl", "-fsSXPUT", "-d", body, "rollcall:8500/v1/agent/service/register")
    [entry] = until("web to pass", lambda: kube.servers()[0].get("/v1/health/service/web?passing"))
    assert entry["Service"]["Address"] == pod.address


def test_guide_turns_on_the_console(kube):
    assert "console is off" in kube.install({"replicas": 1})
    assert "console is off" not in kube.follow_guide("## Open the console")
    kube.wait_rolled_out()
    assert http_get(kube.servers()[0].address, 8500, "/ui/")[0] == 200


def test_certificate_has_all_names_and_probes_present_it(kube, chart_with_workload):
    kube.follow_guide("## Enable TLS")
    kube.wait_rolled_out()
    kube.shell("rollcall tls cert create -client")
    pair = "--cert=dc1-client-consul-0.pem --key=dc1-client-consul-0-key.pem"
    kube.shell(f"kubectl create secret tls client {pair}")
    config = {"tls": {"https": {"verify_incoming": True}}}
    notes = kube.upgrade({"config": config, "api": {"clientSecret": "client"}}, chart_with_workload)
    kube.wait_rolled_out()
    assert http_get(kube.servers()[0].address, 8501, "/v1/status/leader", https=True)[0] == 0
    pod = ready_pod(kube, "workload")
    assert "rollcall-0" in wait_output(pod, "rollcall", "members")
    suffixes = ["", ".default", ".default.svc", ".default.svc.cluster.local"]
    urls = [f"https://rollcall{kind}{end}:8501" for kind in ("", "-fallback") for end in suffixes]
    assert re.search(r"https://\S+", notes)[0] in urls
    for url in urls:
        output(
            pod, "env", "-u", "CONSUL_TLS_SERVER_NAME", "rollcall", "members", f"-http-addr={url}"
        )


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
        key = f"--from-literal=encrypt={kube.shell('rollcall keygen').strip()}"
        kube.kubectl("create", "secret", "generic", "rollcall", key)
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


def test_workloads_use_servers_outside_the_cluster(kube, network, chart_with_workload):
    host = network.add_host()
    outside = network.create_server(host=host)
    client = {"enabled": True, "config": {"retry_join": [outside.server_address]}}
    api = {"address": f"http://{outside.http_address}"}
    kube.install({"servers": {"enabled": False}, "client": client, "api": api}, chart_with_workload)
    assert (kube.names("statefulsets"), kube.names("services")) == ([], ["kubernetes"])
    kube.wait_agents()
    pod = ready_pod(kube, "workload")
    until("all members", lambda: output(pod, "rollcall", "members").count("alive") == 4)
    request = 'curl -fsS --cacert ca.crt -H "Authorization: Bearer $(cat token)" https://$1/api'
    script = f"cd {TOKEN_DIRECTORY} && {request}"
    assert "APIVersions" in wait_output(pod, "sh", "-c", script, "sh", "kubernetes.default.svc")
