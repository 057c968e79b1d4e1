"""APISIX in etcd mode, which `rollcall routes sync apisix` updates as sync.md describes."""

from __future__ import annotations

import os
import shlex
import time

import yaml

from tests.interop.gateways.apisix_etcd import HOST, ApisixEtcd
from tests.interop.gateways.gateway import Gateway, snippet, with_places
from tests.support.ports import free_ports

CREDENTIALS = {"apikey": "KEY"}


def documented_arguments(admin_url: str, key_file: str) -> list[str]:
    """Return the arguments of the documented command, without the program."""
    places = {"http://127.0.0.1:9180": admin_url, "admin.key": key_file}
    return shlex.split(with_places(snippet("sync", "rollcall routes sync apisix"), places))[1:]


def documented_apisix(source: str, folder: str) -> ApisixEtcd:
    """Return an APISIX with the documented settings. The caller starts it."""
    config = yaml.safe_load(snippet("sync", "# conf/config.yaml"))
    lines = config["nginx_config"]["http_configuration_snippet"].splitlines()
    config["nginx_config"]["http_configuration_snippet"] = " ".join(lines)
    return ApisixEtcd(source, folder, router=None, config=config)


def create_consumer(apisix: ApisixEtcd) -> None:
    consumer = {"username": "anna", "plugins": {"key-auth": {"key": CREDENTIALS["apikey"]}}}
    response = apisix.admin("PUT", "/consumers", consumer)
    assert response.status in (200, 201), response.text


class Driver(Gateway):
    name = "apisix"
    rendering = "apisix-json?layout=admin&endpoints=inline&auth_by=key-auth"
    credentials = CREDENTIALS
    apisix: ApisixEtcd | None = None

    @classmethod
    def versions(cls) -> list[tuple[str, str | None]]:
        return [(f"{variable}-SYNC", source) for variable, source in ApisixEtcd.versions()]

    def version(self) -> str:
        return f"{self.apisix.version()} (sync)" if self.apisix else ""

    def start(self, registry, folder: str) -> None:
        self.prepare(registry, folder)
        self.apisix = apisix = documented_apisix(self.program, self.path("apisix"))
        self.port = apisix.port
        if tuple(map(int, apisix.version().split("."))) >= (3, 9):
            apisix.config["apisix"]["enable_http2"] = True
        else:  # gRPC needs a port of its own
            self.grpc_port = free_ports(1)[0]
            apisix.config["apisix"]["node_listen"] = [
                {"ip": HOST, "port": self.port},
                {"ip": HOST, "port": self.grpc_port, "enable_http2": True},
            ]
        apisix.start()
        create_consumer(apisix)
        key_file = self.write("admin.key", apisix.admin_key)
        self.spawn([self.binary, *documented_arguments(apisix.admin_url, key_file)], "sync.log")

    def answer(self, request):
        """APISIX rebuilds its router for each request that follows a write, in the worker that also
        serves the Admin API. Requests are therefore sent less often while the command writes."""
        if time.time() - os.path.getmtime(self.path("sync.log")) < 0.5:
            time.sleep(1)  # leaves the worker time for the Admin API
        return super().answer(request)

    def log(self) -> str:
        return super().log() + (self.apisix.log() if self.apisix else "")

    def stop(self) -> None:
        super().stop()
        if self.apisix:
            self.apisix.stop()
