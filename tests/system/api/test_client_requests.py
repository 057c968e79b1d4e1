"""The requests of Consul's clients, in each client's spelling, succeed and are stored as sent."""

import pytest

REGISTER = "PUT /v1/agent/service/register"
CATALOG = "PUT /v1/catalog/register"
SESSION = "PUT /v1/session/create"
HEALTH = "GET /v1/health/service/web"
SERVICES = "GET /v1/catalog/services"
STATE = "GET /v1/health/state/any"
SELF = "GET /v1/agent/self"
LEADER = "GET /v1/status/leader"
LOCK = "flags=3304740253564472344"
TTL = {"TTL": "30s"}
NULLS = {"KV": None, "Node": None, "Service": None, "Check": None}


def service(name, **fields):
    return REGISTER, {"Name": name, "Address": "127.0.0.1", "Port": 9, **fields}


# A step is a request line, optionally with a body and headers. {session} is the last session's ID.
CLIENTS = {
    "apisix": [
        (f"{SERVICES}?wait=60s&index=0", None, {"X-Consul-Token": ""}),
        f"{STATE}?wait=60s&index=0",
        f"{HEALTH}?passing",
        "GET /v1/kv/app?recurse&wait=60s&index=",
    ],
    "traefik": [
        f"{HEALTH}?tag=traefik.enable%3Dtrue&cached=",
        "GET /v1/kv/app?recurse=&consistent=&wait=15000ms",
    ],
    "fabio": [
        SELF,
        f"{STATE}?consistent=",
        "GET /v1/catalog/service/web?consistent=",
        service(
            "fabio",
            Check=None,
            Checks=[
                {"CheckID": "fabio-ttl", "TTL": "15s", "DeregisterCriticalServiceAfter": "1m0s"},
                {"Interval": "1s", "Timeout": "3s", "HTTP": "http://[127.0.0.1]:9/health"},
            ],
        ),
        ("PUT /v1/agent/check/update/fabio-ttl", {"Status": "passing", "Output": ""}),
    ],
    "haproxy-data-plane": [f"{SERVICES}?filter=ServiceName+matches+%22w.*%22&ns="],
    "nginx-upsync": ["GET /v1/kv/app?recurse&index=0", "GET /v1/catalog/service/web?recurse"],
    "brpc": [f"{HEALTH}?stale&passing"],
    "prometheus": [
        (
            f"{SERVICES}?node-meta=env%3Ax&stale=&wait=120000ms",
            None,
            {"Authorization": "Basic Og=="},
        )
    ],
    "victoriametrics": [f"{HEALTH}?dc=dc1&stale&tag=a&index=0&wait=525s"],
    "consul_exporter": ["GET /v1/status/peers?stale=", "GET /v1/agent/members?stale="],
    "telegraf": [("GET /v1/agent/metrics", None, {"Accept": "application/json"})],
    "netdata": ["GET /v1/agent/checks", "GET /v1/coordinate/nodes"],
    "dskit": [("PUT /v1/kv/ring?cas=0", b"\xff\x06\x00"), "GET /v1/kv/ring?stale=&wait=10000ms"],
    "consul-template": [
        f"{HEALTH}?passing=1&stale=&wait=60000ms",
        (SESSION, {"Behavior": "delete", "LockDelay": "1ms", "TTL": "15.000000s"}),
        (f"PUT /v1/kv/dedup/data?acquire={{session}}&{LOCK}", b"\x00LZW"),
    ],
    "vault": [
        ("PUT /v1/txn", [{"KV": {"Verb": "get-or-empty", "Key": f"v/{n}"}} for n in range(128)]),
        "GET /v1/kv/app/?keys=&separator=%2F",
        service("vault", ID="vault:127.0.0.1:8200", Tags=["standby"]),
        (
            "PUT /v1/agent/check/register",
            {"Name": "sealed", "ServiceID": "vault:127.0.0.1:8200"} | TTL,
        ),
        "PUT /v1/agent/check/fail/sealed?note=Vault+Sealed",
    ],
    "nomad": [
        (
            f"{REGISTER}?replace-existing-checks=true",
            service(
                "nomad", Meta={"external-source": "nomad"}, Weights={"Passing": 1, "Warning": 1}
            )[1],
        ),
        (
            "PUT /v1/agent/check/register",
            {
                "ID": "_nomad-check-1",
                "Name": "n",
                "ServiceID": "nomad",
                "Interval": "10s",
                "TCP": "127.0.0.1:9",
            },
        ),
        "GET /v1/agent/services?filter=Service+%3D%3D+nomad",
    ],
    "consul-esm": [
        (CATALOG, {"Node": "ext", "Address": "ext.invalid", "Check": {"CheckID": "e"}}),
        "GET /v1/catalog/nodes?node-meta=external-node%3Atrue",
        ("PUT /v1/txn", [NULLS | {"KV": {"Verb": "delete-tree", "Key": "esm/", "Value": None}}]),
        (
            "PUT /v1/txn",
            [NULLS | {"Check": {"Verb": "set", "Check": {"Node": "ext", "CheckID": "e"}}}],
        ),
    ],
    "patroni": [
        (SESSION, {"name": "a", "checks": [], "lockdelay": "0.001s", "ttl": "15.0s"}),
        "GET /v1/kv/app/a?index=0&wait=2.9755232334136963s",
        (REGISTER, {"name": "pg", "enabletagoverride": True, "id": "my_pg/a", "port": 5430}),
        "PUT /v1/agent/service/deregister/my_pg/a",
    ],
    "vip-manager": ["GET /v1/kv/app/a?consistent=&wait=1000ms"],
    "stolon": [f"{SESSION}?wait=5000ms", (f"PUT /v1/kv/stolon?{LOCK}&wait=5000ms", "{}")],
    "registrator": [
        LEADER,
        service("nginx", ID="host:nginx:80", Check={"HTTP": "http://:9/", "Interval": "10s"}),
    ],
    "terraform": [
        (CATALOG, {"Node": "db", "Address": "db.invalid:5432", "Service": {"Service": "db"}}),
        "GET /v1/operator/autopilot/configuration",
    ],
    "dapr": [f"{STATE}?filter=ServiceName%3D%3D%22a%22+or+ServiceName%3D%3D%22web%22"],
    "confd": ["GET /v1/kv/app?recurse=&index="],
    "spring": [
        service("cart", ID="cart-8080", Meta={"secure": "false"}, Check=TTL),
        "PUT /v1/agent/check/pass/service:cart-8080",
        "PUT /v1/agent/service/maintenance/cart-8080?enable=true",
        f"{HEALTH}?passing=false",
        "GET /v1/health/checks/cart",
    ],
    "ecwid": ["GET /v1/kv/app?recurse&stale&token="],
    "orbitz": [LEADER, f"{HEALTH}?wait=10s&index=0"],
    "vertx": ["GET /v1/kv/app%2F?recurse=true&keys=true"],
    "micronaut": ["GET /v1/kv/app?recurse=true&seperator=%2F"],
    "python-consul": [
        "GET /v1/kv/app/?recurse=1&keys=True",
        (
            REGISTER,
            {"name": "py", "tagged_addresses": {"wan": {"address": "a.invalid", "port": 1}}},
        ),
    ],
    "npm-consul": [
        ("PUT /v1/kv/a%2Fb%20c%2F%C3%A9%3Fx%3D1", "v", {"Content-Type": "text/plain"}),
        service("npm", ID="web/1", Check=TTL),
        "PUT /v1/agent/check/pass/service%3Aweb%2F1",
    ],
    "go-kit": [service("kit", Tags=["a"], Check={"TTL": "30s", "Notes": "n"})],
    "go-micro": [service("micro", Tags=["e-" + "789c" * 400], Check=TTL)],
    "kratos": [
        service(
            "kratos",
            TaggedAddresses={
                "grpc": {"Address": "grpc://127.0.0.1:9000?isSecure=false", "Port": 9000},
                "http": {"Address": "http://[::1]:8000", "Port": 8000},
            },
        )
    ],
    "dotnet": [
        service("school", Address="http://127.0.0.1"),
        service("servicestack", Address="https://127.0.0.1:5001/api/"),
        f"{HEALTH}?passing=1&Cache-Control=",
    ],
    "rs-consul": [
        "GET /v1/kv/app/a?recurse=false",
        (CATALOG, {"Node": "rs", "Address": "127.0.0.1", "TaggedAddresses": {"lan": "http://rs"}}),
    ],
    "diplomat": [f"{HEALTH}?passing&tag=a&tag=b"],
}


