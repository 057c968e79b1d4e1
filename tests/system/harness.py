"""Servers and clusters for the system tests. conftest.py offers them as fixtures."""

import http.client
import json
import os
import re
import signal
import subprocess
import threading
import time
import uuid
from dataclasses import dataclass

from server import free_ports

MANAGEMENT_TOKEN = "11111111-2222-3333-4444-555555555555"
TIMEOUT_S = 60
FAULT_REPORT = re.compile(r"(ERROR|WARNING): \w+Sanitizer|runtime error: |Assertion .* failed")


def until(description, condition, timeout_s=TIMEOUT_S):
    """Poll condition() until its result is true, and return it. Connection errors are ignored."""
    deadline = time.monotonic() + timeout_s
    while True:
        try:
            result = condition()
        except (OSError, http.client.HTTPException) as error:
            result, last = None, repr(error)
        else:
            last = repr(result)
        if result:
            return result
        assert time.monotonic() < deadline, f"timed out waiting for {description}: {last}"
        time.sleep(0.05)


@dataclass
class Response:
    status: int
    body: bytes
    headers: http.client.HTTPMessage

    @property
    def text(self):
        return self.body.decode(errors="replace")

    def json(self):
        return json.loads(self.body)


class Server:
    """One server process on loopback ports of its own. Its data directory survives restarts.

    config is merged into the configuration file; change self.config before a restart to alter it.
    acl=True enables ACLs with default deny, and requests then use the management token.
    env is added to the environment. prefix is a command that runs the program, such as prlimit.
    host is the address at which the server listens.
    """

    def __init__(
        self, binary, directory, name, config=None, acl=False, env=None, prefix=(), host="127.0.0.1"
    ):
        self.host = host
        self.binary, self.name, self.env, self.prefix = str(binary), name, env or {}, prefix
        self.directory = directory / name
        self.directory.mkdir()
        self.data_dir = self.directory / "data"
        self.log_path = self.directory / "log"
        self.log_path.touch()
        self.http_port, self.dns_port, self.server_port = free_ports(3)
        self.token = MANAGEMENT_TOKEN if acl else None
        self.config = {
            "server": True,
            "bootstrap_expect": 1,
            "node_name": name,
            "data_dir": str(self.data_dir),
            "bind_addr": host,
            "client_addr": host,
            "ports": {"http": self.http_port, "dns": self.dns_port, "server": self.server_port},
        }
        if acl:
            self.config["acl"] = {
                "enabled": True,
                "default_policy": "deny",
                "tokens": {"initial_management": MANAGEMENT_TOKEN},
            }
        for key, value in (config or {}).items():
            nested = isinstance(value, dict) and isinstance(self.config.get(key), dict)
            self.config[key] = {**self.config[key], **value} if nested else value
        self.process = None
        self._connections = {}

    def start(self, wait=True):
        path = self.directory / "agent.json"
        path.write_text(json.dumps(self.config))
        with self.log_path.open("ab") as log:
            self.process = subprocess.Popen(
                [*self.prefix, self.binary, "agent", f"-config-file={path}"],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env={**os.environ, **self.env},
            )
        if wait:
            self.wait_ready()

    def wait_ready(self):
        """Wait until the server has a leader and is registered in the catalog."""

        def ready():
            assert self.running, f"{self.name} exited at start"
            return self.request("GET", f"/v1/catalog/node/{self.name}").text.startswith("{")

        try:
            until(f"{self.name} to become ready", ready)
        except AssertionError as error:
            error.add_note(self.log()[-3000:])
            raise

    @property
    def server_address(self):
        return f"{self.host}:{self.server_port}"

    @property
    def running(self):
        return self.process is not None and self.process.poll() is None

    def wait_exit(self):
        """Wait for an exit that the test expects, and return the exit status."""
        status = self.process.wait(TIMEOUT_S)
        self.process = None
        while self._connections:
            self._connections.popitem()[1].close()
        return status

    def stop(self):
        """Shut down with SIGTERM. The server must exit with status 0."""
        self.process.send_signal(signal.SIGCONT)
        self.process.terminate()
        status = self.wait_exit()
        assert status == 0, f"{self.name} exited with status {status}:\n{self.log()[-3000:]}"

    def kill(self):
        self.process.kill()
        self.wait_exit()

    def restart(self):
        self.stop()
        self.start()

    def log(self):
        return self.log_path.read_text(errors="replace")

    def close(self):
        """Kill the server. Return a description of its crash or sanitizer report, or None."""
        status = self.process.poll() if self.process else None
        if self.process:
            self.kill()
        log = self.log()
        report = FAULT_REPORT.search(log)
        if report:
            return f"{self.name} reported a fault:\n{log[report.start() :][:6000]}"
        if status is not None:
            return f"{self.name} exited unexpectedly with status {status}:\n{log[-3000:]}"
        return None

    def request(
        self, method, path, body=None, token=..., headers=None, timeout_s=TIMEOUT_S, source=None
    ):
        """Send one request on the calling thread's keep-alive connection. It is never repeated.

        A body that is not bytes or str is sent as JSON. token=None sends no token.
        source is the local address from which the request is sent.
        """
        if body is not None and not isinstance(body, bytes):
            body = (body if isinstance(body, str) else json.dumps(body)).encode()
        token = self.token if token is ... else token
        headers = {**({"X-Consul-Token": token} if token else {}), **(headers or {})}
        connection = self._connections.setdefault(
            (threading.get_ident(), source),
            http.client.HTTPConnection(
                self.host, self.http_port, source_address=(source, 0) if source else None
            ),
        )
        connection.timeout = timeout_s
        if connection.sock:
            connection.sock.settimeout(timeout_s)
        try:
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            return Response(response.status, response.read(), response.headers)
        except (OSError, http.client.HTTPException):
            connection.close()
            raise

    def call(self, method, path, body=None, **options):
        """Send a request that must return 200. Return its JSON, or None for an empty body."""
        response = self.request(method, path, body, **options)
        assert response.status == 200, f"{method} {path}: {response.status} {response.text[:500]}"
        return response.json() if response.body else None

    def get(self, path, **options):
        return self.call("GET", path, **options)

    def put(self, path, body=None, **options):
        return self.call("PUT", path, body, **options)

    def delete(self, path, **options):
        return self.call("DELETE", path, **options)

    def create_token(self, rules):
        """Create a policy with these rules and a token that has it. Return the token's secret."""
        name = f"policy-{uuid.uuid4()}"
        self.put("/v1/acl/policy", {"Name": name, "Rules": rules})
        return self.put("/v1/acl/token", {"Policies": [{"Name": name}]})["SecretID"]

    def cli_env(self, token=...):
        """Return the environment in which a command talks to this server."""
        return {
            **os.environ,
            "CONSUL_HTTP_ADDR": f"{self.host}:{self.http_port}",
            "CONSUL_HTTP_TOKEN": (self.token if token is ... else token) or "",
        }

    def cli(self, *args, token=..., stdin=b""):
        """Run a command against this server. Return its CompletedProcess, with output as bytes."""
        result = subprocess.run(
            [self.binary, *args],
            input=stdin,
            env=self.cli_env(token),
            capture_output=True,
            timeout=TIMEOUT_S,
            check=False,
        )
        errors = result.stderr.decode(errors="replace")
        assert result.returncode >= 0 and not FAULT_REPORT.search(errors), f"{args}: {errors}"
        return result


class Cluster(list):
    """A list of servers that form one cluster."""

    def start(self):
        addresses = [server.server_address for server in self]
        for server in self:
            server.config.update(bootstrap_expect=len(self), retry_join=addresses)
            server.start(wait=False)
        for server in self:
            server.wait_ready()

    def leader(self, among=None):
        """Wait until the running servers, or those in among, agree on a leader among themselves."""
        servers = [server for server in among or self if server.running]

        def agreed():
            leaders = {server.get("/v1/status/leader") for server in servers}
            return next((s for s in servers if leaders == {s.server_address}), None)

        return until("a leader", agreed)

    def followers(self):
        leader = self.leader()
        return [server for server in self if server.running and server is not leader]
