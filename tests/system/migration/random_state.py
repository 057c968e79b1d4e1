"""Writes random objects through the HTTP API, with every field that Consul 1.16.4 stores."""

import random
import uuid

from tests.system.migration.consul_snapshots import answers_of

JWT_CONFIG = answers_of("acl")["/v1/acl/auth-method/ci"]["body"]["Config"]
TEXTS = ("plain", "two words", 'a "quote" & <tag>\\', "line\nfeed", "grüße \u2028 😀", "x" * 300)
GATEWAYS = ("mesh-gateway", "terminating-gateway", "ingress-gateway")


class RandomState:
    """Every name starts with prefix. The first round fills all fields, and later rounds some."""

    def __init__(self, api, seed, prefix):
        self.api, self.prefix = api, prefix
        self.random = random.Random(f"{seed} {prefix}")
        self.round = 0

    def write(self, rounds=4):
        for self.round in range(rounds):
            node = self.write_node()
            session = self.write_session(node)
            self.write_keys(session)
            self.write_query(session, self.write_acls())

    # ---- values ----

    def some(self, **fields):
        return {k: v for k, v in fields.items() if self.round == 0 or self.random.random() < 0.6}

    def name(self, kind):
        return f"{self.prefix}-{kind}-{self.round}"

    def uuid(self):
        return str(uuid.UUID(int=self.random.getrandbits(128)))

    def text(self):
        return self.random.choice(TEXTS)

    def texts(self):
        return [self.text() for _ in range(self.random.randint(self.round == 0, 3))]

    def meta(self):
        return {f"key-{n}": text for n, text in enumerate(self.texts())}

    def port(self):
        return self.random.randint(1, 65535)

    def address(self):
        return f"192.0.2.{self.random.randint(1, 254)}"

    def duration(self):
        return self.random.choice(("1m30s", "2h0m0s", "10m0.5s"))

    def locality(self):
        return {"Region": "region", **self.some(Zone=self.text())}

    def free_form(self):
        return {"text": self.text(), "list": [1, 2.5, {"off": False}], "empty": "", "zero": 0}

    # ---- the catalog ----

    def proxy(self):
        common = {"Config": self.free_form(), "MeshGateway": {"Mode": "local"}}
        upstreams = [
            {"DestinationName": "db", "LocalBindPort": self.port()}
            | self.some(DestinationType="service", Datacenter="dc9", LocalBindAddress="127.0.0.2")
            | self.some(CentrallyConfigured=True, **common),
            {"DestinationName": "cache", "LocalBindSocketPath": "/run/cache"}
            | self.some(DestinationPeer="peer", LocalBindSocketMode="0600")
            | self.some(DestinationNamespace="default", DestinationPartition="default"),
        ]
        path = {"Path": "/metrics", "ListenerPort": self.port()}
        path |= self.some(LocalPathPort=self.port(), Protocol="http", ParsedFromCheck=True)
        logs = self.some(Enabled=True, DisableListenerLogs=True, Type="file", Path="/log")
        extension = self.some(Required=True, Arguments=self.free_form())
        extension |= self.some(ConsulVersion=">=1", EnvoyVersion=">=1")
        return {"DestinationServiceName": self.name("plain")} | self.some(
            DestinationServiceID=self.text(),
            LocalServiceAddress="127.0.0.1",
            LocalServicePort=self.port(),
            LocalServiceSocketPath="/run/local",
            Mode="transparent",
            Upstreams=upstreams,
            Expose=self.some(Checks=True, Paths=[path]),
            TransparentProxy=self.some(OutboundListenerPort=self.port(), DialedDirectly=True),
            AccessLogs=logs | self.some(JSONFormat="{}", TextFormat=self.text()),
            EnvoyExtensions=[{"Name": "builtin/lua", **extension}],
            **common,
        )

    def services(self):
        """Return an instance of each kind, without the field that has its name."""
        kinds = {
            "plain": self.some(SocketPath="/run/plain"),
            "native": {"Connect": {"Native": True}},
            "proxy": {"Kind": "connect-proxy", "Proxy": self.proxy()},
            "gateway": {"Kind": self.random.choice(GATEWAYS)},
        }
        return [
            {"ID": self.name(kind), "Port": self.port(), **fields}
            | self.some(
                Tags=self.texts(),
                Address=self.address(),
                TaggedAddresses={"wan": {"Address": self.address(), "Port": self.port()}},
                Meta=self.meta(),
                Weights={"Passing": self.port(), "Warning": self.random.randint(not self.round, 3)},
                EnableTagOverride=True,
                Locality=self.locality(),
            )
            for kind, fields in kinds.items()
        ]

    def definition(self):
        texts = ("TLSServerName", "Method", "Body", "OSService", "DockerContainerID", "Shell")
        switches = ("TLSSkipVerify", "DisableRedirects", "TCPUseTLS", "H2PingUseTLS", "GRPCUseTLS")
        durations = ("Interval", "Timeout", "DeregisterCriticalServiceAfter", "TTL")
        return self.some(
            HTTP=f"http://{self.address()}/",
            Header={"Accept": ["a", "b"], "X-Other": [self.text()]},
            OutputMaxSize=self.port(),
            ScriptArgs=self.texts(),
            **{name: self.text() for name in (*texts, "AliasNode", "AliasService")},
            **{name: f"{self.address()}:1" for name in ("TCP", "UDP", "H2PING", "GRPC")},
            **{name: self.duration() for name in durations},
            **dict.fromkeys(switches, True),
        )

    def status(self):
        return self.random.choice(("passing", "warning", "critical"))

    def check(self, check_id, status, **fields):
        texts = {name: self.text() for name in ("Name", "Notes", "Output", "Type")}
        optional = self.some(Interval="5s", Timeout="1s", ExposedPort=self.port(), **texts)
        optional |= self.some(Definition=self.definition())
        return {"CheckID": check_id, "Status": status, **optional, **fields}

    def write_node(self):
        node = {"Node": self.name("Node"), "Address": self.address()}
        node |= self.some(ID=self.uuid(), NodeMeta=self.meta())
        node |= self.some(TaggedAddresses={"wan": self.address()})
        checks = [self.check("lock", "passing"), self.check("disk", self.status())]
        checks[1] |= self.some(ServiceName="unbound", ServiceTags=self.texts())
        self.api.put("/v1/catalog/register", node | {"Checks": checks})
        for service in self.services():
            status = "passing" if service["ID"] == self.name("plain") else self.status()
            check = self.check(service["ID"], status, ServiceID=service["ID"])
            service["Service"] = service["ID"]
            self.api.put("/v1/catalog/register", node | {"Service": service, "Check": check})
        return node["Node"]

    # ---- keys, sessions and queries ----

    def write_session(self, node):
        body = {"Node": node, "NodeChecks": ["lock"]} | self.some(
            Name=self.text(),
            LockDelay="7s",
            Behavior="delete",
            TTL="60m",
            ServiceChecks=[{"ID": self.name("plain")}],
        )
        return self.api.put("/v1/session/create", body)["ID"]

    def write_keys(self, session):
        path = f"/v1/kv/{self.name('key')}"
        flags = self.random.choice((1, 2**63, 2**64 - 1))
        assert self.api.put(f"{path}/lock?acquire={session}&flags={flags}", b"") is True
        self.api.put(f"{path}/gr%C3%BC%C3%9Fe%20x", self.random.randbytes(40))
        self.api.put(f"{path}/deleted", b"1")
        self.api.delete(f"{path}/deleted")

    def write_query(self, session, secret):
        failovers = (
            self.some(NearestN=2, Datacenters=["dc8", "dc9"]),
            {"Targets": [{"Datacenter": "dc9"}, {"Peer": "peer"}]},
        )
        for number, failover in enumerate(failovers):
            service = {"Service": self.name("plain"), "Failover": failover} | self.some(
                OnlyPassing=True,
                IgnoreCheckIDs=self.texts(),
                Near="_agent",
                Tags=self.texts(),
                NodeMeta=self.meta(),
                ServiceMeta=self.meta(),
                Connect=True,
            )
            template = {"Type": "name_prefix_match"} | self.some(
                Regexp="^.*$", RemoveEmptyTags=True
            )
            body = self.some(Session=session, Token=secret, Template=template, DNS={"TTL": "9s"})
            body |= {"Name": self.name(f"query{number}"), "Service": service}
            self.api.call("POST", "/v1/query", body)

    # ---- ACLs ----

    def write_acl(self, kind, required, **optional):
        body = required | self.some(Description=self.text(), **optional)
        return self.api.put(f"/v1/acl/{kind}", body)

    def write_acls(self):
        """Return the secret of a token."""
        rules = f'# {self.name("rules")}\nkey_prefix "{self.prefix}" {{ policy = "read" }}'
        name = {"Name": self.name("acl")}
        policy = self.write_acl("policy", name, Rules=rules, Datacenters=["dc1", "dc9"])
        links = {
            "Policies": [{"ID": policy["ID"]}],
            "ServiceIdentities": [{"ServiceName": "web", **self.some(Datacenters=["dc1", "dc9"])}],
            "NodeIdentities": [{"NodeName": "host", "Datacenter": "dc1"}],
        }
        role = self.write_acl("role", name, **links)
        self.write_acl(
            "auth-method",
            name | {"Type": "jwt", "Config": JWT_CONFIG},
            DisplayName=self.text(),
            MaxTokenTTL=self.duration(),
            TokenLocality="global",
        )
        rule = {"AuthMethod": name["Name"], "BindType": "service", "BindName": "web"}
        claim = next(iter(JWT_CONFIG["ClaimMappings"].values()))
        self.write_acl("binding-rule", rule, Selector=f'value.{claim} == "a"')
        self.write_acl("token", {}, Local=True, ExpirationTTL="2h")
        token = self.write_acl("token", {}, Roles=[{"ID": role["ID"]}], **links)
        return token["SecretID"]
