#!/usr/bin/python3
"""Compare the command lines of two programs: tests/compare/cli.py OLD NEW [PATTERN]

The cases are every help page, every help example, wrong usages of every command, and the shell
lines in cli_cases.txt. PATTERN selects some of them, and VERBOSE=1 lists them.
OLD first runs a case through a proxy, which records the responses of a server with ACLs. Both
programs then get these responses, a refused connection, and an error or a malformed body in place
of each of the first responses. The script compares the requests, standard output, standard error
and the exit status.
"""

import json
import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import textwrap
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

sys.path[0] = str(Path(__file__).resolve().parents[2])
from tests.support.harness import Server  # noqa: E402

FAULTS = [
    (403, {"X-Acl-Missing-Rule": "key:read"}, b"Permission denied\n"),
    (404, {}, b""),
    (500, {}, b"No cluster leader"),
    (200, {}, b'{"a": ['),
    (200, {"X-Consul-Results-Filtered-By-ACLs": "true"}, b"[]"),
]
FAULT_POSITIONS = 3
# These commands run for long or use other hosts or files, so their examples are only parsed.
PARSED = re.compile(
    r"agent|debug|follow|lock|run|setup|troubleshoot|tls cert renew"
    r"|\w+ (sync|agent|recover|convert)|s\w+ import"
)
# Values that differ between two runs: request IDs, ages, new encryption keys and the build.
VARIABLE = re.compile(
    rb"progress=\d+-\d+|[\dms]+ ago *|^[\w+/]{43}=$|(Revision|Build ?Date).*", re.MULTILINE
)


