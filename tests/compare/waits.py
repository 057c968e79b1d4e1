#!/usr/bin/python3
"""Compares how two programs handle requests that wait. Usage: waits.py OLD NEW [-v]

Each scenario starts requests over HTTP/1.1 and HTTP/2 and makes them wait, mostly by pausing other
servers. It then completes the wait, disconnects the clients, revokes their token, or shuts the
server down. The script compares the responses, the stored keys, whether the server still responds,
and the exit status. Scenarios with several processes also run with both mixtures of the programs.
"""

import contextlib
import http.client
import re
import signal
import socket
import struct
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from pathlib import Path

import hpack
from hyperframe import frame as frames

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))
from tests.support import http2
from tests.support.harness import TIMEOUT_S, Cluster, Server, client_options, until
from tests.support.pki import Pki
from tests.support.ports import free_ports

ACTIONS = ("complete", "disconnect", "revoke", "shutdown")
RULES = 'acl = "write" operator = "write" ' + " ".join(
    f'{kind}_prefix "" {{ policy = "write" }}'
    for kind in ("key", "agent", "node", "service", "session")
)
HEADERS = ("content-type", "retry-after", "x-consul-default-acl-policy", "x-consul-query-backend")
VARIABLE = re.compile(r'[0-9a-f]{8}-[0-9a-f-]{27}|(?<=Index":)\d+|127\.0\.0\.1:\d+|node\d')
# The long timeouts keep a pause on a busy machine from causing an election or a failed request.
CONFIG = {"serving_threads": 1, "performance": {"raft_multiplier": 10, "rpc_hold_timeout": "60s"}}


@dataclass
class Wait:
    """A request. {key} in its path is a key of its own, and {index} the index of `watched`."""

    method: str
    path: str
    body: bytes = b""
    withheld: int = 0  # bytes at the end of the body that are sent to complete the wait
    stream: bool = False  # the response has no end, and is read up to the word "released"
    races: tuple = ()  # actions whose response depends on timing; it only has to end
    exact: bool = True  # False: the text of the response depends on timing


class Call:
    """One request on a connection of its own."""

    def __init__(self, node, context, version, wait, path):
        self.wait, self.h2, self.head, self.data = wait, None, {}, b""
        if version == "h2":
            self.h2 = http2.FrameClient(node.config["ports"]["https"], context, window=1 << 24)
            self.h2.send(frames.WindowUpdateFrame(0, 1 << 24).serialize())
            self.sock = self.h2.sock
        else:
            self.sock = socket.create_connection((node.host, node.http_port))
        self.sock.settimeout(TIMEOUT_S)
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.path = path

    def start(self):
        wait = self.wait
        if self.h2:
            self.h2.send(
                http2.headers_frame(1, wait.method, self.path, ["END_HEADERS"]).serialize()
            )
        else:
            head = f"{wait.method} {self.path} HTTP/1.1\r\nHost: localhost\r\n"
            self.sock.sendall(f"{head}Content-Length: {len(wait.body)}\r\n\r\n".encode())
        self.send(wait.body[: len(wait.body) - wait.withheld], not wait.withheld)

    def send(self, data, last):
        if self.h2:
            data = frames.DataFrame(1, data, flags=["END_STREAM"] if last else []).serialize()
        self.sock.sendall(data)

    def chunks(self):
        """Yield the parts of the response body. Raise an error if it is cut off."""
        if not self.h2:
            response = http.client.HTTPResponse(self.sock)
            response.begin()
            self.head = {":status": str(response.status)}
            self.head.update((name.lower(), value) for name, value in response.getheaders())
            yield from iter(response.read1, b"")
            return
        for frame in self.h2.frames():
            if isinstance(frame, frames.HeadersFrame):
                self.head = dict(hpack.Decoder().decode(frame.data))
            elif isinstance(frame, frames.DataFrame):
                yield frame.data
            elif isinstance(frame, frames.RstStreamFrame):
                break
            if "END_STREAM" in frame.flags:
                return
        raise ConnectionError

    def result(self, action):
        end = "complete"
        try:
            for chunk in self.chunks():
                self.data += chunk
                if self.wait.stream and action == "complete" and b"released" in self.data:
                    end = "released"
                    break
        except TimeoutError:
            return "no response"
        except (OSError, http.client.HTTPException):
            end = "cut off"
        if action in self.wait.races:
            return "ended"
        text = (
            self.data.decode(errors="replace") if self.wait.exact and not self.wait.stream else ""
        )
        text = VARIABLE.sub("*", text)
        return end, [self.head.get(name) for name in (":status", *HEADERS)], len(text), text[:200]

    def close(self):
        with contextlib.suppress(OSError):
            self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.sock.close()


