"""The caller for Python. tests/interop/grpc/README.md describes its protocol."""

import functools
import os
import sys

import grpc


@functools.cache
def channel_of(target):
    # xDS sets the policy itself. A dns: target would call only its first address without this.
    options = [("grpc.lb_policy_name", "round_robin")] if target.startswith("dns:") else []
    if target.startswith("ipv4:"):  # the list is too long for an authority
        options = [("grpc.lb_policy_name", "round_robin"), ("grpc.default_authority", "list")]
    if backoff_ms := os.environ.get("RECONNECT_BACKOFF_MS"):
        options += [(f"grpc.{n}_reconnect_backoff_ms", int(backoff_ms)) for n in ("initial", "max")]
    return grpc.insecure_channel(target, options)


def report(call_id, future):
    text = future.details() if future.exception() else future.result()[2:].decode()
    line = f"{call_id} {future.code().value[0]} {text}".replace("\n", " ")
    os.write(1, f"{line}\n".encode())


def main():
    print(grpc.__version__, flush=True)
    for line in sys.stdin:
        call_id, target, name, timeout_ms, wait = line.split()
        method = channel_of(target).unary_unary(f"/test.Backend/{name}")
        future = method.future(b"", timeout=int(timeout_ms) / 1000, wait_for_ready=wait == "1")
        future.add_done_callback(functools.partial(report, call_id))


main()
