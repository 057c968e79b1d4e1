"""Requests for every operation of the OpenAPI document, filled with the names of a random state."""

import itertools
import re
from dataclasses import dataclass
from urllib.parse import quote, urlencode

from tests.system.acl.acl_state import SERVER_NAME

# These parameters only delay a request or make it fail before it reads anything.
OMITTED = {"index", "wait", "hash", "dc", "stale", "consistent", "cached", "cas", "accessor"}
FLAGS = {"recurse", "keys", "raw", "passing", "pretty", "release", "replace-existing-checks"}
RANDOM_QUERIES = 3


@dataclass
class Request:
    operation: str  # "GET /v1/kv/{key}"
    target: str
    body: object
    at: int | None

    @property
    def method(self):
        return self.operation.split()[0]


class Requests:
    def __init__(self, document, state, rng):
        self.document, self.state, self.rng = document, state, rng
        self.nodes = [SERVER_NAME, *state.nodes]

    def operations(self):
        """Return all operations. Reads come first, and operations that remove data come last."""
        found = [
            f"{method.upper()} {path}"
            for path, methods in self.document["paths"].items()
            for method in methods
        ]
        return sorted(found, key=lambda o: (o[:3] != "GET", bool(re.search("DELETE|dereg", o))))

    def definition(self, operation):
        method, path = operation.split()
        return self.document["paths"][path][method.lower()]

    def parameters(self, operation):
        shared = self.document["components"]["parameters"]
        for parameter in self.definition(operation).get("parameters", []):
            yield shared[parameter["$ref"].split("/")[-1]] if "$ref" in parameter else parameter

    def formats(self):
        parameters = self.parameters("GET /v1/routes/render/{format}")
        return next(p["schema"]["enum"] for p in parameters if p["name"] == "format")

    def dns_names(self):
        state = self.state
        names = [f"{s}.{kind}.consul" for s in state.services for kind in ("service", "query")]
        names += [f"{node}.node.consul" for node in self.nodes]
        for address in self.rng.sample(state.addresses, 20):
            names.append(".".join(reversed(address.split("."))) + ".in-addr.arpa")
        return names

    def values(self, operation, parameter):
        """Return the values to try. A parameter that is not listed here gets names of all kinds."""
        state, name, schema = self.state, parameter["name"], parameter.get("schema", {})
        if "enum" in schema:
            return schema["enum"]
        if name in FLAGS or schema.get("type") == "boolean":
            return ["true", "false"] if name == "enable" else [""]
        ids = self.rng.sample(state.ids, 8)
        local_ids = [i for node, i in sorted(state.instances) if node == SERVER_NAME]
        moments = state.indexes[len(state.indexes) // 3 :]
        by_operation = {
            ("/v1/x/dns", "name"): self.dns_names(),
            ("/v1/x/explain", "service"): state.services + ids + self.nodes + ["zq"],
            ("/v1/x/events", "type"): ["health,registered,deregistered", "key", "acl,leader"],
            ("/v1/x/feed", "from"): state.indexes[:1] + moments[:1],
            ("/v1/health/state/", "state"): ["any", "passing", "warning", "critical"],
            ("/v1/query/{id}/", "id"): state.services,
            ("/v1/query/", "id"): state.queries,
            ("/v1/routes/preview/", "host"): ["preview.example.org"],
            ("/v1/routes/render/", "format"): self.formats(),
            ("/v1/session/", "id"): state.sessions,
            ("/v1/routes/service/", "id"): ["a"],
        }
        for (path, known), values in by_operation.items():
            if name == known and path in operation:
                return values
        by_name = {
            "address": [f"127.0.0.1:{state.server.server_port}"],
            "at": self.rng.sample(moments, 2),
            "auth_by": ["http://127.0.0.1/auth"],
            "by": ["127.0.0.1"],
            "check_id": [i.replace("ins", "chk") for i in local_ids + ids],
            "filter": ['Node != ""'],
            "from": ["-1h"],
            "gateway": state.services,
            "key": ["", *state.folders, *state.keys],
            "limit": [500],
            "near": ["_agent", *self.nodes[:2]],
            "node": self.nodes,
            "path": [f"/{route}" for route in self.rng.sample(sorted(state.routes), 4)],
            "q": ["zq", "ins", "10.1", "val", *state.folders],
            "resource": ["key", "service", "node"],
            "separator": ["/"],
            "service": state.services,
            "service_id": local_ids + ids,
            "sort": ["Owner", "-Since"],
            "tag": self.rng.sample(state.tags, 2),
            "to": moments[:1],
            "type": ["ANY", "SRV", "PTR"],
        }
        if name in by_name:
            return by_name[name]
        if schema.get("type") == "integer":
            return [1]
        return [self.rng.choice(names) for names in (state.services, self.nodes, ids, state.keys)]

    def bodies(self, operation):
        """Return the request bodies to try, or None if this module has none for the operation."""
        if "requestBody" not in self.definition(operation):
            return [None]
        state, path = self.state, operation.split()[1]
        instances = self.rng.sample(sorted(state.instances), 8)
        # The sample may lack an instance of the server's own node, which agent endpoints need.
        local = [instance for instance in sorted(state.instances) if instance[0] == SERVER_NAME]
        services = [
            (n, {"ID": i, "Service": self.rng.choice(state.services)}) for n, i in instances
        ]
        checks = [{"Node": n, "CheckID": i.replace("ins", "chk")} for n, i in instances]
        acts = [{"Service": service, "Enable": True} for service in state.services]
        undo = [{"Service": s, "IDs": state.ids, "Undo": True} for s in state.services]
        swap = [
            {"Service": s, "Routes": [{"ID": "r", "Service": s, "Path": f"/{i}", "Match": "exact"}]}
            for i, s in enumerate(state.services)
        ]
        txn = [{"KV": {"Verb": "get-tree", "Key": key}} for key in ("", *state.folders)]
        txn += [{"KV": {"Verb": v, "Key": k}} for v in ("get", "check-index") for k in state.keys]
        txn += [{"Node": {"Verb": "get", "Node": {"Node": node}}} for node in self.nodes]
        txn += [{"Check": {"Verb": "get", "Check": check}} for check in checks]
        txn += [
            {"Service": {"Verb": verb, "Node": node, "Service": service}}
            for verb in ("get", "cas")
            for node, service in services
        ]
        by_path = {
            "/v1/internal/acl/authorize": [[{"Resource": "node", "Segment": "", "Access": "read"}]],
            "/v1/agent/check/register": [
                {"Name": "added", "TTL": "1h", "ServiceID": i} for _, i in instances + local[:1]
            ],
            "/v1/agent/check/update/": [{"Status": "passing"}],
            "/v1/agent/service/register": [
                {"ID": s["ID"], "Name": s["Service"], "Address": "127.0.0.9"} for _, s in services
            ],
            "/v1/catalog/deregister": [{"Node": n, "ServiceID": i} for n, i in instances[:2]],
            "/v1/catalog/register": [
                {"Node": node, "SkipNodeUpdate": True, "Service": s} for node, s in services
            ],
            "/v1/coordinate/update": [{"Node": n, "Coord": {"Vec": [0] * 8}} for n in self.nodes],
            "/v1/event/fire/|/v1/kv/": ["value"],
            "/v1/query/": [{"Name": s, "Service": {"Service": s}} for s in state.services],
            "/v1/query": [{"Name": f"{s}2", "Service": {"Service": s}} for s in state.services],
            "/v1/routes/gateways/": [{"Format": "nginx"}],
            "/v1/routes/policy": [{"Rules": [{"APISIX": {"Plugins": {"cors": {}}}}]}],
            "/v1/routes/render/": [[], swap],
            "/v1/routes/preview/": [{"Tag": tag} for tag in state.tags[:3]],
            "/v1/routes/service/": ["GET /added"],
            "/v1/routes/split/": [{"Splits": [{"Tag": t, "Weight": 100}]} for t in state.tags[:3]],
            "/v1/session/create": [{"Node": node} for node in self.nodes],
            "/v1/txn": [[each] for each in txn],
            "/v1/x/deregister": undo + acts[:1],
            "/v1/x/impact": acts[:1],
            "/v1/x/maintenance": acts,
            "/v1/x/snapshot-agents/": [{"Interval": "1h"}],
            "/v3/discovery:": [{}, {"resource_names": state.services}],
        }
        return next((b for pattern, b in by_path.items() if re.match(pattern, path)), None)

    def queries(self, optional, count):
        """Yield no parameters, then each parameter alone, then random combinations."""
        yield {}
        for name, values in optional.items():
            for value in self.rng.sample(values, min(len(values), count)):
                yield {name: value}
        for _ in range(RANDOM_QUERIES * count if len(optional) > 1 else 0):
            names = self.rng.sample(sorted(optional), self.rng.randint(2, min(len(optional), 4)))
            yield {name: self.rng.choice(optional[name]) for name in names}

    def generate(self, operation):
        path = operation.split()[1]
        required, optional = {}, {}
        for parameter in self.parameters(operation):
            name = parameter["name"]
            if parameter.get("required") or name == "enable":
                required[name] = self.values(operation, parameter)
            elif parameter["in"] == "query" and name not in OMITTED:
                optional[name] = self.values(operation, parameter)
        if "/render/" in path:  # without it, most formats contain no instances
            optional.pop("endpoints", None)
            required["endpoints"] = ["inline", "discovery"]
        bodies = self.bodies(operation) or [{}]
        bases = list(itertools.product(bodies, *required.values()))
        for body, *chosen in bases:
            queries = list(self.queries(optional, count=8 if len(bases) == 1 else 1))
            if len(bases) > 1:
                queries[1:] = self.rng.sample(queries[1:], min(len(queries) - 1, 60 // len(bases)))
            for query in queries:
                arguments = {**dict(zip(required, chosen, strict=True)), **query}
                target = path
                for name in re.findall(r"\{(\w+)\}", path):
                    target = target.replace(f"{{{name}}}", quote(str(arguments.pop(name))))
                target += f"?{urlencode(arguments)}" if arguments else ""
                yield Request(operation, target, body, query.get("at"))