@dataclass
class Scenario:
    target: Server  # receives the requests
    store: Server  # has the keys and the tokens
    waits: dict
    paused: list = field(default_factory=list)
    actions: tuple = ACTIONS
    lags: bool = False  # the target must learn of a revocation while its requests wait


def settle(node):
    """Return when the only serving thread of node has handled all bytes that were sent to it."""
    for _ in range(3):
        node.request("GET", "/", token=None)


@contextlib.contextmanager
def pause(nodes):
    for node in nodes:
        node.signal(signal.SIGSTOP)
        tasks = Path(f"/proc/{node.process.pid}/task")
        until("a pause", lambda t=tasks: all(") T" in s.read_text() for s in t.glob("*/stat")))
    try:
        yield
    finally:
        for node in nodes:
            node.signal(signal.SIGCONT)


def run_action(scenario, action, context):
    """Return the observations of one action, by name."""
    target, store = scenario.target, scenario.store
    store.put("/v1/kv/watched", action)
    index = store.request("GET", "/v1/kv/watched").headers["X-Consul-Index"]
    session = store.put("/v1/session/create", {"TTL": "600s", "NodeChecks": []})["ID"]
    token = store.create_token(RULES) if store.token else ""
    revocation = (
        token and "/v1/acl/token/" + store.get("/v1/acl/token/self", token=token)["AccessorID"]
    )
    until("the target", lambda: target.request("GET", "/v1/kv/?keys", token=token).status != 500)
    calls = {}
    for name, wait in scenario.waits.items():
        for version in ("h1", "h2"):
            path = wait.path.format(key=f"{action}/{name}-{version}", index=index, session=session)
            path += f"{'&' if '?' in path else '?'}token={token}"
            calls[f"{name} {version}"] = Call(target, context(), version, wait, path)
    settle(target)
    seen = {}
    lags = scenario.lags and action == "revoke"
    with pause([target] if lags else scenario.paused):
        if lags:
            store.delete(revocation)
        for call in calls.values():
            call.start()
        if not lags:
            settle(target)
        if action == "disconnect":
            for call in calls.values():
                call.close()
            calls = {}
            settle(target)
        elif action == "shutdown":
            target.process.terminate()
            seen = {name: call.result(action) for name, call in calls.items()}
            for call in calls.values():
                call.close()
            return {**seen, "exit status": target.wait_exit()}
    if action == "revoke" and not lags:
        store.delete(revocation)
    else:
        store.put("/v1/kv/watched", "released")
        service = {"Node": "n", "Address": "127.0.0.9", "Service": {"Service": "released"}}
        store.put("/v1/catalog/register", service)
        store.put("/v1/kv/released", action, headers={"X-Request-Id": "released"})
    for name, call in calls.items():
        if call.wait.withheld:
            call.send(call.wait.body[-call.wait.withheld :], True)
        seen[name] = call.result(action)
        call.close()
    races = any(action in w.races and "/kv/{key}" in w.path for w in scenario.waits.values())
    if not races and (action != "disconnect" or store is target):
        store.put("/v1/kv/last", action)  # it is committed after the writes that were proposed
        seen["keys"] = store.request("GET", f"/v1/kv/{action}/?keys&consistent").text
    seen["serves"] = target.request("GET", "/v1/kv/watched?raw").status
    return seen


WRITE = Wait("PUT", "/v1/kv/{key}", b"value")
BLOCKING = Wait("GET", "/v1/kv/watched?raw&index={index}")
BARRIER = Wait("GET", "/v1/kv/fixed?consistent")


def single(create):
    node = create(acl=True)
    for number in range(3):
        node.put(f"/v1/kv/large/{number}", bytes(500_000))
    waits = {
        "blocking": BLOCKING,
        "long": Wait("GET", "/v1/kv/large/?recurse", races=("shutdown",)),
        "thread": Wait("PUT", "/v1/agent/reload", races=("shutdown",)),
        "body": Wait("PUT", "/v1/kv/{key}", b"value", withheld=2),
        "upload": Wait("PUT", "/v1/snapshot", b"not a snapshot", withheld=2),
        "stream": Wait("GET", "/v1/agent/monitor", stream=True),
        "feed": Wait("GET", "/v1/x/feed", stream=True),
    }
    return Scenario(node, node, waits)


