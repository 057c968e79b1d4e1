"""One Service of each kind, on a real control plane."""

from tests.support.harness import until
from tests.system.kubernetes.sync import PREFIX, SELECTED

NAMESPACE = "/api/v1/namespaces/shop"
SLICES = "/apis/discovery.k8s.io/v1/namespaces/shop/endpointslices"
WEB = {"selector": {"app": "web"}}
PORTS = [
    {"name": "http", "port": 80, "targetPort": "http"},
    {"name": "admin", "port": 90, "targetPort": 9090},
]
ROLE = [
    {"apiGroups": [""], "resources": ["services", "nodes"], "verbs": ["list", "watch"]},
    {
        "apiGroups": ["discovery.k8s.io"],
        "resources": ["endpointslices"],
        "verbs": ["list", "watch"],
    },
    {
        "apiGroups": [""],
        "resources": ["namespaces"],
        "resourceNames": ["kube-system"],
        "verbs": ["get"],
    },
]
RBAC = "/apis/rbac.authorization.k8s.io/v1"


def sync_flags(plane):
    """Create a service account with the documented permissions, and return the sync's flags."""
    plane.call("POST", f"{RBAC}/clusterroles", {"metadata": {"name": "sync"}, "rules": ROLE})
    binding = {
        "metadata": {"name": "sync"},
        "roleRef": {"kind": "ClusterRole", "name": "sync"},
        "subjects": [{"kind": "ServiceAccount", "name": "sync", "namespace": "default"}],
    }
    plane.call("POST", f"{RBAC}/clusterrolebindings", binding)
    token = plane.token("default", "sync")
    (plane.directory / "token").write_text(token + "\n")
    until("RBAC", lambda: plane.request("GET", "/api/v1/nodes", token=token).status == 200)
    return [
        f"-kubernetes-url={plane.url}",
        f"-kubernetes-ca-file={plane.ca_file}",
        f"-kubernetes-token-file={plane.directory / 'token'}",
    ]


def add_namespace(plane):
    plane.call("POST", "/api/v1/namespaces", {"metadata": {"name": "shop"}})
    plane.request("POST", f"{NAMESPACE}/serviceaccounts", {"metadata": {"name": "default"}})


def add_service(plane, name, spec, annotations=SELECTED):
    body = {"metadata": {"name": name, "annotations": annotations}, "spec": spec}
    plane.call("POST", f"{NAMESPACE}/services", body)


def add_pod(plane, number, node, port=8080, ready=True):
    name = f"web-{number}"
    container = {"name": "web", "image": "web", "ports": [{"name": "http", "containerPort": port}]}
    pod = {
        "metadata": {"name": name, "labels": WEB["selector"]},
        "spec": {"nodeName": node, "containers": [container]},
    }
    plane.call("POST", f"{NAMESPACE}/pods", pod)
    set_ready(plane, number, ready)


def set_ready(plane, number, ready):
    plane.set_pod_status("shop", f"web-{number}", [f"10.1.0.{number}", f"fd01::{number}"], ready)


def add_slice(plane, service, name, address_type, endpoints, ports):
    metadata = {"name": name, "labels": {"kubernetes.io/service-name": service}}
    body = {"addressType": address_type, "endpoints": endpoints, "ports": ports}
    return plane.call("POST", SLICES, {"metadata": metadata, **body})


def create(plane):
    add_namespace(plane)
    plane.add_node("node-a", "a", "10.0.0.1")
    plane.add_node("node-b", "b", "10.0.0.2")
    addresses = [{"type": "InternalIP", "address": each} for each in ("fd00::1", "10.0.0.1")]
    addresses += [{"type": "ExternalIP", "address": f"192.0.2.{n}"} for n in (1, 2)]
    plane.call("PATCH", "/api/v1/nodes/node-a/status", {"status": {"addresses": addresses}})
    add_pod(plane, 1, "node-a")
    add_pod(plane, 2, "node-b", port=8081)
    add_pod(plane, 3, "node-b", ready=False)

    annotations = {
        PREFIX + "service-tags": r"v1, a\,b,,",
        PREFIX + "service-weight": "5",
        PREFIX + "service-meta-zone-aware": "true",
        PREFIX + "service-meta-route-files": "GET /files/*",
        "rollcall/routes": "# the API\r\nGET /orders/{id}\r\n\r\n  /admin/* port=admin\r\n",
        "example.org/note": "other annotations can contain \0 and \U0001f6d2",
    }
    add_service(plane, "web", {**WEB, "ports": PORTS}, {**SELECTED, **annotations})
    dual = {**WEB, "ports": PORTS, "ipFamilies": ["IPv6", "IPv4"]}
    dual |= {"type": "NodePort", "ipFamilyPolicy": "RequireDualStack"}
    annotations = {PREFIX + "service-name": "store", PREFIX + "service-port": "admin"}
    add_service(plane, "dual", dual, {**SELECTED, **annotations, "rollcall/address": "pod"})
    add_service(plane, "peers", {**WEB, "clusterIP": "None", "publishNotReadyAddresses": True})
    port = {"port": 443, "targetPort": 8080}
    add_service(plane, "edge", {**WEB, "type": "NodePort", "ports": [{**port, "nodePort": 30080}]})
    add_service(plane, "public", {**WEB, "type": "LoadBalancer", "ports": [port]})
    ingress = {"ingress": [{"ip": "192.0.2.80"}, {"hostname": "lb.example.org"}]}
    plane.call(
        "PATCH", f"{NAMESPACE}/services/public/status", {"status": {"loadBalancer": ingress}}
    )
    add_service(plane, "alias", {"type": "ExternalName", "externalName": "example.org"})
    add_service(plane, "plain", {**WEB, "ports": [port]}, {})
    add_service(plane, "private", {"ports": [port]}, {PREFIX + "service-sync": "false"})

    sql = {"name": "sql", "port": 5432}
    add_service(plane, "manual", {"ports": [sql]}, {**SELECTED, PREFIX + "service-port": "5433"})
    for number in (1, 2):
        ports = [{**sql, "port": number}]
        add_slice(plane, "manual", f"port-{number}", "IPv4", [{"addresses": ["10.2.0.1"]}], ports)
    add_slice(plane, "manual", "by-name", "FQDN", [{"addresses": ["db.example"]}], [{}])
    add_slice(plane, "manual", "empty", "IPv4", None, None)
