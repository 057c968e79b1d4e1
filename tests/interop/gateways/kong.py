"""Kong from its sources (lua.py), with a reduced nginx.conf and a substitute for POST /config."""

from __future__ import annotations

import json
import re

from tests.interop.gateways.gateway import listens, snippet, with_places
from tests.interop.gateways.lua import LuaGateway
from tests.support.harness import until
from tests.support.ports import free_ports

ZONES = (
    "kong",
    "kong_locks",
    "kong_healthchecks",
    "kong_cluster_events",
    "kong_rate_limiting_counters",
    "kong_secrets",
    "kong_core_db_cache",
    "kong_core_db_cache_miss",
    "kong_db_cache",
    "kong_db_cache_miss",
)
PLUGINS = "request-termination,request-transformer,key-auth,cors"
CONFIG = """
    ngx.req.read_body()
    local text = ngx.req.get_body_data():match("\\r\\n\\r\\n(.*)\\r\\n%-%-")
    local declarative = require("kong.db.declarative")
    local entities, err, _, meta, hash = kong.db.declarative_config:parse_string(text)
    if entities then
        entities, err = declarative.load_into_cache_with_events(entities, meta, hash)
    end
    ngx.status = entities and 201 or 400
    ngx.say(err or "")
"""
CHECK = """
    ngx.req.read_body()
    local entities, err = kong.db.declarative_config:parse_string(ngx.req.get_body_data())
    ngx.say(entities and "" or err)
"""


class Driver(LuaGateway):
    name = "kong"
    rendering = "kong-expressions?endpoints=inline&auth_by=key-auth"
    flavor = "expressions"
    directives = ""  # for nginx, as its settings say

    def version(self) -> str:
        found = re.search(
            r"major = (\d+),\s+minor = (\d+),\s+patch = (\d+)", self.source("kong", "meta.lua")
        )
        return ".".join(found.groups()) if found else ""

    def start(self, registry, folder: str) -> None:
        self.prepare(registry, folder)
        self.admin, self.grpc_port = free_ports(2)
        self.credentials = {"apikey": "KEY"}
        command = with_places(
            snippet("kong", "rollcall routes render -watch"),
            {
                "/etc/kong": self.folder,
                "127.0.0.1:8001": f"127.0.0.1:{self.admin}",
                "kong-expressions": self.rendering.partition("?")[0],
            },
        )
        own = self.write("own.json", snippet("kong", "{"))
        watch = self.render(command)
        with open(own) as f, open(self.path("routes.json")) as g:
            self.write("kong.json", json.dumps({**json.load(f), **json.load(g)}))
        self.write(".kong_env", self.settings(snippet("kong", "export KONG_DATABASE=off")))
        self.nginx(self.configuration())
        until("Kong listens", lambda: listens(self.port))
        self.spawn(watch, "watch.log")

    def settings(self, start: str) -> str:
        """Those of the documented start, and what is only of this run."""
        start = with_places(start, {"/etc/kong": self.folder, "expressions": self.flavor})
        own = {k.lower(): v.strip("'") for k, v in re.findall(r"KONG_(\w+)=('.*?'|\S+)", start)}
        self.directives = "".join(
            f"{k[12:]} {v};\n" for k, v in own.items() if k.startswith("nginx_proxy_")
        )
        more = {
            "prefix": self.folder,
            "plugins": PLUGINS,
            "proxy_listen": f"127.0.0.1:{self.port}",
            "vaults": "off",
            "admin_listen": "off",
            "anonymous_reports": "off",
            "upstream_keepalive_pool_size": "0",
        }
        return "".join(f"{k} = {v}\n" for k, v in {**own, **more}.items())

    def configuration(self) -> str:
        template = self.source("kong", "templates", "nginx_kong.lua")
        variables = sorted(set(re.findall(r"set \$(\w+) ", template)) - {"kong_proxy_mode"})
        sets = "".join(f"set ${name} '';\n" for name in variables)
        zones = "".join(f"lua_shared_dict {name} 12m;\n" for name in ZONES)
        return f"""{zones}
init_by_lua_block {{
    require "resty.core"
    Kong = require "kong"
    Kong.init()
}}
init_worker_by_lua_block {{ Kong.init_worker() }}
upstream kong_upstream {{
    server 0.0.0.1;
    balancer_by_lua_block {{ Kong.balancer() }}
}}
server {{
    listen 127.0.0.1:{self.port};
    listen 127.0.0.1:{self.grpc_port} http2;
    rewrite_by_lua_block {{ Kong.rewrite() }}
    access_by_lua_block {{ Kong.access() }}
    header_filter_by_lua_block {{ Kong.header_filter() }}
    body_filter_by_lua_block {{ Kong.body_filter() }}
    log_by_lua_block {{ Kong.log() }}
    proxy_ssl_name $upstream_host;
    proxy_ssl_server_name on;
    {self.directives}
    location / {{
        {sets}
        set $kong_proxy_mode 'http';
        proxy_http_version 1.1;
        proxy_set_header Host $upstream_host;
        proxy_set_header Upgrade $upstream_upgrade;
        proxy_set_header Connection $upstream_connection;
        proxy_pass $upstream_scheme://kong_upstream$upstream_uri;
    }}
    location @grpc {{
        internal;
        set $kong_proxy_mode 'grpc';
        grpc_set_header TE $upstream_te;
        grpc_set_header Host $upstream_host;
        grpc_pass $upstream_scheme://kong_upstream;
    }}
}}
server {{
    listen 127.0.0.1:{self.admin};
    client_max_body_size 64m;
    client_body_buffer_size 64m;
    location = /config {{ content_by_lua_block {{ {CONFIG} }} }}
    location = /check {{ content_by_lua_block {{ {CHECK} }} }}
}}
server {{
    listen unix:{self.folder}/sockets/we;
    location / {{ content_by_lua_block {{ require("resty.events.compat").run() }} }}
}}"""
