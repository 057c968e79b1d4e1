"""Valid request bodies and parameter values for test_request_sweep.py, and their mutations."""

import base64
import copy

ACCESSOR = "aaaaaaaa-0000-0000-0000-000000000001"
SECRET = "bbbbbbbb-0000-0000-0000-000000000001"
NODE_ID = "cccccccc-0000-0000-0000-000000000001"
ENCRYPTION_KEY = base64.b64encode(bytes(range(32))).decode()
RULES = """
service "web" { policy = "write" }
node_prefix "" { policy = "read" }
key_prefix "app/" { policy = "write" }
session_prefix "" { policy = "write" }
"""
FILTERS = [
    'Node == "n1"',
    'Service.Meta.team == "a" or "v1" in Service.Tags',
    'ServiceName matches "^w.*" and not (ServicePort == 1)',
    "Meta is not empty",
    'Checks.Status != "critical"',
]

# A server connects to the addresses in these fields. They are never mutated.
DESTINATIONS = {"HTTP", "TCP", "UDP", "GRPC", "H2PING", "JWKSURL"}

NAMES = ["web", "WEB", "db", "consul", "n1", "n2", "node1", "web-1", "ttl", "app/", "app/a", "q"]
ODD_TEXTS = [
    *["", " ", "\0", "a\0b", "\n", "\xff\u202e\U0001f600", "%", "%s%n", "*", ".", "..", "/", ":"],
    *["-1", "0", "1e999", "4294967296", "9223372036854775807", "18446744073709551615", "9" * 40],
    *["1ns", "-1s", "2562047h", "99999999h", "0001-01-01T00:00:00Z", "9999-12-31T23:59:59Z"],
    *["::1", "::ffff:1.2.3.4", "web.service.consul", "n1.node.consul.", "a." * 126, "${", "${x}"],
    *["a" * n for n in (63, 64, 128, 141, 256, 441, 512, 1025, 4097, 20000)],
    *["(" * 5000, "not " * 3000, "[" * 5000, 'Node==""' + ' or Node==""' * 1300, "a/" * 2000],
]
ODD_VALUES = [
    *[None, True, False, [], {}, [None], [[]], [{}], {"": ""}, 0.5, 1e308, -1e308],
    *[0, 1, -1, 65535, 65536, 2**31 - 1, 2**31, -(2**31), 2**32, 2**63 - 1, -(2**63), 2**64],
]
SIZES = [2, 17, 65, 129, 1023, 1024, 1025]


def parameter_values(index, session):
    """Return valid values by parameter name. Any other parameter is treated as a flag."""
    moments = [str(index), str(index - 10), "1s", "10m"]
    values = {
        "access": ["read"],
        "accessor by": [ACCESSOR],
        "acquire release": [session],
        "at from to": moments,
        "cas flags since version": ["0", str(index)],
        "datacenter dc": ["dc1"],
        "enable": ["true", "false"],
        "filter": FILTERS,
        "format": ["prometheus", "text"],
        "gateway": ["edge"],
        "host": ["shop.example"],
        "index": ["1", str(index), str(2**40)],
        "key": ["app/", "app/a"],
        "label node-meta": ["team:a"],
        "limit n offset": ["1", "20"],
        "listen": ["8080"],
        "loglevel": ["debug"],
        "max_stale wait": ["1ms"],
        "name": ["web", "web.service.consul", "consul", "q.query.consul"],
        "near": ["_agent", "_ip", "n1"],
        "node": ["n1", "node1"],
        "note q reason service servicename": ["web"],
        "path": ["/shop/1"],
        "separator seperator": ["/"],
        "sort": ["name", "-name"],
        "tag": ["v1"],
        "type": ["A", "SRV", "NS", "ANY"],
    }
    return {name: each for names, each in values.items() for name in names.split()}


