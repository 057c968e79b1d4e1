"""APISIX from its sources (lua.py). nginx.conf follows its template, but has fewer plugins."""

from __future__ import annotations

import os
import re
import shutil

from tests.interop.gateways.gateway import listens, snippet, with_places
from tests.interop.gateways.lua import LuaGateway
from tests.support.harness import until
from tests.support.ports import free_ports

PLUGINS = "plugins: [proxy-rewrite, key-auth, fault-injection]\nstream_plugins: []\n"
ZONES = (
    "internal-status",
    "lrucache-lock",
    "worker-events",
    "standalone-config",
    "status-report",
    "balancer-ewma",
    "balancer-ewma-locks",
    "balancer-ewma-last-touched-at",
    "upstream-healthcheck",
    "consul",
)
PHASES = """
    header_filter_by_lua_block { apisix.http_header_filter_phase() }
    body_filter_by_lua_block { apisix.http_body_filter_phase() }
    log_by_lua_block { apisix.http_log_phase() }
"""
CHECK = """
    local core = require("apisix.core")
    local load = package.loaded.tinyyaml and package.loaded.tinyyaml.parse or require("lyaml").load
    local routes = core.config.fetch_created_obj("/routes")
    ngx.req.read_body()
    for _, route in ipairs(load(ngx.req.get_body_data()).routes) do
        local ok, err = core.schema.check(routes.item_schema, route)
        if ok and routes.checker then
            ok, err = routes.checker(route)
        end
        if not ok and not err:find("unknown plugin", 1, true) then   -- an operator asks for it
            ngx.say(route.id, ": ", err)
        end
    end
"""


class Driver(LuaGateway):
    name = "apisix"
    rendering = "apisix-yaml?endpoints=inline&auth_by=key-auth"
    tolerates_rejections = False

    def version(self) -> str:
        found = re.search(r'VERSION = "(.+)"', self.source("apisix", "core", "version.lua"))
        return found.group(1) if found else ""

    def start(self, registry, folder: str) -> None:
        self.prepare(registry, folder)
        self.admin, self.grpc_port = free_ports(2)
        self.credentials = {"apikey": "KEY"}
        os.mkdir(self.path("conf"))
        self.write("conf/config.yaml", snippet("apisix", "# conf/config.yaml") + PLUGINS)
        default = os.path.join(self.program, "conf", "config-default.yaml")
        if os.path.exists(default):  # of older versions
            shutil.copy(default, self.path("conf"))
        self.write("conf/own.yaml", snippet("apisix", "# conf/own.yaml"))
        files = {name: self.path(name) for name in ("conf/own.yaml", "conf/apisix.yaml")}
        watch = self.render(with_places(snippet("apisix", "rollcall routes render -watch"), files))
        self.nginx(self.configuration())
        until("APISIX listens", lambda: listens(self.port))
        self.spawn(watch, "watch.log")
        with open(self.path("error.log")) as f:
            refused = [line for line in f if "failed to check item data" in line]
        assert self.tolerates_rejections or not refused, refused[:3]

    def configuration(self) -> str:
        """For nginx; the variables are those of its template."""
        variables = dict(
            re.findall(
                r"^ +set \$(\w+) +([^;{]*);",
                self.source("apisix", "cli", "ngx_tpl.lua"),
                re.MULTILINE,
            )
        )
        variables.pop("apisix_request_id", None)
        sets = "".join(f"set ${name} {value};\n" for name, value in variables.items())
        zones = "".join(f"lua_shared_dict {name} 10m;\n" for name in ZONES)
        page = snippet("apisix", "# conf/config.yaml")
        return f"""{zones}
{page.partition("http_configuration_snippet: |")[2]}
map $http_host $var_x_forwarded_port {{ default $server_port; }}
map $http_host $var_x_forwarded_host {{ default $http_host; }}
init_by_lua_block {{
    require "resty.core"
    apisix = require("apisix")
    apisix.http_init({{dns_resolver = {{"127.0.0.1"}}}})
}}
init_worker_by_lua_block {{ apisix.http_init_worker() }}
upstream apisix_backend {{
    server 0.0.0.1;
    balancer_by_lua_block {{ apisix.http_balancer_phase() }}
}}
server {{
    listen 127.0.0.1:{self.port};
    listen 127.0.0.1:{self.grpc_port} http2;
    proxy_ssl_name $upstream_host;
    proxy_ssl_server_name on;
    location / {{
        {sets}
        access_by_lua_block {{ apisix.http_access_phase() }}
        proxy_http_version 1.1;
        proxy_set_header Host $upstream_host;
        proxy_set_header Upgrade $upstream_upgrade;
        proxy_set_header Connection $upstream_connection;
        proxy_pass $upstream_scheme://apisix_backend$upstream_uri;
        {PHASES}
    }}
    location @grpc_pass {{
        access_by_lua_block {{ apisix.grpc_access_phase() }}
        grpc_set_header Host $upstream_host;
        grpc_set_header Content-Type application/grpc;
        grpc_set_header TE trailers;
        grpc_pass $upstream_scheme://apisix_backend;
        {PHASES}
    }}
}}
server {{
    listen 127.0.0.1:{self.admin};
    client_max_body_size 64m;
    client_body_buffer_size 64m;
    location = /check {{ content_by_lua_block {{ {CHECK} }} }}
}}"""
