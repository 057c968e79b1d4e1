"""Servers and clusters for the system tests. conftest.py offers them as fixtures."""

import http.client
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import threading
import time
import uuid
from dataclasses import dataclass
from pathlib import Path

from tests.support.ports import free_ports

ROOT = Path(__file__).resolve().parents[2]
MANAGEMENT_TOKEN = "11111111-2222-3333-4444-555555555555"
TIMEOUT_S = 60
FAULT_REPORT = re.compile(r"(ERROR|WARNING): \w+Sanitizer|runtime error: |Assertion .* failed")


def until(description, condition, timeout_s=TIMEOUT_S, interval_s=0.05):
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
        time.sleep(interval_s)  # polls for the condition


def freeze(process):
    """Send SIGSTOP and wait for its effect. The threads of the process keep running until then."""
    process.send_signal(signal.SIGSTOP)
    flags = os.WSTOPPED | os.WEXITED | os.WNOHANG | os.WNOWAIT

    def is_stopped():
        return process.returncode is not None or os.waitid(os.P_PID, process.pid, flags)

    until(f"process {process.pid} to stop", is_stopped, interval_s=0.001)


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


class HttpClient:
    """Requests to a server. A subclass provides connect()."""

    def __init__(self, token):
        self.token = token
        self.tls = None  # an ssl.SSLContext makes request() use the HTTPS port
        self._connections = {}

    def disconnect(self):
        """Close the keep-alive connections of request(). The next request opens a new one."""
        while self._connections:
            self._connections.popitem()[1].close()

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
        key = (threading.get_ident(), source, self.tls)
        if key not in self._connections:
            self._connections[key] = self.connect(source)
        connection, now = self._connections[key], time.monotonic()
        if now - getattr(connection, "used_at", now) > 60:  # a server closes it after 120 s
            connection.close()
        connection.used_at = now
        connection.timeout = timeout_s
        if connection.sock:
            connection.sock.settimeout(timeout_s)
        try:
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            return Response(response.status, response.read(), response.headers)
        except (OSError, http.client.HTTPException):
            self.abandon(connection)
            raise

    def abandon(self, connection):
        """Close a connection whose request has failed."""
        connection.close()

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


