"""The routing table: services with routes, requests with their expected results, and changes.

`cannot={'caddy': 'weight: shares evenly'}` marks a request that a gateway does not support. The
word before ":" must be in X-Route-Lossy and in the gateway's page. It is optional.
"""

from __future__ import annotations

from dataclasses import dataclass, field


@dataclass(frozen=True)
class Instance:
    """One instance of a service. What it says of itself is `says`, or the service's name."""

    service: str
    routes: dict[str, str]  # name and line
    says: str = ""
    kind: str = "http"  # or https, grpc
    more: dict[str, object] = field(
        default_factory=dict
    )  # of the registration, in the place of what is usual
    second: str = ""  # what its port "admin" says

    @property
    def id(self) -> str:
        return self.says or self.service


EVIL = "e\"v'il\n} server { listen 1; # `"

ORDERS = {"orders": "GET,POST /v1/orders/{id}", "pay": "POST /v1/orders/{id}/pay"}
SITE = {
    "open": "/* host=site.test",
    "last": "~/[a-z]+/[^/]+ host=site.test",
    "admin": "/admin/* host=site.test auth=required",
    "all": "/area/* host=site.test auth=required prio=10",
    "one": "/area/open host=site.test",
    "colon": "/area:all host=site.test auth=required",
}
CANARY = {"old": "/stable/* subset=v1", "new": "/canary/* subset=v2"}
WEIGHT = {"weight": "/weight"}

SERVICES = [
    Instance("orders", ORDERS, says="orders-1"),
    Instance("orders", ORDERS, says="orders-2"),
    Instance("latest", {"latest": "GET /v1/orders/latest", "batch": "POST /v1/orders:batch"}),
    Instance(
        "files",
        {
            "files": "GET,HEAD,PUT /files/* strip=/files",
            "bare": "/bare* strip=/bare",
            "old": "/old strip=/old rewrite=/new",
            "legacy": "/legacy/* strip=/legacy rewrite=/v0",
        },
    ),
    Instance("shop", {"shop": "/* host=shop.test,Shop.Example.org"}),
    Instance("shops", {"any": "/* host=*.shop.test"}),
    Instance("find", {"now": "/find/now prio=6"}),  # a priority must be older than what it outranks
    Instance("carts", {"carts": "~/v[0-9]+/(carts|baskets)/[^/]+", "found": "~/find/.+ prio=5"}),
    Instance("finder", {"find": "/find/*"}),
    Instance("site", SITE),
    Instance("vault", {"open": "/* host=open.test", "staff": "/* host=staff.test auth=required"}),
    Instance("canary", CANARY, says="canary-v1", more={"Tags": ["v1", "blue"]}),
    Instance("canary", CANARY, says="canary-v2", more={"Tags": ["v2", "blue"]}),
    Instance("heavy", WEIGHT, says="heavy-1", more={"Weights": {"Passing": 1, "Warning": 1}}),
    Instance("heavy", WEIGHT, says="heavy-3", more={"Weights": {"Passing": 3, "Warning": 1}}),
    Instance("chat", {"chat": "/chat/* ws", "feed": "/feed/*", "slow": "/slow/* timeout=1s"}),
    Instance(
        "secure",
        {
            "secure": "/secure/* scheme=https tls_name=server.dc1.consul",
            "other": "/secure-other/* scheme=https",
            "any": "/secure-any/* scheme=https verify=none",
        },
        kind="https",
    ),
    Instance("rpc", {"rpc": "/test.Echo/* scheme=grpc"}, kind="grpc"),
    Instance(
        "panel", {"panel": "/panel/*", "admin": "/panel-admin/* port=admin"}, second="panel-admin"
    ),
    # Names that mean something to some gateway, or become the same there.
    Instance("rollcall", {"rollcall": "/rollcall/*"}),
    Instance("a_b", {"x": "/names/1"}),
    Instance("a-b", {"x": "/names/2"}),
    Instance("A.b", {"x": "/names/3"}),
    # These must not affect other services: a hostile name, unusable addresses, unreachable paths.
    Instance(
        EVIL,
        {"x": "/evil/*", "y": "GET /a;} server{listen", "z": '/b" deny host=a`b'},
        says="evil",
        more={"Tags": ["`$(reboot)"]},
    ),
    Instance("odd-address", {"x": "/odd/*"}, more={"Address": "1.2.3.4; deny all"}),
    Instance(
        "double",
        {
            "x": "/double//slash",
            "y": "/double/./dot",
            "z": "/double//shut auth=required",
            "rest": "/double/*",
        },
    ),
    Instance("pair", {"x": "/pair/*"}, says="pair-1"),
    Instance(
        "pair", {"x": "/pair/*"}, says="pair-2", more={"Port": 9}
    ),  # it died, and no check has seen it yet
    Instance("near", {"x": "/near/*"}, more={"Address": ""}),  # it is where its node is
    Instance("named", {"x": "/named/*"}, more={"Address": "localhost"}),
    Instance("sick", {"x": "/sick/*"}, more={"Check": {"TTL": "600s", "Status": "critical"}}),
    Instance("off", {"x": "/off/* enabled=false"}),
]

