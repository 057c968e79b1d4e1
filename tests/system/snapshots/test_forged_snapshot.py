"""A snapshot archive with valid checksums and inconsistent rows never crashes a server.

Every server applies a restore, and again after each restart, so one such crash is permanent.
tests/fuzz/fuzz_archive.c mutates the bytes of records. This test changes how rows relate to each
other, and then reads the result through the HTTP API, in the present and in the past.
"""

import functools
import hashlib
import io
import json
import random
import struct
import tarfile

import pytest

from tests.system.api.api_surface import documented_values

pytestmark = pytest.mark.ci

READS = """
catalog/nodes catalog/services catalog/service/web catalog/node/n0 health/service/web
health/state/any health/checks/web health/node/n0 kv/?recurse session/list session/node/n0 query
query/q/execute event/list coordinate/nodes acl/tokens acl/policies acl/policy/name/p routes
routes/errors routes/render/nginx x/overview x/service/web x/events x/tape x/kv-history/app/0
x/explain?service=web x/search?q=web x/list/instances x/list/nodes x/list/sessions x/list/routes
x/list/tokens x/dns?name=web.service.consul x/dns?name=1.0.0.127.in-addr.arpa&type=PTR
""".split()  # noqa: SIM905
ROUTES_TABLE = 26  # T_ROUTES
HAS_CLAIM, CLAIM_SIZE = 0x80, 25
# The size of each field of a route record. 0 stands for a text with a length prefix.
ROUTE_FIELDS = {
    **{"version": 1, "service": 0, "id": 0, "kind": 14, "path": 0, "strip": 0, "rewrite": 0},
    **{"subset": 0, "hosts": 0, "scopes": 0, "labels": 0, "plugins": 0, "source_and_indexes": 29},
}


def crc_table_entry(value):
    for _ in range(8):
        value = value >> 1 ^ (0x82F63B78 if value & 1 else 0)
    return value


CRC_TABLE = [crc_table_entry(i) for i in range(256)]


@functools.cache
def with_crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc = crc >> 8 ^ CRC_TABLE[(crc ^ byte) & 0xFF]
    return data + struct.pack("<I", crc ^ 0xFFFFFFFF)


class Archive:
    """The rows of a snapshot archive, as (table, key, value). See registry/snapshot/statefile.h."""

    def __init__(self, data):
        with tarfile.open(fileobj=io.BytesIO(data)) as tar:
            self.meta = json.load(tar.extractfile("meta.json"))
            state = tar.extractfile("state.bin").read()
        at = 16 + struct.unpack_from("<I", state, 8)[0]
        self.header = state[:at]
        self.tables = []
        name_at = 22 + 16 * state[20]
        while name_at < at - 4:
            self.tables.append(state[name_at + 1 : name_at + 1 + state[name_at]].decode())
            name_at += 1 + state[name_at]
        self.rows = []
        while state[at] != 0:
            table, key_size, value_size = struct.unpack_from("<BHI", state, at)
            key_end = at + 7 + key_size
            value = state[key_end : key_end + value_size]
            self.rows.append((self.tables[table - 1], state[at + 7 : key_end], value))
            at = key_end + value_size + 4

    def pack(self, rows):
        """Return an archive with these rows and correct checksums."""
        unique = {(self.tables.index(table) + 1, key): value for table, key, value in rows}
        state = self.header
        for (table, key), value in sorted(unique.items()):
            state += with_crc32c(struct.pack("<BHI", table, len(key), len(value)) + key + value)
        state += with_crc32c(struct.pack("<BQ", 0, len(unique)))
        meta = json.dumps({**self.meta, "Size": len(state)}).encode()
        files = {"meta.json": meta, "state.bin": state}
        sums = (f"{hashlib.sha256(data).hexdigest()}  {name}\n" for name, data in files.items())
        files["SHA256SUMS"] = "".join(sums).encode()
        out = io.BytesIO()
        with tarfile.open(fileobj=out, mode="w:gz", format=tarfile.USTAR_FORMAT) as tar:
            for name, data in files.items():
                info = tarfile.TarInfo(name)
                info.size = len(data)
                tar.addfile(info, io.BytesIO(data))
        return out.getvalue()


