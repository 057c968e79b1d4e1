"""Generates unusual registrations from a seed.

Each is a body for /v1/agent/service/register or a key below routes/. Most have only one or two
unusual fields. None has a path below /good/ or the highest priority.
"""

from __future__ import annotations

import json
import random
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

PRIORITY_MAX = 1000000
PATH_MAX = 1024


@dataclass(frozen=True)
class Registration:
    body: dict[str, Any] | None  # of a service; None: it is a key
    key: str = ""
    value: str = ""

    def text(self) -> str:
        """In one line, for whoever wants to see it again."""
        said = json.dumps(self.body) if self.body is not None else f"{self.key} = {self.value}"
        return said if len(said) < 600 else f"{said[:400]} ... {said[-100:]} ({len(said)} bytes)"


# ---- words ----


def words(text: str) -> list[str]:
    return text.split()


# What means something to a gateway, to Consul or to a parser of its configuration.
RESERVED = words("""
    rollcall default localhost consul http https grpc h2c tcp unix: all any none null
    true false yes no on off ~ * . .. ... - _ -- 0 -1 1e3 0x10 NaN service services
    server upstream backend frontend listen defaults global resolvers nameserver
    location map if end include resolve down backup weight cluster route catch_all envoy
    xds_cluster ads local_service internal api@internal dashboard ping kong admin apisix
    plugin_metadata nodes vars id uri _name __proto__ constructor {service} ${env.HOME}
    $host $uri $rollcall_route %[src] {http.request.host} {{.Name}} <% %> @file
    name@file a.b a-b a_b A.B a..b a...https a....b. .a a. COM1 con
""")

# What ends a word, a text or a block somewhere.
BREAKERS = [
    '"',
    "'",
    "`",
    "\\",
    "{",
    "}",
    "[",
    "]",
    "(",
    ")",
    ";",
    ":",
    ",",
    "#",
    "$",
    "%",
    "&",
    "|",
    "<",
    ">",
    "?",
    "!",
    "*",
    "@",
    "=",
    "/",
    "//",
    " ",
    "  ",
    "\t",
    "\n",
    "\r\n",
    "\0",
    "\x01",
    "\x1b[31m",
    "\x7f",
    "\\n",
    "\\0",
    "%00",
    "%2F",
    "%20",
    "--",
    "/*",
    "*/",
    "\u00e9",
    "\u00df",
    "\u4f60\u597d",
    "\U0001f600",
    "\u202e",
    "\u2028",
    "\ufeff",
    "\u0130",
    "e\u0301",
    "\ufffd",
]

ADDRESSES = words("""
    127.0.0.1 127.0.0.2 10.0.0.1 0.0.0.0 255.255.255.255 ::1 :: fe80::1 fe80::1%lo
    fe80::1%25lo [::1] ::ffff:10.0.0.1 2001:db8::1 2001:DB8:0:0:0:0:0:1 1:2 1::2::3
    127.0.0.1:80 [::1]:80 256.1.1.1 1.2.3 1.2.3.4.5 01.02.03.04 0x7f.1 0x7f000001
    2130706433 10.0.0.1/24 localhost LOCALHOST localhost. nowhere.invalid
    NOWHERE.Invalid. web-1.nowhere.invalid a_b.nowhere.invalid -a.nowhere.invalid
    a-.nowhere.invalid a..invalid .invalid invalid . - _ *.nowhere.invalid 1e5 1.2.3.4a
    unix:/run/x /run/x http://10.0.0.1 https://nowhere.invalid:443/x user@10.0.0.1
    xn--bcher-kva.invalid abcd dead:beef cafe
""")
LONG_LABEL = "x" * 64 + ".invalid"
LONG_NAME = ".".join(["y" * 60] * 5) + ".invalid"

# Of each kind first what the registry takes.
HOSTS = words("""a.test *.a.test A.Test *.test localhost 10.0.0.1 xn--bcher-kva.test 1 x -a.test""")
NO_HOSTS = words("""a.test. *.* * a_b.test a..test [::1] ::1 a.test:80 *a.test a.*.test""")