def start_cluster(create, acl):
    servers = Cluster(create(start=False, acl=acl) for _ in range(3))
    servers.start()
    leader = servers.leader()
    until("three voters", lambda: len(leader.get("/v1/status/peers")) == len(servers))
    return leader, servers.followers()


def leader(create):
    """Without ACLs, a write waits only for its commit."""
    node, followers = start_cluster(create, acl=False)
    lookups = Wait("GET", "/v1/x/services/missing", races=ACTIONS)
    waits = {"commit": replace(WRITE, exact=False), "barrier": BARRIER, "lookups": lookups}
    return Scenario(node, node, waits, followers, ("complete", "disconnect", "shutdown"))


def follower(create):
    """With ACLs, a write first waits at the read barrier."""
    store, (node, other) = start_cluster(create, acl=True)
    transaction = Wait("PUT", "/v1/txn", b'[{"KV": {"Verb": "get", "Key": "fixed"}}]')
    heartbeat = Wait("PUT", "/v1/session/renew/{session}", races=("revoke", "shutdown"))
    waits = {"write": WRITE, "barrier": BARRIER, "call": transaction, "heartbeat": heartbeat}
    return Scenario(node, store, waits, [store, other], lags=True)


def client_agent(create):
    store = create(acl=True)
    node = create(**client_options(store, acl=True))
    lookup = Wait("GET", "/v1/catalog/service/{key}", races=("revoke",))
    write = replace(WRITE, races=("revoke",))
    return Scenario(node, store, {"write": write, "blocking": BLOCKING, "fetch": lookup}, [store])


def datacenter(create):
    store = create(config={"datacenter": "far"})
    node = create(config={"retry_join_wan": [store.server_address]})
    until("the federation", lambda: node.request("GET", "/v1/kv/x?dc=far").status == 404)
    waits = {
        "write": Wait("PUT", "/v1/kv/{key}?dc=far", b"value"),
        "blocking": Wait("GET", BLOCKING.path + "&dc=far"),
    }
    return Scenario(node, store, waits, [store], ("complete", "disconnect", "shutdown"))


def observe(build, programs):
    """Run a scenario whose processes use the programs in turn. Return its observations."""
    nodes, seen = [], {}
    with tempfile.TemporaryDirectory() as directory:
        pki = Pki(programs[0], Path(directory, "pki"))

        def create(start=True, config=None, **options):
            https = {"ports": {"https": free_ports(1)[0]}, "tls": {"https": pki.stanza(pki.server)}}
            program, name = programs[len(nodes) % len(programs)], f"node{len(nodes)}"
            config = {**CONFIG, **https, **(config or {})}
            nodes.append(Server(program, Path(directory), name, config, **options))
            if start:
                nodes[-1].start()
            return nodes[-1]

        try:
            scenario = build(create)
            scenario.store.put("/v1/kv/fixed", "value")
            for action in scenario.actions:
                for name, value in run_action(scenario, action, pki.context).items():
                    seen[f"{action} {name}"] = value
        except (AssertionError, OSError, http.client.HTTPException) as error:
            seen["error"] = repr(error)
        finally:
            seen["faults"] = [fault for fault in map(Server.close, nodes) if fault]
    return seen


def main(old, new, *verbose):
    compared = differ = 0
    for build in (single, leader, follower, client_agent, datacenter):
        mixtures = {"old": [old], "new": [new]}
        if build is not single:
            mixtures.update({"old with new": [old, new], "new with old": [new, old]})
        with ThreadPoolExecutor() as pool:
            expected, *others = pool.map(observe, [build] * len(mixtures), mixtures.values())
        if verbose:
            print(*(f"{build.__name__}: {name}: {v}" for name, v in expected.items()), sep="\n")
        for mixture, seen in zip(list(mixtures)[1:], others, strict=True):
            for name in {**expected, **seen}:
                compared += 1
                if name == "error" or expected.get(name) != seen.get(name):
                    differ += 1
                    print(f"{build.__name__}, {mixture}: {name}")
                    print(f"  old: {expected.get(name)}\n  new: {seen.get(name)}")
    print(f"{compared} compared, {differ} differ")
    return 1 if differ or not compared else 0


if __name__ == "__main__":
    sys.exit(main(*(str(Path(path).resolve()) for path in sys.argv[1:3]), *sys.argv[3:]))