def populate(node):
    """Create and delete objects of every kind. No check connects anywhere."""
    node.create_token('service "web" { policy = "read" }')
    policy = node.put("/v1/acl/policy", {"Name": "p", "Rules": ""})["ID"]
    for i in range(3):
        name = f"n{i}"
        service = {"ID": f"web{i}", "Service": "web", "Tags": [f"route:GET /v{i}", "route:?"]}
        for status in ("warning", "passing"):
            check = {"CheckID": "c", "Name": "c", "Status": status, "ServiceID": f"web{i}"}
            address = {"Address": "127.0.0.1", "ID": f"{i}" * 8 + "-0000" * 3 + "-" + "0" * 12}
            body = {"Node": name, **address, "Service": service, "Check": check}
            node.put("/v1/catalog/register", body)
        node.put("/v1/coordinate/update", {"Node": name, "Coord": {"Vec": [0.1] * 8}})
        session = node.put("/v1/session/create", {"Node": name, "NodeChecks": ["c"]})["ID"]
        node.put(f"/v1/kv/app/{i}", "old")
        node.put(f"/v1/kv/app/{i}?acquire={session}", "new")
        query = {"Name": "q" * (i + 1), "Session": session, "Service": {"Service": "web"}}
        node.call("POST", "/v1/query", query)
        node.put("/v1/event/fire/e")
    node.put("/v1/catalog/deregister", {"Node": "n2"})
    node.delete("/v1/kv/app/2")
    node.delete(f"/v1/acl/policy/{policy}")
    return int(node.request("GET", "/v1/kv/app/?keys").headers["X-Consul-Index"])


def odd_key(rng, key):
    return rng.choice(
        [key.ljust(rng.choice([141, 509, 510, 511]), b"x"), key[:1], key + b"\0", b"\xff" * 12]
    )


def forge_version(rng, value, other):
    """Change a row of the table "past": u8 table, u64 index, u8 existed, key, value."""
    table, index, existed, key_size = struct.unpack_from("<BQBI", value)
    key, record = value[14 : 14 + key_size], value[14 + key_size :]
    choice = rng.randrange(4)
    if choice == 0:
        index = rng.randrange(1, index + 10)
    elif choice == 1:
        existed, record = 0, b""
    elif choice == 2:
        key = odd_key(rng, key)
    elif other[0] == table:
        existed, record = other[9], other[14 + struct.unpack_from("<I", other, 10)[0] :]
    return struct.pack("<BQBI", table, index, existed, len(key)) + key + record


def forge(rng, rows):
    """Return rows with a few of them removed, moved to another key or given another value."""
    rows = list(rows)
    for _ in range(rng.choice([1, 2, 4])):
        # The ACL table stays intact, because the test needs its token.
        table = rng.choice(sorted({row[0] for row in rows} - {"acl"}) + ["past"] * 10)
        same_table = [row for row in rows if row[0] == table]
        row, other = rng.choice(same_table), rng.choice(same_table)
        rows.remove(row)
        if rng.random() < 0.3:
            continue
        if table == "past":
            rows.append((table, row[1], forge_version(rng, row[2], other[2])))
        elif rng.random() < 0.6:
            rows.append((table, odd_key(rng, row[1]), row[2]))
        else:
            rows.append((table, row[1], other[2]))
    return rows


def use_state(node, moments):
    for path in READS:
        node.request("GET", f"/v1/{path}")
        for index in moments:
            node.request("GET", f"/v1/{path}{'&' if '?' in path else '?'}at={index}")
    node.request("PUT", "/v1/x/kv-undo/app/2")
    node.request("PUT", "/v1/x/deregister", {"Service": "web", "Undo": True})
    node.put("/v1/catalog/deregister", {"Node": "n0"})
    node.delete("/v1/kv/?recurse")
    assert node.request("GET", "/v1/snapshot?history").status == 200


@pytest.mark.parametrize("rounds", [6, pytest.param(60, marks=pytest.mark.long)])
def test_inconsistent_rows_are_rejected_or_harmless(server, seed, rounds):
    rng = random.Random(seed)
    node = server(acl=True)
    last_index = populate(node)
    archive = Archive(node.request("GET", "/v1/snapshot?history").body)
    node.put("/v1/snapshot", archive.pack(archive.rows))
    for _ in range(rounds):
        forged = archive.pack(forge(rng, archive.rows))
        if node.request("PUT", "/v1/snapshot", forged).status == 200:
            use_state(node, rng.sample(range(1, last_index), 2))
    node.put("/v1/snapshot", archive.pack(archive.rows))
    assert len(node.get("/v1/catalog/service/web")) == 2


