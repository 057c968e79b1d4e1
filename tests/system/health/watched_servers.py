"""Real web and gRPC servers, as targets of the connection watch."""

import contextlib
import os
import shutil
import signal
import subprocess
import sys
from dataclasses import dataclass

FILES = {
    "app.py": """
def wsgi(environ, respond):
    respond("200 OK", [("Content-Length", "2")])
    return [b"ok"]

async def asgi(scope, receive, send):
    await send({"type": "http.response.start", "status": 200})
    await send({"type": "http.response.body", "body": b"ok"})
""",
    # It sends a keep-alive ping each second, and closes a connection that does not respond.
    "grpc_server.py": """
import concurrent.futures, grpc
check = {"Check": grpc.unary_unary_rpc_method_handler(lambda *_: b"\\x08\\x01")}
handlers = [grpc.method_handlers_generic_handler("grpc.health.v1.Health", check)]
options = [("grpc.keepalive_time_ms", 1000), ("grpc.keepalive_timeout_ms", 5000),
           ("grpc.keepalive_permit_without_calls", 1)]
server = grpc.server(concurrent.futures.ThreadPoolExecutor(2), handlers, options=options)
server.add_insecure_port("127.0.0.1:PORT")
server.start()
server.wait_for_termination()
""",
    "server.js": """
require("http").createServer((request, response) => response.end("ok"))
    .listen({host: "127.0.0.1", port: PORT, backlog: 4096});
""",
    "nginx.conf": """
daemon off; pid nginx.pid; error_log stderr; events {}
http { access_log off; server { listen 127.0.0.1:PORT; return 200 ok; } }
""",
    "haproxy.cfg": """
defaults
    mode http
    timeout client 60s
frontend web
    bind 127.0.0.1:PORT
    http-request return status 200
""",
    "Caddyfile": "{\nadmin off\n}\nhttp://127.0.0.1:PORT {\nbind 127.0.0.1\nrespond ok\n}\n",
}


@dataclass
class Program:
    command: str
    reload_signal: int | None = None
    keeps_connections: bool = True
    check: str = "HTTP"


PROGRAMS = {
    "uvicorn": Program("uvicorn --lifespan off --port PORT app:asgi"),
    "gunicorn-threads": Program("gunicorn --threads 4 -b 127.0.0.1:PORT app:wsgi", signal.SIGHUP),
    "gunicorn": Program("gunicorn -b 127.0.0.1:PORT app:wsgi", signal.SIGHUP, False),
    "node": Program("node server.js"),
    "caddy": Program("caddy run --config Caddyfile"),
    "nginx": Program("nginx -e stderr -p . -c nginx.conf", signal.SIGHUP),
    "haproxy": Program("haproxy -W -f haproxy.cfg", signal.SIGUSR2),
    "grpc": Program(f"{sys.executable} grpc_server.py", check="GRPC"),
    "h2ping": Program(f"{sys.executable} grpc_server.py", check="H2PING"),
}


class WebServer:
    """One of PROGRAMS, in its own directory and process group."""

    def __init__(self, name, port, directory):
        self.name, self.port, self.program = name, port, PROGRAMS[name]
        self.directory, self.process = directory / f"{name}-{port}", None
        self.directory.mkdir()
        for file, text in FILES.items():
            (self.directory / file).write_text(text.replace("PORT", str(port)))

    def check(self, interval_s):
        target = f"127.0.0.1:{self.port}"
        target = f"http://{target}/" if self.program.check == "HTTP" else target
        return {self.program.check: target, "H2PingUseTLS": False, "Interval": f"{interval_s}s"}

    def start(self):
        program, *args = self.program.command.replace("PORT", str(self.port)).split()
        path = shutil.which(program, path=os.environ["PATH"] + ":/usr/sbin")
        assert path, f"{program} is not installed"
        home = dict.fromkeys(("HOME", "XDG_DATA_HOME", "XDG_CONFIG_HOME"), str(self.directory))
        with (self.directory / "log").open("a") as log:
            self.process = subprocess.Popen(
                [path, *args],
                cwd=self.directory,
                env=os.environ | home,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def close(self):
        if self.process:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait()
            self.process = None