PATHS = words("""
    / /* /a /A /a/ /a/* /a* /a// //a //* /a//b /./a /../a /a/. /a/.. /a:b /a:b/* /:id
    /a/:id/b /{id} /{id}/* /{a}/{a} /{a_1}/x/{b} /a,b /a+b /a=b /a@b /a~b /favicon.ico
    /.well-known/acme-challenge/* /v1/routes/* /v3/discovery:routes /rollcall /metrics
    /-/healthy /index.html /test.Echo/* /a/-b /a/--b /1 /0x1 /true ~/ ~/a ~/a.* ~/.*
    ~/.+ ~/[a-z]+ ~/(a|b)/c ~/(a|) ~/a* ~/[^/]+/x ~/[0-9a-zA-Z_-]+/x ~/\\d+ ~/\\w+/\\d+
    ~/a\\.b ~/(((a))) ~/((((a)))) ~/a.?b ~/[^a]*x ~/(.*|b)/ ~/a/?b
""")
NO_PATHS = words("""
    a * /a;b /a%20b /a%2Fb /a%zz /a?b=c /a#b /a&b /a|b /a$b /a\\b /a"b /a'b /a`b /a{b
    /a}b ~/a** ~/a|b ~/(((((a))))) ~/[ ~/( ~/a{3} ~/(a+)+ ~/[[:alpha:]] ~/\\pL
""")

OPTIONS = words("""
    auth=required auth=optional auth=none scopes=a,b scopes=a/b prio=10 prio=-10
    prio=999998 prio=-1000000 strip=/a rewrite=/b rewrite=/b//c rewrite=/b=c
    rewrite=/b:1 timeout=30s timeout=1ms timeout=0 timeout=1h timeout=4294967295 ws
    ws=false scheme=https scheme=grpc subset=v1 subset=a..b subset=a:b subset=nobody
    port=admin port=http port=443 label.team=a label.gateway=nginx label.a=b/c
    enabled=false enabled=true enabled= rev=1 id=x id=a/b id=default
""")
SECURE = words("scheme=https verify=none tls_name=a.test")
NO_OPTIONS = words("""
    auth=maybe scopes=, prio=x strip=/ strip=/a/ rewrite=/ rewrite=/$1 rewrite=/\\1
    timeout=-1s timeout=9999999h scheme=ftp label.=x verify=none tls_name=10.0.0.1
    colour=red
""")

TAGS = words("""
    v1 v2 route:/t route:GET urlprefix-/f urlprefix-:3306 urlprefix-a.test/
    traefik.enable=true traefik.http.routers.x.rule=Host(`a.test`)
    traefik.http.routers.x.rule=nonsense
""")