def restore_longest_service_names(node):
    last_index = populate(node)
    archive = Archive(node.request("GET", "/v1/snapshot?history").body)
    rows = [("service_index", b"x" * size, struct.pack("<Q", 1)) for size in (510, 511)]
    node.put("/v1/snapshot", archive.pack(archive.rows + rows))
    return last_index


def test_service_name_that_fills_a_key_is_not_listed(server):
    node = server(acl=True)
    last_index = restore_longest_service_names(node)
    assert node.get("/v1/x/list/services")["Total"] == 2  # consul and web
    use_state(node, [last_index])


def test_service_name_that_fills_a_key_is_harmless_during_a_lazy_delete(server):
    node = server(acl=True)
    restore_longest_service_names(node)
    for batch in range(40):
        keys = (f"big/{batch}/{i}" for i in range(128))
        node.put("/v1/txn", [{"KV": {"Verb": "set", "Key": key}} for key in keys])
    node.delete("/v1/kv/big/?recurse")
    assert Archive(node.request("GET", "/v1/snapshot").body).rows


def test_service_name_that_fills_a_key_is_not_counted_during_a_lazy_delete(server):
    node = server(acl=True)
    restore_longest_service_names(node)
    for batch in range(24):
        services = ({"ID": f"{batch}-{i}", "Service": "big"} for i in range(128))
        operations = [{"Service": {"Verb": "set", "Node": "n0", "Service": s}} for s in services]
        node.put("/v1/txn", operations)
    node.put("/v1/txn", [{"Node": {"Verb": "delete", "Node": {"Node": "n0"}}}])
    assert node.get("/v1/operator/usage")["Usage"]["dc1"]["ServiceInstances"] == 2


def split_route(record):
    """Split a record of reg_route_encode() into its fields. Texts lose their length prefix."""
    fields, at = {}, 0
    kind = 1
    for _ in ("service", "id"):
        kind += 4 + struct.unpack_from("<I", record, kind)[0]
    if record[kind + 4] & HAS_CLAIM:  # the claim follows the scheme, and is omitted
        scheme = bytes([record[kind + 4] & ~HAS_CLAIM])
        record = record[: kind + 4] + scheme + record[kind + 5 + CLAIM_SIZE :]
    for name, size in ROUTE_FIELDS.items():
        start = at if size else at + 4
        at = start + (size or struct.unpack_from("<I", record, at)[0])
        fields[name] = record[start:at]
    return fields


def forge_route(row, changes):
    """Change the fields of a past version of a route. Other rows are returned as they are."""
    table, key, value = row
    if table != "past" or value[0] != ROUTES_TABLE or not value[9]:
        return row
    start = 14 + struct.unpack_from("<I", value, 10)[0]
    fields = {**split_route(value[start:]), **changes}
    parts = (b"" if ROUTE_FIELDS[n] else struct.pack("<I", len(v)) for n, v in fields.items())
    record = b"".join(prefix + field for prefix, field in zip(parts, fields.values(), strict=True))
    return table, key, value[:start] + record


def route_kind(match):
    """Return methods, match, auth, scheme, flags, priority and timeout of a protected route."""
    return struct.pack("<HBBBBII", 0, match, 2, 0, 0, 0, 0)


def test_invalid_route_in_history_is_not_returned(server):
    node = server(acl=True)
    last_index = populate(node)
    archive = Archive(node.request("GET", "/v1/snapshot?history").body)
    paths = ["routes/conflicts?", "routes/match?path=/v0&", "x/list/routes?"]
    paths += [f"routes/render/{name}?" for name in documented_values("format", "path")]

    def routes_after_restore(changes):
        node.put("/v1/snapshot", archive.pack([forge_route(row, changes) for row in archive.rows]))
        for path in paths:
            assert node.request("GET", f"/v1/{path}at={last_index}").status < 500, path
        return node.get(f"/v1/x/list/routes?at={last_index}")["Total"]

    assert routes_after_restore({}) == 2
    assert routes_after_restore({"id": b"i" * 5000, "plugins": b'{"kong":{}}'}) == 2
    for changes in (
        {"path": b""},
        {"path": b"/" + b"a" * 5000, "kind": route_kind(2)},
        {"path": b"/{a", "kind": route_kind(1)},
        {"path": b"/" + b"(" * 20000, "kind": route_kind(3)},
        {"strip": b"/" + b"a" * 5000},
        {"rewrite": b"x"},
        {"plugins": b'{"kong":[['},
        {"hosts": struct.pack("<HI", 1, 0)},
        {"labels": b"\xff" * 9},
    ):
        assert routes_after_restore(changes) == 0, list(changes)