NOBODY = (404,)  # no route takes it
DOWN = (502, 503)  # a route does, but no instance passes
DENIED = (401, 403)  # who asks is not known
REFUSED = (400, 401, 403, 404)  # however the gateway puts it: the service must not see it
LATE = (504,)


Wants = tuple[str | int, ...]


@dataclass(frozen=True)
class Request:
    name: str
    method: str
    host: str
    path: str
    wants: Wants  # one of these: "SERVICE PATH" as the service sees it, or a status
    cannot: dict[str, str] = field(default_factory=dict)
    how: str = "plain"  # a function of play.py
    credentials: bool = False  # as a client who may
    body: int = 0  # bytes


def row(name: str, request: str, wants: str | Wants, **more) -> Request:
    """@request: METHOD [HOST]PATH."""
    method, url = request.split(" ")
    host, path = url.split("/", 1)
    return Request(
        name,
        method,
        host or "a.test",
        "/" + path,
        (wants,) if isinstance(wants, str) else wants,
        **more,
    )


REQUESTS = [
    # ---- paths and methods
    row("a template takes a segment", "GET /v1/orders/7", "orders /v1/orders/7"),
    row(
        "... with a query", "POST /v1/orders/7?x=%20y&z=/a//b", "orders /v1/orders/7?x=%20y&z=/a//b"
    ),
    row("... for its methods only", "DELETE /v1/orders/7", NOBODY),
    row("... and no more than one", "GET /v1/orders/7/8", NOBODY),
    row("... nor an empty one", "GET /v1/orders/", NOBODY),
    row("a segment within", "POST /v1/orders/7/pay", "orders /v1/orders/7/pay"),
    row("an exact path goes first", "GET /v1/orders/latest", "latest /v1/orders/latest"),
    row("... for its method", "POST /v1/orders/latest", "orders /v1/orders/latest"),
    row("a colon is a letter", "POST /v1/orders:batch", "latest /v1/orders:batch"),
    row("... that takes nothing else", "POST /v1/orders:other", NOBODY),
    row("... nor what is below", "GET /v1/ordersX", NOBODY),
    row("a slash at the end counts", "GET /v1/orders/7/", NOBODY),
    row("the case of letters counts", "GET /V1/Orders/7", NOBODY),
    row("nobody serves it", "GET /nobody", NOBODY),
    row("... nor the root", "GET /", NOBODY),
    row("a route that is off", "GET /off/x", NOBODY),
    row("HEAD", "HEAD /files/a", "files /a"),
    row("a large body", "PUT /files/a", "files /a", body=3000000),
    row("a large cookie", "GET /feed/cookie", "chat /feed/cookie"),
    # ---- expressions and priorities
    row("an expression", "GET /v12/carts/9", "carts /v12/carts/9"),
    row("... takes the whole path", "GET /v12/carts/9/1", NOBODY),
    row("... from its start", "GET /x/v12/carts/9", NOBODY),
    row("priority: an expression before a prefix", "GET /find/x", "carts /find/x"),
    row("priority: a higher one", "GET /find/now", "find /find/now"),
    # ---- hosts
    row("a host", "GET shop.test/", "shop /"),
    row(
        "... in capitals, with a port",
        "GET SHOP.test:80/x/y",
        "shop /x/y",
        cannot={"kong-fields": "hosts are compared as clients write them"},
    ),
    row(
        "... with a dot at its end",
        "GET shop.test./x",
        "shop /x",
        cannot={"kong-fields": "hosts are compared as clients write them"},
    ),
    row("... that was registered in capitals", "GET shop.example.org/x", "shop /x"),
    row(
        "... leaves more exact paths to others", "GET shop.test/v1/orders/7", "orders /v1/orders/7"
    ),
    row("any host below", "GET eu.shop.test/x", "shops /x"),
    row("... of several labels", "GET a.eu.shop.test/x", "shops /x"),
    row("... but not another", "GET xshop.test/x", NOBODY),
    row("the service sees the host", "GET shop.test:8080/x", "shop shop.test:8080", how="asked"),
    # ---- the path that the service sees
    row("strip", "GET /files/a/b.txt?q=1", "files /a/b.txt?q=1"),
    row("strip: all of it", "GET /files/", "files /"),
    row("strip: not without the slash", "GET /files", NOBODY),
    row("strip: within a segment", "GET /barex", "files /x"),
    row("rewrite: one path", "GET /old", "files /new"),
    row("rewrite: no longer path", "GET /oldest", NOBODY),
    row("rewrite: a front", "GET /legacy/x?y=1", "files /v0/x?y=1"),
    # ---- characters
    row("%20 stays", "GET /v1/orders/a%20b", "orders /v1/orders/a%20b"),
    row("%20 stays behind strip", "GET /files/a%20b", "files /a%20b"),
    row("UTF-8 stays", "GET /v1/orders/%C3%A9", "orders /v1/orders/%C3%A9"),
    row("UTF-8 stays behind strip", "GET /files/%C3%A9", "files /%C3%A9"),
    row("%3F begins no query", "GET /v1/orders/a%3Fb", "orders /v1/orders/a%3Fb"),
    row("%3F begins no query behind strip", "GET /files/a%3Fb?c", "files /a%3Fb?c"),
    # A service may decode it before it looks for its own routes, so gateways do.
    row("%2F may be a slash", "GET /v1/orders/a%2Fb", ("orders /v1/orders/a%2Fb", *REFUSED)),
    row("%2F stays", "GET /feed/a%2Fb", "chat /feed/a%2Fb"),
    row(
        "%2F stays behind strip",
        "GET /files/a%2Fb",
        "files /a%2Fb",
        cannot={"apisix": "it rewrites what is decoded"},
    ),
    row("%25 is decoded once", "GET /files/a%252Fb", "files /a%252Fb"),
    row("a plus is no blank", "GET /files/a+b", "files /a+b"),
    # ---- what is protected, and ways around it
    row("beside a protected route", "GET site.test/x", "site /x"),
    row("protected", "GET site.test/admin/x", DENIED),
    row("protected, for those who may", "GET site.test/admin/x", "site /admin/x", credentials=True),
    row("protected before a more exact path", "GET site.test/area/open", DENIED),
    row("protected from //", "GET site.test//admin/x", REFUSED),
    row("... and by a route that says //", "GET /double/shut", REFUSED),
    row("protected from .", "GET site.test/./admin/x", REFUSED),
    row("protected from ..", "GET site.test/x/../admin/x", REFUSED),
    row("protected from encoded letters", "GET site.test/%61dmin/x", REFUSED),
    row("protected from encoded dots", "GET site.test/x/%2e%2E/admin/x", REFUSED),
    row("protected from encoded slashes", "GET site.test/admin%2Fx", REFUSED),
    row("protected from encoded colons", "GET site.test/area%3Aall", REFUSED),
    row("protected from dots and encoded slashes", "GET site.test/x/..%2Fadmin/x", REFUSED),
    # The host of the request line counts (RFC 9112, 3.2.2), for the service, too.
    Request(
        "protected from a second host",
        "GET",
        "staff.test",
        "http://open.test/x",
        ("vault open.test", *REFUSED),
        how="asked",
    ),
    row("protected from line ends", "GET site.test/admin/%0Ax", REFUSED),
    row("strip and rewrite leave no way up", "GET /legacy/../legacy/x", ("files /v0/x", *REFUSED)),
    row("... with encoded dots", "GET /legacy/x/%2e%2e/%2E%2e/x", REFUSED),
    # ---- ways to talk
    row("a web socket", "GET /chat/1", "chat /chat/1", how="websocket"),
    row("events come one by one", "GET /feed/events", "chat /feed/events", how="events"),
    row("an answer longer than its timeout", "GET /slow/ticks", "chat /slow/ticks", how="ticks"),
    row(
        "silence longer than its timeout",
        "GET /slow/silent",
        LATE,
        cannot={"nginx": "timeout: one for all routes", "registry": "it waits for nobody"},
    ),
    row("https", "GET /secure/x", "secure /secure/x"),
    row(
        "https: another name in the certificate",
        "GET /secure-other/x",
        (500, *DOWN),
        cannot={"registry": "it looks at no certificate"},
    ),
    row("https: any certificate", "GET /secure-any/x", "secure /secure-any/x"),
    row("gRPC", "POST /test.Echo/Say", "rpc /test.Echo/Say", how="grpc"),
    # ---- instances
    row("a subset", "GET /canary/x", "canary-v2 /canary/x"),
    row("... and the other one", "GET /stable/x", "canary-v1 /stable/x"),
    row("weights", "GET /weight", "quarters heavy-1=1 heavy-3=3", how="shares"),
    row("the default port", "GET /panel/x", "panel /panel/x"),
    row(
        "a port by name",
        "GET /panel-admin/x",
        "panel-admin /panel-admin/x",
        cannot={"registry": "it names the instance, which is the same"},
    ),
    row("an instance without an address", "GET /near/x", "near /near/x"),
    row("an instance at a host name", "GET /named/x", "named /named/x"),
    row("one of two has died", "GET /pair/x", "quarters pair-1=4", how="shares"),
    row("no instance passes", "GET /sick/x", DOWN),
    # ---- names
    row("a service called rollcall", "GET /rollcall/x", "rollcall /rollcall/x"),
    row("a name with _", "GET /names/1", "a_b /names/1"),
    row("a name with -", "GET /names/2", "a-b /names/2"),
    row("a name with . and capitals", "GET /names/3", "A.b /names/3"),
    row("a hostile name", "GET /evil/x", "evil /evil/x"),
]


