"""The sample snapshots of Consul 1.16.4, and changed copies of them. All data is synthetic."""

import hashlib
import io
import json
import tarfile
from pathlib import Path

import msgpack

SAMPLES = Path(__file__).with_name("samples")
REGISTER, KV, SESSION, QUERY, TOKEN, POLICY, AUTH_METHOD = 0, 2, 3, 7, 17, 19, 27
CONFIG_ENTRY = 22


def snapshot_of(sample):
    return SAMPLES / sample / "state.snap"


def answers_of(sample, name="answers.json"):
    """Return Consul's own responses for the state in the sample."""
    return json.loads((SAMPLES / sample / name).read_text())


def secrets_by_description():
    tokens = answers_of("acl")["/v1/acl/tokens"]["body"]
    return {token["Description"]: token["SecretID"] for token in tokens}


CONSUL_TOKEN = secrets_by_description()["Initial Management Token"]


def state_of(sample):
    with tarfile.open(snapshot_of(sample)) as archive:
        return archive.extractfile("state.bin").read()


def record(kind, body, **options):
    """Encode one record. By default, it has the old MessagePack format that Consul writes."""
    return bytes([kind]) + msgpack.packb(body, **{"use_bin_type": False, **options})


def records_of(archive):
    """Return the header and the (kind, body) pairs of the archive. Strings are decoded as UTF-8."""
    with tarfile.open(fileobj=io.BytesIO(archive)) as files:
        state = files.extractfile("state.bin")
        header, *values = msgpack.Unpacker(state, unicode_errors="surrogateescape")
    return header, list(zip(values[::2], values[1::2], strict=True))


def archive_of(state, hashed_state=None, index=100):
    """Return an archive with this state.bin. Its checksum is that of hashed_state, if given."""
    meta = {"Version": 1, "ID": f"2-{index}-1", "Index": index, "Term": 2, "Size": len(state)}
    files = {"meta.json": json.dumps(meta).encode(), "state.bin": state}
    hashed = {**files, "state.bin": hashed_state or state}
    sums = "".join(f"{hashlib.sha256(data).hexdigest()}  {name}\n" for name, data in hashed.items())
    output = io.BytesIO()
    with tarfile.open(fileobj=output, mode="w:gz", format=tarfile.USTAR_FORMAT) as archive:
        for name, data in {**files, "SHA256SUMS": sums.encode()}.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(data)
            archive.addfile(entry, io.BytesIO(data))
    return output.getvalue()


def extended(sample, *records):
    """Return an archive with the state of the sample and further records."""
    return archive_of(state_of(sample) + b"".join(records))
