"""`rollcall kubernetes sync` against a real API server and controller manager.

With RECORD=1, the first test rewrites the recording that tests/system/kubernetes replays.
"""

import json
import os
import socket
import threading

import pytest

from tests.packaging.kubernetes import example_cluster as example
from tests.support.harness import until
from tests.support.kubernetes import PORT
from tests.support.network import CLIENT
from tests.system.kubernetes.recorded_api import RECORDING
from tests.system.kubernetes.sync import (
    EXPECTED,
    RULES,
    Sync,
    instances,
    status,
    wait_for_instances,
)

pytestmark = [pytest.mark.long, pytest.mark.downloads]

ALL_SLICES = "/apis/discovery.k8s.io/v1/endpointslices"
LISTS = ("/api/v1/services", ALL_SLICES, "/api/v1/nodes")


def with_status(expected, names, value):
    return {
        key: (*fields[:-1], value) if key.endswith(names) else fields
        for key, fields in expected.items()
    }


def watch(plane, version, seconds):
    query = f"watch=true&allowWatchBookmarks=true&timeoutSeconds={seconds}"
    response = plane.request("GET", f"{ALL_SLICES}?{query}&resourceVersion={version}")
    return [json.loads(line) for line in response.body.splitlines()]


def write_recording(recording):
    def trimmed(value):
        return {key: member for key, member in value.items() if key != "managedFields"}

    text = json.dumps(json.loads(json.dumps(recording), object_hook=trimmed), separators=(",", ":"))
    for start in ('{"metadata":', '{"type":"MODIFIED"', '{"type":"DELETED"'):  # one object a line
        text = text.replace(start, "\n" + start)
    RECORDING.write_text(text + "\n")


def test_real_cluster_gives_the_recorded_catalog(control_plane, server):
    plane, node = control_plane(controllers=True), server(acl=True)
    example.create(plane)
    with Sync(node, example.sync_flags(plane), node.create_token(RULES)):
        wait_for_instances(node, EXPECTED)
        lists = {path.rpartition("/")[2]: plane.call("GET", path) for path in LISTS}
        version, steps = lists["endpointslices"]["metadata"]["resourceVersion"], {}

        def step(name, expected):
            nonlocal version
            wait_for_instances(node, expected)
            steps[name] = [each for each in watch(plane, version, 1) if each["type"] != "BOOKMARK"]
            version = steps[name][-1]["object"]["metadata"]["resourceVersion"]

        example.set_ready(plane, 3, True)
        ready = with_status(EXPECTED, "web-3", "passing")
        step("ready", ready)
        plane.call("DELETE", f"{example.NAMESPACE}/pods/web-1")
        step("terminating", with_status(ready, ("web-1", "node-a"), "critical"))
        plane.call("DELETE", f"{example.NAMESPACE}/pods/web-1?gracePeriodSeconds=0")
        step("deleted", {key: ready[key] for key in ready if not key.endswith(("web-1", "node-a"))})

    # An idle watch gets no bookmark, so a pod changes while it lasts.
    change = threading.Timer(2, example.set_ready, (plane, 3, False))
    change.start()
    *_, bookmark = watch(plane, version, 8)
    change.join()
    assert bookmark["type"] == "BOOKMARK"
    plane.kill_api_server()
    plane.start_api_server()
    [expired] = watch(plane, 1, 4)
    assert (expired["type"], expired["object"]["code"]) == ("ERROR", 410)
    forbidden = plane.request("GET", ALL_SLICES, token=plane.token("default", "nobody"))
    assert forbidden.status == 403
    if os.environ.get("RECORD"):
        namespace = plane.call("GET", "/api/v1/namespaces/kube-system")
        others = {"bookmark": bookmark, "expired": expired, "forbidden": forbidden.json()}
        write_recording({"namespace": namespace, "lists": lists, "steps": steps, **others})


def test_faults_remove_nothing(control_plane, cluster, client_agent):
    """The processes use a client agent and a list of servers, with ACLs."""
    plane, servers = control_plane(controllers=True), cluster(acl=True)
    agent = client_agent(servers, acl=True)
    token = servers[0].create_token(RULES)
    example.create(plane)
    flags = [*example.sync_flags(plane), "-scan-interval=5s"]
    direct = [*flags, "-http-addr=" + ",".join(each.http_address for each in servers)]
    role = f"{example.RBAC}/clusterroles/sync"
    node, ready = servers[0], False

    def follows_a_change():
        nonlocal ready
        ready = not ready
        example.set_ready(plane, 3, ready)
        expected = with_status(EXPECTED, "web-3", "passing" if ready else "critical")
        wait_for_instances(node, expected, 60)
        until("a current status", lambda: "OutdatedSince" not in status(node))

    with Sync(agent, flags, token, "first") as first:
        wait_for_instances(node, EXPECTED)
        with Sync(node, direct, token, "second") as second:
            until("a standby", lambda: status(node).get("Standby") == ["second"])
            assert status(node)["Active"] == "first"

            plane.kill_api_server()
            until("the end of both sessions", lambda: not node.get("/v1/session/list"))
            report = node.output("kubernetes", "status", status=2)
            assert "Outdated:" in report and "connection refused" in report
            with socket.create_server((CLIENT, PORT)) as listener:  # it closes each connection
                listener.settimeout(1)
                until(
                    "the new cause",
                    lambda: (
                        listener.accept()[0].close()
                        or "refused" not in status(node)["OutdatedReason"]
                    ),
                )
            plane.start_api_server()
            follows_a_change()

            # An open watch outlives its permission, so the sync notices the loss at the next one.
            plane.call("PATCH", role, {"rules": [example.ROLE[0], example.ROLE[2]]})
            until(
                "the report",
                lambda: "endpointslices in" in status(node).get("OutdatedReason", ""),
                90,
            )
            plane.call("PATCH", role, {"rules": example.ROLE})
            follows_a_change()

            token_file = plane.directory / "token"
            plane.call("DELETE", "/api/v1/namespaces/default/serviceaccounts/sync")
            until("the report", lambda: "401" in status(node).get("OutdatedReason", ""), 90)
            token_file.write_text(plane.token("default", "sync"))
            follows_a_change()

            leader = servers.leader()
            node = servers.followers()[0]
            leader.kill()
            servers.leader([each for each in servers if each is not leader])
            follows_a_change()

            active, standby = (
                (first, second) if status(node)["Active"] == "first" else (second, first)
            )
            active.kill()
            follows_a_change()
            assert not [
                line
                for each in (first, second)
                for line in each.log().splitlines()
                if line.startswith("delete ")
            ]

            snapshot = node.request("GET", "/v1/snapshot").body
            follows_a_change()
            current = instances(node)
            node.put("/v1/snapshot", snapshot)
            wait_for_instances(node, current)
            assert standby.process.poll() is None


def test_lists_with_several_pages(control_plane, server):
    plane, node = control_plane(), server()
    example.add_namespace(plane)
    for number in range(250):
        example.add_service(plane, f"s{number}", {"clusterIP": "None"})
        endpoints = [{"addresses": [f"10.1.{number}.1"]}]
        example.add_slice(plane, f"s{number}", f"s{number}", "IPv4", endpoints, None)
    command = ["kubernetes", "sync", "-cluster=test", "-once", *example.sync_flags(plane)]
    assert "250 Services selected; 250 instances created" in node.output(*command)
    assert "check -kubernetes-ca-file" in node.output(*command[:-2], status=1)