@dataclass(frozen=True)
class Step:
    """A change of the registry, and what must hold at every gateway soon after it."""

    name: str
    register: tuple[Instance, ...] = ()
    passes: tuple[str, ...] = ()  # ids of instances whose check does again
    pins: bool = False  # the routes of `register` are pinned, so they override other claims
    deregister: tuple[str, ...] = ()  # ids; their services lose all routes
    then: tuple[Request, ...] = ()


FAILING: dict[str, object] = {"Check": {"TTL": "600s", "Status": "critical"}}
AMONG_MANY = (
    row("a template", "GET /v1/orders/7", "orders /v1/orders/7"),
    row("an exact path", "GET /v1/orders/latest", "latest /v1/orders/latest"),
    row("an expression", "GET /v12/carts/9", "carts /v12/carts/9"),
    row("a priority", "GET /find/now", "find /find/now"),
    row("a host", "GET shop.test/x", "shop /x"),
    row("any host below", "GET eu.shop.test/x", "shops /x"),
    row("what is protected", "GET site.test/admin/x", DENIED),
    row("what nobody serves", "GET /v1", NOBODY),
)


def crowd(name: str, more: str) -> Instance:
    """A thousand routes of one service."""
    return Instance(
        name, {}, more={"Routes": [f"/{name}-{i}/" + "{id}" + more.format(i) for i in range(1000)]}
    )