class Writer:
    """One who writes registrations."""

    def __init__(self, seed: int) -> None:
        self.r = random.Random(seed)
        self.n = 0

    def one(self, *ways: Callable[[], str]) -> str:
        return self.r.choice(ways)()

    def broken(self) -> str:
        """A usual word with something in it that does not belong there."""
        word = self.r.choice(["web", "orders", "a", ""])
        at = self.r.randint(0, len(word))
        return word[:at] + "".join(self.r.choices(BREAKERS, k=self.r.randint(1, 3))) + word[at:]

    def name(self) -> str:
        return self.one(
            lambda: f"svc-{self.n}",
            lambda: f"Svc-{self.r.randint(0, 50)}",
            lambda: self.r.choice(RESERVED),
            self.broken,
            lambda: self.r.choice("aB1é") * self.r.choice([63, 64, 128, 255, 256, 1000]),
        )

    def address(self) -> str:
        return self.one(
            lambda: "127.0.0.1",
            lambda: self.r.choice(ADDRESSES),
            lambda: self.r.choice(ADDRESSES),
            self.broken,
            lambda: self.r.choice(["", LONG_LABEL, LONG_NAME]),
        )

    def some(self, good: list[str], bad: list[str], n: int = 1) -> list[str]:
        return [self.r.choice(bad if self.r.random() < 0.05 else good) for _ in range(n)]

    def path(self) -> str:
        return self.one(
            lambda: f"/p{self.n}/*",
            lambda: f"/p{self.n}{self.some(PATHS[:30], NO_PATHS)[0]}",
            lambda: self.some(PATHS, NO_PATHS)[0],
            lambda: self.some(PATHS, NO_PATHS)[0],
            self.long_path if self.r.random() < 0.5 else lambda: "/" + self.broken(),
        )

    def long_path(self) -> str:
        size = self.r.choice([100, 250, 1000, PATH_MAX, PATH_MAX + 1])
        unit = self.r.choice(["a", "ab/", "{x}/", "a.b/"])
        path = "/" + (unit * size)[: size - 1]
        return self.r.choice(["~" + path.replace("{x}", "[a-z]+")[:size], path, path[:-1] + "*"])

    def line(self) -> str:
        methods = self.some(
            ["", "", "GET ", "get,POST ", "* ", "ANY ", "PURGE,TRACE,CONNECT "], ["FETCH "]
        )[0]
        options = self.some(OPTIONS, NO_OPTIONS, self.r.randint(0, 4))
        if self.r.random() < 0.1:
            options = self.r.sample(SECURE, self.r.randint(1, 3))
        if self.r.random() < 0.3:
            options.append(
                "host=" + ",".join(self.some(HOSTS, NO_HOSTS, self.r.choice([1, 2, 16])))
            )
        return methods + " ".join([self.path(), *options])

    def route(self) -> str:
        """A line, several of them, or JSON."""
        return self.one(
            self.line,
            self.line,
            self.line,
            lambda: "; ".join(self.line() for _ in range(3)),
            self.json,
        )

    def json(self) -> str:
        route: dict[str, object] = {"path": self.path()}
        if self.r.random() < 0.5:
            route["methods"] = self.r.choice([["GET"], "POST", [], None, ["", "GET"], 7])
        if self.r.random() < 0.5:
            route["hosts"] = self.r.choice([HOSTS[:2], "a.test", [], None, {}, [1]])
        if self.r.random() < 0.3:
            route["labels"] = {self.name(): self.name()}
        text = json.dumps(self.r.choice([route, [route], {"routes": [route, route]}]))
        return self.r.choice([text, text, text[:-1], text.replace('"', "'")])

    def meta(self) -> dict[str, str]:
        keys = [
            f"route-{self.r.choice(['a', 'b-2', 'x.y', '', '-', 'a' * 100])}"
            for _ in range(self.r.randint(1, 3))
        ]
        meta = {k: self.route() for k in keys}
        if self.r.random() < 0.2:
            meta[self.r.choice(["routes", "routes-rev", "warmup", "version", self.name()])] = (
                self.name()
            )
        return meta

    def service(self) -> dict[str, object]:
        """Usual, but for some parts."""
        odd = {
            "Name": self.name,
            "ID": self.name,
            "Address": self.address,
            "Port": lambda: self.r.choice([0, 1, 80, 443, 65535, 65536, -1, 10**9]),
            "Meta": self.meta,
            "Tags": lambda: [
                self.r.choice([*TAGS, self.name()]) for _ in range(self.r.choice([1, 3, 40]))
            ],
            "Weights": lambda: {
                "Passing": self.r.choice([0, 1, 10, 256, 257, 65535, 65536, 10**6]),
                "Warning": 1,
            },
        }
        body: dict[str, object] = {
            "Name": f"svc-{self.n}",
            "ID": f"svc-{self.n}",
            "Address": "127.0.0.1",
            "Port": 9,
            "Meta": {"route-x": f"/p{self.n}/*"},
        }
        for part in self.r.sample(sorted(odd), self.r.choice([1, 1, 1, 2, 3, 7])):
            body[part] = odd[part]()
        return body

    def plugins(self) -> str:
        """What operators add for one gateway."""
        return json.dumps(
            {
                "path": self.path(),
                "plugins": {
                    self.r.choice(["kong", "apisix", self.name()]): self.r.choice(
                        [[], {}, None, 7, "x", [{"name": "cors"}], {"cors": {}}, {self.name(): {}}]
                    )
                },
            }
        )

    def next(self) -> Registration:
        self.n += 1
        if self.r.random() < 0.1:
            service = self.r.choice(
                [f"svc-{self.r.randint(1, self.n)}", "pinned", "Capital", "rollcall"]
            )
            return Registration(
                None,
                f"routes/{service}/{self.r.choice(['x', 'a.b', 'a/b', f'k{self.n}'])}",
                self.one(self.route, self.plugins),
            )
        return Registration(self.service())


def crowd(n: int) -> Iterator[Registration]:
    """One service with very many instances, of which some share an address."""
    for i in range(n):
        yield Registration(
            {
                "Name": "crowd",
                "ID": f"crowd-{i}",
                "Address": f"127.0.{i % 1000 // 250}.{i % 250}",
                "Port": 1000 + i % 7,
                "Meta": {"route-crowd": "/crowd/*"},
            }
        )


def registrations(seed: int, count: int) -> list[Registration]:
    writer = Writer(seed)
    many = list(crowd(count // 5))
    return [writer.next() for _ in range(count - len(many))] + many