def contains(stored, sent):
    if isinstance(sent, dict):
        return all(contains(stored[key], value) for key, value in sent.items())
    return stored == sent


def assert_stored(node, line, body):
    """Compare the fields of a registration that have the spelling of responses."""
    if line.startswith(REGISTER) and "Name" in body:
        stored = node.get("/v1/agent/services")[body.get("ID", body["Name"])]
    elif line == CATALOG:
        stored = node.get(f"/v1/catalog/node/{body['Node']}")["Node"]
    else:
        return
    sent = {key: body[key] for key in body.keys() - {"Name", "Service", "Check", "Checks"}}
    assert contains(stored, sent), (stored, sent)


def replay(node, steps):
    session = ""
    for step in steps:
        line, body, headers = (*step, None)[:3] if isinstance(step, tuple) else (step, None, None)
        method, path = line.format(session=session).split()
        response = node.request(method, path, body, headers=headers)
        assert response.status == 200 and response.text.strip() != "false", (line, response.text)
        if line.startswith(SESSION):
            session = response.json()["ID"]
        assert_stored(node, line, body)


@pytest.fixture(scope="module")
def node(module_server):
    started = module_server()
    started.put("/v1/kv/app/a", "1")
    started.put("/v1/agent/service/register", {"Name": "web", "Tags": ["a"]})
    return started


@pytest.mark.parametrize("client", CLIENTS)
def test_requests_of_a_client(node, client):
    replay(node, CLIENTS[client])


@pytest.mark.parametrize("service_id", ["/web", "http://a/web", "a/../web"])
def test_an_unescaped_id_is_not_redirected_to_another_id(node, service_id):
    response = node.request("PUT", f"/v1/agent/service/deregister/{service_id}")
    assert response.status == 400 and "%2F" in response.text


def test_zero_weights_cause_a_warning(node):
    body = {"Name": "drained", "Weights": {"Passing": 0, "Warning": 0}}
    response = node.request("PUT", "/v1/agent/service/register", body)
    assert "maintenance" in response.headers["X-Definition-Warnings"]