def bodies(target, session):
    """Return valid bodies by endpoint. Checks and auth methods connect only to target."""
    timing = {"Interval": "10s", "Timeout": "1s", "DeregisterCriticalServiceAfter": "1h"}
    limits = {"OutputMaxSize": 100, "SuccessBeforePassing": 1, "FailuresBeforeCritical": 2}
    request = {"Method": "POST", "Header": {"X-A": ["b"]}, "Body": "b", "TLSServerName": "a"}
    checks = [
        {"CheckID": "ttl", "Name": "ttl", "TTL": "1h", "Status": "passing", "Notes": "n"},
        {"Name": "http", "HTTP": f"http://{target}/", **request, **timing, **limits},
        {"Name": "alias", "AliasService": "db", "AliasNode": "n1"},
        *({"Name": kind, kind: target, **timing} for kind in ("TCP", "UDP", "GRPC", "H2PING")),
    ]
    instance = {
        "ID": "web-1",
        "Tags": ["v1", "route:GET /v1/{id}", "urlprefix-/shop strip=/shop"],
        "Address": "127.0.0.1",
        "Port": 80,
        "TaggedAddresses": {"lan_ipv6": {"Address": "::1", "Port": 80}},
        "Meta": {"team": "a"},
        "Weights": {"Passing": 2, "Warning": 1},
    }
    service = {**instance, "Service": "web"}
    ports = [{"Name": "http", "Port": 80, "Default": True}]
    node = {
        "Node": "n1",
        "ID": NODE_ID,
        "Address": "127.0.0.1",
        "TaggedAddresses": {"lan_ipv4": "127.0.0.1"},
    }
    check = {"Node": "n1", "CheckID": "c", "Name": "c", "Status": "warning", "ServiceID": "web-1"}
    route = {
        "Methods": ["GET"],
        "Hosts": ["shop.example"],
        "Path": "/shop/(a|b)[0-9]+",
        "Match": "regex",
        "Auth": "required",
        "Scopes": ["s"],
        "Priority": 1,
        "TimeoutMS": 100,
        "Labels": {"team": "a"},
        "Plugins": {"kong": {"cors": {"origins": ["*"]}}},
    }
    prefix_route = {"Path": "/shop", "Match": "prefix", "Strip": "/shop", "Rewrite": "/v2"}
    query = {
        "Name": "q",
        "Service": {"Service": "web", "Tags": ["v1"], "Near": "_agent", "NodeMeta": {"team": "a"}},
        "DNS": {"TTL": "1s"},
    }
    template = {
        "Name": "t",
        "Session": session,
        "Template": {"Type": "name_prefix_match", "Regexp": "^t(.*)$"},
        "Service": {"Service": "${match(1)}", "Failover": {"NearestN": 1}},
    }
    grants = {
        "Description": "d",
        "Policies": [{"Name": "p"}],
        "ServiceIdentities": [{"ServiceName": "web", "Datacenters": ["dc1"]}],
        "NodeIdentities": [{"NodeName": "n1", "Datacenter": "dc1"}],
        "TemplatedPolicies": [
            {"TemplateName": "builtin/service", "TemplateVariables": {"Name": "db"}}
        ],
    }
    action = {"Service": "web", "IDs": ["web-1"], "Reason": "r"}
    discovery = {
        "version_info": "1-a",
        "resource_names": ["web"],
        "node": {"id": "edge", "metadata": {"rollcall": {"listen": "8080"}}},
    }
    kv = {"Key": "app/t", "Value": "dg==", "Flags": 1, "Index": 1, "Session": session}
    kv_verbs = "set cas lock unlock get get-tree check-index check-not-exists delete delete-tree"
    objects = {"Node": node, "Service": {"Node": "n1", "Service": service}, "Check": check}
    nested = {kind: each if kind == "Service" else {kind: each} for kind, each in objects.items()}
    jwt = ".".join(base64.b64encode(part).decode() for part in (b'{"alg":"RS256"}', b"{ }", b"sig"))
    return {
        "/v1/acl/policy": [{"Name": "p", "Rules": RULES, "Datacenters": ["dc1"]}],
        "/v1/acl/role": [{"Name": "r", **grants}],
        "/v1/acl/token": [
            {"AccessorID": ACCESSOR, "SecretID": SECRET, "Policies": [{"Name": "p"}]},
            {"Roles": [{"Name": "r"}], "ExpirationTTL": "1h", "Local": False, **grants},
        ],
        "/v1/acl/auth-method": [
            {
                "Name": "m",
                "Type": "jwt",
                "MaxTokenTTL": "1h",
                "Config": {
                    "JWKSURL": f"http://{target}/keys",
                    "BoundAudiences": ["a"],
                    "ClaimMappings": {"sub": "name"},
                },
            }
        ],
        "/v1/acl/binding-rule": [
            {
                "AuthMethod": "m",
                "Selector": 'value.name == "a"',
                "BindType": "service",
                "BindName": "${value.name}",
            }
        ],
        "/v1/catalog/register": [
            {**node, "NodeMeta": {"team": "a"}, "Service": service, "Checks": [check]},
            {"Node": "n2", "Address": "db.example", "Service": {"Service": "db", "Ports": ports}},
            {"Node": "n3", "SkipNodeUpdate": True, "Service": {"Service": "consul"}},
            {**node, "Check": {**check, "Definition": {"TCP": target, "Interval": "10s"}}},
        ],
        "/v1/agent/service/register": [
            {**instance, "Name": "web", "Check": checks[0]},
            {"Name": "db", "Port": 1, "Checks": checks[1:]},
        ],
        "/v1/agent/check/register": [
            {"ID": "ttl2", "Name": "ttl", "TTL": "1h", "ServiceID": "web-1"},
            *checks[1:],
        ],
        "/v1/coordinate/update": [
            {"Node": "n1", "Segment": "", "Coord": {"Vec": [0.1] * 8, "Error": 1, "Height": 0.1}}
        ],
        "/v1/session/create": [
            {"Name": "s", "TTL": "1h", "LockDelay": "1s", "Behavior": "delete", "NodeChecks": []},
            {"Node": "n1", "NodeChecks": [], "ServiceChecks": [{"ID": "c"}]},
        ],
        "/v1/query": [query, template, {**query, "Name": "", "Session": session}],
        "/v1/routes/service/": [route, prefix_route],
        "/v1/routes/gateways/": [{"Format": "nginx", "Index": 1, "Since": "2026-01-01T00:00:00Z"}],
        "/v1/x/snapshot-agents/": [{"Host": "h", "Path": "/p", "Interval": "1h", "File": "f"}],
        "/v1/event/fire/": [{"a": "b"}],
        "/v1/kv/": [{"a": "b"}, prefix_route],
        "/v1/acl/bootstrap": [{"BootstrapSecret": SECRET}],
        "/v1/acl/login": [{"AuthMethod": "m", "BearerToken": jwt, "Meta": {"a": "b"}}],
        "/v1/acl/templated-policy/preview/": [{"Name": "web"}],
        "/v1/agent/check/update/": [{"Status": "warning", "Output": "o"}],
        "/v1/agent/token/": [{"Token": ""}],
        "/v1/catalog/deregister": [
            {"Node": "n1", "ServiceID": "web-1"},
            {"Node": "n1", "CheckID": "c"},
            {"Node": "n2", "Datacenter": "dc1"},
        ],
        "/v1/internal/acl/authorize": [[{"Resource": "key", "Segment": "a", "Access": "read"}]],
        "/v1/operator/autopilot/configuration": [
            {"LastContactThreshold": "1s", "MaxTrailingLogs": 250, "MinQuorum": 1}
        ],
        "/v1/operator/keyring": [{"Key": base64.b64encode(bytes(32)).decode()}],
        "/v1/routes/render/": [
            [{"Service": "web", "Routes": [{"ID": "a", **route}, {"ID": "b", **prefix_route}]}]
        ],
        "/v1/txn": [
            *([{"KV": {"Verb": verb, **kv}}] for verb in kv_verbs.split()),
            *(
                [{kind: {"Verb": verb, **fields}} for kind, fields in nested.items()]
                for verb in ("set", "get", "cas", "delete")
            ),
        ],
        "/v1/x/deregister": [action, {**action, "Undo": True}, {"Node": "n2"}],
        "/v1/x/impact": [action, {"Node": "n2"}],
        "/v1/x/maintenance": [
            {**action, "Enable": True, "Until": "2099-01-01T00:00:00Z"},
            {"Node": "node1", "Enable": False},
        ],
        "/v3/discovery:": [discovery],
    }


def slots(value):
    """Yield (container, key) for every value in a JSON document, except for DESTINATIONS."""
    if isinstance(value, dict | list):
        for key in list(value) if isinstance(value, dict) else range(len(value)):
            if key not in DESTINATIONS:
                yield value, key
                yield from slots(value[key])


def mutate(rng, body):
    """Return a copy of body in which one or two values are removed, enlarged or replaced."""
    root = [copy.deepcopy(body)]
    candidates = list(slots(root))
    for container, key in rng.sample(candidates, rng.choice([1, 1, 2])):
        value, choice = container[key], rng.random()
        if choice < 0.15 and isinstance(container, dict):
            del container[key]
        elif choice < 0.8 and isinstance(value, str):
            container[key] = rng.choice(rng.choice([NAMES, ODD_TEXTS, ODD_TEXTS]))
        elif choice < 0.7 and isinstance(value, list):
            container[key] = copy.deepcopy(value[:1]) * rng.choice(SIZES)
        elif choice < 0.5 and isinstance(value, dict):
            container[key] = {f"k{i}": "v" for i in range(rng.choice(SIZES))}
        else:
            container[key] = rng.choice(ODD_VALUES)
    return root[0]