class Handler(BaseHTTPRequestHandler):
    def respond(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if "/progress/" in self.path or self.path == "/v1/agent/metrics":  # sent only after a delay
            status, headers, content = 404, {}, b""
        else:
            status, headers, content = self.server.exchange(self, body)
        self.send_response(status)
        for name, value in headers.items():
            if name.lower().startswith("x-"):
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_PUT = do_POST = do_DELETE = respond

    def log_message(self, *_):
        pass


class Proxy(ThreadingHTTPServer):
    """Records the responses of a server, or replays them."""

    def __init__(self, node, stubs):
        super().__init__(("127.0.0.1", 0), Handler)
        self.node, self.stubs = node, stubs
        self.requests, self.responses, self.recording, self.fault = [], [], False, None
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def forward(self, request, body):
        if "/feed?" in request.path and "&from=" in request.path:
            return FAULTS[0]  # the command resumes the feed until the server refuses
        for prefix, content in self.stubs.items():
            if request.path.startswith(prefix):
                return 200, {}, content
        token = request.headers.get("X-Consul-Token")
        response = self.node.request(request.command, request.path, body, token=token)
        self.node.disconnect()  # the server closes idle connections
        return response.status, dict(response.headers), response.body

    def exchange(self, request, body):
        position = len(self.requests)
        self.requests.append(f"{request.requestline}\n{request.headers}".encode() + body)
        if self.recording:
            self.responses.append(self.forward(request, body))
        if self.fault and self.fault[0] == position:
            return self.fault[1]
        return self.responses[position] if position < len(self.responses) else FAULTS[0]


class Comparison:
    def __init__(self, programs, root, proxy):
        self.programs, self.root, self.proxy = programs, root, proxy
        self.compared = self.differ = 0
        self.closed = socket.socket()  # bound but not listening, so it refuses connections
        self.closed.bind(("127.0.0.1", 0))
        (root / "files").mkdir()
        for number, program in enumerate(programs):
            (root / f"bin{number}").mkdir()
            for name in ("rollcall", "consul"):
                (root / f"bin{number}" / name).symlink_to(program)

    def run(self, number, script, fault=None, recording=False):
        """Run a script. A replay works on a copy of the files that existed before the recording."""
        proxy, work = self.proxy, self.root / ("files" if recording else "work")
        if recording:
            proxy.responses = []
        else:
            shutil.rmtree(work, ignore_errors=True)
            shutil.copytree(self.root / "before", work)
        proxy.requests, proxy.recording = [], recording
        proxy.fault = None if fault == "refused" else fault
        port = self.closed.getsockname()[1] if fault == "refused" else proxy.server_port
        env = {
            "PATH": f"{self.root}/bin{number}:/usr/bin:/bin",
            "HOME": str(work),
            "PORT": str(port),
            "CONSUL_HTTP_ADDR": f"127.0.0.1:{port}",
            "CONSUL_HTTP_TOKEN": proxy.node.token,
        }
        command = ["timeout", "60", "bash", "-c", f"[ ! -e vars ] || . ./vars\n{script}"]
        result = subprocess.run(
            command, cwd=work, env=env, input=b"", capture_output=True, check=False
        )
        parts = [b"%d" % result.returncode, result.stdout, result.stderr, *proxy.requests]
        return [VARIABLE.sub(b"*", part) for part in parts]

    def compare(self, script, with_faults=True, record=True):
        shutil.rmtree(self.root / "before", ignore_errors=True)
        shutil.copytree(self.root / "files", self.root / "before")
        self.proxy.responses = []
        if record:
            recorded = self.run(0, script, recording=True)
            if os.environ.get("VERBOSE"):
                print(script, *(part[:150] for part in recorded[:3]))
        if len(sys.argv) > 3 and not re.search(sys.argv[3], script):
            return
        count = min(len(self.proxy.responses), FAULT_POSITIONS) if with_faults else 0
        faults = [(position, fault) for position in range(count) for fault in FAULTS]
        for fault in [None, *faults, *(["refused"] if faults else [])]:
            old, new = self.run(0, script, fault), self.run(1, script, fault)
            self.compared += 1
            if old != new:
                self.differ += 1
                print(f"DIFFERENT: {script}\n  fault: {fault}")
                old, new = (b"\n".join(parts).splitlines() for parts in (old, new))
                for label, lines, others in (("old", old, new), ("new", new, old)):
                    print(f"  {label}:", [line[:600] for line in lines if line not in others])


def help_pages(program):
    pages, names = {}, [""]
    for name in names:
        pages[name] = subprocess.check_output([program, "help", *name.split()], text=True)
        rows = re.findall(r"^    ([a-z][a-z -]*?)  +[A-Z]", pages[name], re.MULTILINE)
        names += [f"{name} {row}".strip() for row in rows]
    return pages


def compare_usage(comparison, name, page):
    """Compare the help and the wrong usages of a command. Every request gets an error."""
    lines = [f"help {name}", f"{name} -help", f"{name} -unknown", f"{name}x"]
    flags = re.findall(r"^  (-[\w-]+)", page, re.MULTILINE)
    lines += [f"{name} {flag}=? -help" for flag in flags[:3]]
    if not PARSED.match(name) or name.startswith(("follow", "lock", "services")):
        lines += [f"{name} {arguments}" for arguments in ("", "''", "a", "a b", "-format=x")]
    lines += [f"{name} a b -c", f"{name} -format=x a b c", f"{name} -at=x a b c"]
    script = "".join(f"rollcall {line}; echo $?\n" for line in lines)
    comparison.compare(f"{script}COMP_LINE='rollcall {name} -' rollcall", record=False)


def compare_example(comparison, name, page):
    match = re.search(r"^Example\n\n((?:  .*\n)+)", page, re.MULTILINE)
    example = textwrap.dedent(match[1]) if match else ""
    if PARSED.match(name):
        for call in re.findall(rf"rollcall {name}\b([^;)\n]*)", example.replace("\\\n", "")):
            options = " ".join(re.findall(r"(?<= )-\w(?:'[^']*'|\S)*", call.split(" -- ")[0]))
            comparison.compare(f"rollcall {name} {options} -help", record=False)
    elif example:
        example = example.replace("=-10m", "=$INDEX").replace("10.0.0.", "127.0.0.")
        example = example.replace("$(rollcall keygen)", "C" * 42 + "A=").replace("until ", "! ")
        comparison.compare(example.replace("; do sleep 1; done", ""), name != "feed")


def main():
    programs = [Path(argument).resolve() for argument in sys.argv[1:3]]
    lines = Path(__file__).with_name("cli_cases.txt").read_text().replace("\\\n", "").splitlines()
    stubs = dict(line.split(" ", 2)[1:] for line in lines if line.startswith("stub "))
    stubs = {path: text.replace("<LF>", "\n").encode() for path, text in stubs.items()}
    with tempfile.TemporaryDirectory() as directory:
        config = {"encrypt": "A" * 43 + "=", "node_meta": {"rack": "r1", "os": "linux"}}
        node = Server(programs[0], Path(directory), "registry-1", config, acl=True)
        try:
            node.start()
            coordinate = {"Vec": [0.0] * 8, "Error": 1.5, "Adjustment": 0, "Height": 0.0001}
            node.put("/v1/coordinate/update", {"Node": node.name, "Coord": coordinate})
            check = {"Name": "load", "Status": "critical", "Output": "too high"}
            instance = {"Node": "ext", "Address": "127.0.0.1", "Service": {"Service": "db"}}
            node.put("/v1/catalog/register", json.dumps({**instance, "Check": check}))
            comparison = Comparison(programs, Path(directory), Proxy(node, stubs))
            for line in lines:
                if line.startswith("setup "):
                    comparison.run(0, line.removeprefix("setup "), recording=True)
                elif line and not line.startswith(("#", "stub ")):
                    comparison.compare(line.removeprefix("once "), not line.startswith("once "))
            pages = help_pages(programs[0])
            # Examples that create an object run first, and those that delete one run last.
            for name in sorted(pages, key=lambda n: ("create" not in n, "delete" in n, n)):
                compare_usage(comparison, name, pages[name])
                compare_example(comparison, name, pages[name])
        finally:
            node.close()
    print(f"{comparison.compared} compared, {comparison.differ} differ")
    return comparison.differ > 0 or comparison.compared == 0


if __name__ == "__main__":
    sys.exit(main())
