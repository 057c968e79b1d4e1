"""Runs servers on the archives of releases, and compares their responses with the archived ones."""

import hashlib
import re

from tests.support.harness import Cluster
from tests.system.storage import archives

OMITTED_VALUES = ("", "<hidden>")  # the first release returned them in place of a missing field
VERSION_OF_PROGRAM = r"\S+\.NodeMeta\.consul-version:"


def differences(old, new, path):
    """Return the places at which new lacks a value of old. It may have further fields."""
    if isinstance(old, dict) and isinstance(new, dict):
        pairs = [(f"{path}.{name}", value, new.get(name)) for name, value in old.items()]
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        pairs = [(f"{path}[{i}]", value, new[i]) for i, value in enumerate(old)]
    else:
        is_equal = old == new or (new is None and old in OMITTED_VALUES)
        return [] if is_equal else [f"{path}: {old!r:.200} became {new!r:.200}"]
    return [each for where, a, b in pairs for each in differences(a, b, where)]


def stored_part(path, response):
    if path == "/v1/acl/policies":  # each release has its own built-in policies
        return [policy for policy in response if not policy["ID"].startswith("00000000-")]
    return response


def assert_responses(node, responses, derived=VERSION_OF_PROGRAM):
    """derived matches the fields that the program computes, instead of storing them."""
    found = [
        difference
        for path, old in responses.items()
        for difference in differences(
            stored_part(path, old), stored_part(path, node.get(path)), path
        )
        if not re.match(derived, difference)
    ]
    assert not found, "\n".join(found)


def assert_tokens_apply(node):
    def status(key, token):
        return node.request("GET", f"/v1/kv/app/{key}", token=token).status

    assert status("public/color", archives.READER) == 200
    assert status("private/password", archives.READER) == 403
    assert status("public/color", archives.REVOKED) == 403


def assert_whole(servers, responses):
    for node in servers:
        assert_responses(node, responses["servers"] | responses["history"])
        assert_tokens_apply(node)
        assert node.request("GET", f"/v1/kv/{archives.DELETED}?keys").status == 404


def create_node(server, name, size, directory):
    version = max(archives.FEATURE_VERSIONS.values())
    return server(**archives.node_options(name, size, version, data_dir=str(directory / name)))


def create_servers(server, release, scenario, path):
    """Return the stopped servers of a scenario, their parent directory and their responses."""
    directory, responses = archives.unpack(release, scenario, path)
    size = 1 if scenario.startswith("single") else 3
    servers = Cluster(create_node(server, f"s{n + 1}", size, directory) for n in range(size))
    for node in servers:
        node.data_dir = directory / node.name
    return servers, directory, responses


def start_all(servers):
    for node in servers:
        node.start(wait=False)
    for node in servers:
        node.wait_ready()


def digests(directory):
    """Return the hash of each file by its path. Readers change LMDB's lock files."""
    return {
        str(path.relative_to(directory)): hashlib.sha256(path.read_bytes()).hexdigest()
        for path in directory.rglob("*")
        if path.is_file() and not path.name.endswith("-lock")
    }


def convert(node, *flags, **options):
    return node.output("operator", "convert", f"-data-dir={node.data_dir}", *flags, **options)


def move_data_away(node):
    for name in ("raft", "state"):
        (node.data_dir / name).rename(node.directory / f"old-{name}")
