"""APISIX in standalone mode, from its sources (lua.py), with its own nginx template."""

from __future__ import annotations

import json
import re
import tempfile
from pathlib import Path

import yaml

from tests.interop.gateways.apisix_etcd import HOST, ApisixEtcd, merge
from tests.interop.gateways.gateway import descendants, listens, snippet, with_places
from tests.interop.gateways.lua import LuaGateway
from tests.support.harness import until
from tests.support.ports import free_ports

CREDENTIALS = {"apikey": "KEY"}
SERVER_NAME = "shop.example.org"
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


def documented_config() -> dict:
    """Return the guide's config.yaml. Each nginx snippet is one line, for older YAML parsers."""
    config = yaml.safe_load(snippet("apisix", "# conf/config.yaml"))
    for key, value in config["nginx_config"].items():
        if key.endswith("_snippet"):
            config["nginx_config"][key] = " ".join(value.splitlines())
    return config


class Driver(LuaGateway):
    name = "apisix"
    rendering = "apisix-yaml?endpoints=inline&auth_by=key-auth"
    credentials = CREDENTIALS
    user_header = "X-Consumer-Username"
    setups = ("auth_service", "https", "balancer", "discovery")
    plugins = ("proxy-rewrite", "key-auth", "forward-auth", "fault-injection")
    tolerates_rejections = False
    apisix: ApisixEtcd | None = None
    last_log = ""  # of APISIX, after stop() has deleted its folder

    def version(self) -> str:
        found = re.search(r'VERSION = "(.+)"', self.source("apisix", "core", "version.lua"))
        return found.group(1) if found else ""

    def processes(self) -> int:
        return len(descendants(self.apisix.processes["apisix"].pid))

    def configure(self, config: dict) -> None:
        """Create self.apisix with config, and with the additions for the test's setup."""
        config = merge(config, {"apisix": {"ssl": {"ssl_trusted_certificate": self.ca_file}}})
        if self.setup.trusted_proxy:
            text = snippet("apisix", "# in conf/config.yaml, behind")
            text = with_places(text, {"10.0.0.7": self.setup.trusted_proxy})
            config = merge(config, yaml.safe_load(text))
        if self.setup.discovery:
            places = {"127.0.0.1:8500": self.registry.http_address}
            config |= yaml.safe_load(with_places(snippet("apisix", "discovery:"), places))
        if self.setup.auth_port:
            places = {":9091": f":{self.setup.auth_port}"}
            policy = with_places(snippet("apisix", '{"Rules"'), places)
            self.registry.put("/v1/routes/policy", json.loads(policy))
        # APISIX has a Unix socket in its folder, and that path is limited to 107 bytes.
        self.home = tempfile.TemporaryDirectory(prefix="rollcall-apisix-", dir="/tmp")
        self.apisix = ApisixEtcd(self.program, self.home.name, router=None, config=config)
        self.port = self.apisix.port
        if self.version_is_before(3, 9):  # gRPC needs a port of its own
            [self.grpc_port] = free_ports(1)
            config["apisix"]["node_listen"] = [
                {"ip": HOST, "port": self.port},
                {"ip": HOST, "port": self.grpc_port, "enable_http2": True},
            ]
        else:
            config["apisix"]["enable_http2"] = True

    def auth_flag(self) -> str:
        return "-auth-by=" + ("forward-auth" if self.setup.auth_port else "key-auth")

    def enable_https(self) -> str:
        """Serve TLS on self.port. Return the addition to own.yaml."""
        [self.port] = free_ports(1)
        self.apisix.config["apisix"]["ssl"] = {
            "enable": True,
            "listen": [{"ip": HOST, "port": self.port}],
            "fallback_sni": SERVER_NAME,  # the clients connect to an address
        }
        pair = (json.dumps(Path(file).read_text()) for file in self.setup.certificate)
        places = dict(zip(('"CERTIFICATE"', '"PRIVATE KEY"'), pair, strict=True))
        return with_places(snippet("apisix", "# in conf/own.yaml, for HTTPS"), places)

    def start(self, registry, folder: str) -> None:
        self.prepare(registry, folder)
        [self.admin] = free_ports(1)
        config = documented_config() | {"plugins": list(self.plugins)}
        self.configure(config)
        self.apisix.config["nginx_config"]["http_end_configuration_snippet"] = self.check_server()
        own = snippet("apisix", "# conf/own.yaml")
        own += self.enable_https() if self.setup.certificate else ""
        self.apisix.write_config()
        places = {
            "conf/own.yaml": self.write("own.yaml", own),
            "conf/apisix.yaml": self.apisix.path("conf/apisix.yaml"),
            "-auth-by=key-auth": self.auth_flag(),
        }
        if self.setup.discovery:
            places["-watch"] = "-watch -endpoints=discovery"
        watch = self.render(with_places(snippet("apisix", "rollcall routes render -watch"), places))
        self.apisix.start_nginx()
        until("APISIX listens", lambda: listens(self.port))
        self.spawn(watch, "watch.log")
        with open(self.apisix.path("logs/error.log")) as f:
            refused = [line for line in f if "failed to check item data" in line]
        assert self.tolerates_rejections or not refused, refused[:3]

    def check_server(self) -> str:
        """Return the nginx server that validates a file for check()."""
        return (
            f"server {{ listen {HOST}:{self.admin}; client_body_buffer_size 64m; "
            f"location = /check {{ content_by_lua_file {self.write('check.lua', CHECK)}; }} }}"
        )

    def log(self) -> str:
        return super().log() + (self.last_log or (self.apisix.log() if self.apisix else ""))

    def stop(self) -> None:
        super().stop()
        if self.apisix:
            self.apisix.stop()
            self.last_log = self.apisix.log()
            self.home.cleanup()