class Server(HttpClient):
    """One server process on loopback ports of its own. Its data directory survives restarts.

    config is merged into the configuration file; change self.config before a restart to alter it.
    acl=True enables ACLs with default deny, and requests then use the management token.
    env is added to the environment. prefix is a command that runs the program, such as prlimit.
    host is the address at which the server listens. args are further flags of `rollcall agent`.
    A value of None in config removes that default setting.
    """

    def __init__(
        self,
        binary,
        directory,
        name,
        config=None,
        acl=False,
        env=None,
        prefix=(),
        host="127.0.0.1",
        args=(),
    ):
        super().__init__(MANAGEMENT_TOKEN if acl else None)
        self.host, self.args = host, list(args)
        self.binary, self.name, self.env, self.prefix = str(binary), name, env or {}, prefix
        self.directory = directory / name
        self.directory.mkdir()
        self.data_dir = self.directory / "data"
        self.log_path = self.directory / "log"
        self.log_path.touch()
        self.config_path = self.directory / "agent.json"
        http_port, dns_port, server_port = free_ports(3)
        self.config = {
            "server": True,
            "bootstrap_expect": 1,
            "node_name": name,
            "data_dir": str(self.data_dir),
            "bind_addr": host,
            "client_addr": host,
            "ports": {"http": http_port, "dns": dns_port, "server": server_port},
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

    @property
    def http_port(self):
        return self.config["ports"]["http"]

    @property
    def dns_port(self):
        return self.config["ports"]["dns"]

    @property
    def server_port(self):
        return self.config["ports"]["server"]

    @property
    def http_address(self):
        return f"{self.host}:{self.http_port}"

    def write_config(self):
        settings = {key: value for key, value in self.config.items() if value is not None}
        self.config_path.write_text(json.dumps(settings))

    def start(self, wait=True):
        self.write_config()
        with self.log_path.open("ab") as log:
            self.process = subprocess.Popen(
                [
                    *self.prefix,
                    self.binary,
                    "agent",
                    f"-config-file={self.config_path}",
                    *self.args,
                ],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env={**os.environ, **self.env},
            )
        if wait:
            self.wait_ready()

    def wait_listening(self):
        """Wait until the HTTP port accepts connections, or the process has exited.

        Raft starts first, so a server can log and join a cluster before it listens for HTTP.
        """

        def listening():
            if self.running:
                socket.create_connection((self.host, self.http_port), TIMEOUT_S).close()
            return True

        until(f"{self.name} to listen", listening)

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
        self.disconnect()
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

    def signal(self, number):
        if number == signal.SIGSTOP:
            freeze(self.process)
        else:
            self.process.send_signal(number)

    def reload(self):
        """Write self.config and reload it. The reload must succeed."""
        self.write_config()
        response = self.request("PUT", "/v1/agent/reload")
        assert response.status == 200, response.text

    def wipe(self):
        """Delete the data directory of a stopped server."""
        shutil.rmtree(self.data_dir)

    def log(self):
        return self.log_path.read_text(errors="replace")

    def logged(self, *words):
        """Return the lines of the log that contain all the words."""
        return [line for line in self.log().splitlines() if all(word in line for word in words)]

    def wait_logged(self, *words, timeout_s=TIMEOUT_S):
        return until(f"{words} in the log of {self.name}", lambda: self.logged(*words), timeout_s)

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

    def connect(self, source=None, timeout_s=TIMEOUT_S):
        """Return a new HTTP connection, which the caller closes."""
        options = {"timeout": timeout_s, "source_address": (source, 0) if source else None}
        if self.tls:
            port = self.config["ports"]["https"]
            return http.client.HTTPSConnection(self.host, port, context=self.tls, **options)
        return http.client.HTTPConnection(self.host, self.http_port, **options)

    def query(self, name, kind="A", tcp=False, timeout_s=TIMEOUT_S, **options):
        """Send a DNS query, and return the dns.message.Message. options go to make_query()."""
        # Most suites send no query, and these imports take a quarter of their start-up time.
        import dns.message
        import dns.query

        send = dns.query.tcp if tcp else dns.query.udp
        question = dns.message.make_query(name, kind, **options)
        return send(question, self.host, port=self.dns_port, timeout=timeout_s)

    def create_token(self, rules):
        """Create a policy with these rules and a token that has it. Return the token's secret."""
        name = f"policy-{uuid.uuid4()}"
        self.put("/v1/acl/policy", {"Name": name, "Rules": rules})
        return self.put("/v1/acl/token", {"Policies": [{"Name": name}]})["SecretID"]

    def cli_env(self, token=...):
        """Return the environment in which a command talks to this server."""
        return {
            **os.environ,
            "CONSUL_HTTP_ADDR": self.http_address,
            "CONSUL_HTTP_TOKEN": (self.token if token is ... else token) or "",
        }

    def cli(self, *args, token=..., stdin=b"", env=None, cwd=None):
        """Run a command against this server. Return its CompletedProcess, with output as bytes."""
        result = subprocess.run(
            [self.binary, *args],
            input=stdin,
            env={**self.cli_env(token), **(env or {})},
            cwd=cwd,
            capture_output=True,
            timeout=TIMEOUT_S,
            check=False,
        )
        errors = result.stderr.decode(errors="replace")
        assert result.returncode >= 0 and not FAULT_REPORT.search(errors), f"{args}: {errors}"
        return result

    def output(self, *args, status=0, **options):
        """Run a command that must exit with status. Return its output and errors as one string."""
        result = self.cli(*args, **options)
        text = (result.stdout + result.stderr).decode(errors="replace")
        assert result.returncode == status, f"{args} exited with {result.returncode}: {text}"
        return text


def client_options(servers, config=None, **options):
    """Return the options of a Server that is a client agent of a server or a list of servers."""
    addresses = [s.server_address for s in (servers if isinstance(servers, list) else [servers])]
    client = {"server": None, "bootstrap_expect": None, "retry_join": addresses}
    client["disable_coordinates"] = True  # their writes would change indexes at random times
    if options.get("acl"):
        client["acl"] = {"tokens": {}}
    return {**options, "config": {**client, **(config or {})}}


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