STEPS = [
    Step(
        "a thousand routes more",
        register=(crowd("crowd", ""),),
        then=(*AMONG_MANY, row("one of them", "GET /crowd-999/x", "crowd /crowd-999/x")),
    ),
    Step(
        "two thousand with hosts",
        register=(crowd("hosts", " host=h{}.test"), crowd("hosts-2", " host=h{}.test")),
        then=(
            *AMONG_MANY,
            row("one of them", "GET h999.test/hosts-999/x", "hosts /hosts-999/x"),
            row("... at its host only", "GET h998.test/hosts-999/x", NOBODY),
        ),
    ),
    Step(
        "the crowds go",
        deregister=("crowd", "hosts", "hosts-2"),
        then=(row("none of them", "GET /crowd-999/x", NOBODY),),
    ),
    Step(
        "a route comes",
        register=(Instance("new", {"x": "GET /v1/orders/latest prio=1"}),),
        pins=True,
        then=(row("it takes over", "GET /v1/orders/latest", "new /v1/orders/latest"),),
    ),
    Step(
        "one instance fails",
        register=(Instance("orders", ORDERS, says="orders-1", more=FAILING),),
        then=(
            row("the other one is asked", "GET /v1/orders/7", "quarters orders-2=4", how="shares"),
        ),
    ),
    Step(
        "the last one fails",
        register=(Instance("orders", ORDERS, says="orders-2", more=FAILING),),
        then=(
            row("nobody is asked", "GET /v1/orders/7", DOWN),
            row("others go on", "GET /files/x", "files /x"),
        ),
    ),
    Step(
        "it comes back",
        passes=("orders-2",),
        then=(row("it is asked", "GET /v1/orders/7", "orders /v1/orders/7"),),
    ),
    Step(
        "services go",
        deregister=("new", "orders-1", "orders-2"),
        then=(
            row("the route is gone", "GET /v1/orders/7", NOBODY),
            row("the one before counts again", "GET /v1/orders/latest", "latest /v1/orders/latest"),
            row("others go on", "GET /files/x", "files /x"),
        ),
    ),
    # From here on nothing may stop what comes later.
    Step(
        "an expression made to take for ever",
        register=(Instance("for-ever", {"x": "~/" + "[a-z/]*" * 12 + "[A-Z] prio=9"}),),
        pins=True,
        then=(row("others are served", "GET /files/" + "a" * 80, "files /" + "a" * 80),),
    ),
    Step(
        "very long texts",
        register=(
            Instance(
                "l" * 900,
                {},
                says="long",
                more={
                    "Routes": [
                        {
                            "path": "/long" + "." * 1000,
                            "hosts": [f"{i}." + "a-b." * 60 + "test" for i in range(16)],
                        },
                        {"path": "/long/x"},
                    ]
                },
            ),
        ),
        then=(row("even they are served", "GET /long/x", "long /long/x"),),
    ),
    Step(
        "a host name that nobody knows",
        register=(
            Instance("no-such-host", {"x": "/ghost/*"}, more={"Address": "no..such-host"}),
            Instance("after", {"x": "/after"}),
        ),
        then=(row("changes go on", "GET /after", "after /after"),),
    ),
]
