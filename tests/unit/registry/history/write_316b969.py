"""Write history_316b969.mdb.gz, the data file that test_registry_changelog_index.c reads.

Run it from the repository's root, with a build of the revision 316b969:

    python3 -m tests.unit.registry.history.write_316b969 PATH_OF_ROLLCALL
"""

import gzip
import sys
import tempfile
from pathlib import Path

from tests.support.harness import Server


def write_in_transactions(server, operations):
    for first in range(0, len(operations), 100):
        server.put("/v1/txn", operations[first : first + 100])


def write_history(server):
    for status in ("passing", "critical", "passing"):
        check = {"CheckID": "alive", "Name": "alive", "ServiceID": "web", "Status": status}
        node = {"Node": "small", "Address": "10.0.0.1"}
        server.put("/v1/catalog/register", {**node, "Service": {"Service": "web"}, "Check": check})
    server.put("/v1/catalog/register", {"Node": "large", "Address": "10.0.0.2"})
    instances = [{"ID": f"job-{n}", "Service": "job"} for n in range(400)]
    write_in_transactions(
        server, [{"Service": {"Verb": "set", "Node": "large", "Service": s}} for s in instances]
    )
    write_in_transactions(server, [{"KV": {"Verb": "set", "Key": f"app/{n}"}} for n in range(1600)])
    server.delete("/v1/kv/app/?recurse&note=cleanup")
    server.put("/v1/catalog/deregister?note=retired", {"Node": "large"})
    for n in range(20):  # Each write also collects garbage.
        server.put("/v1/kv/last", str(n))


def main(binary):
    with tempfile.TemporaryDirectory() as directory:
        server = Server(binary, Path(directory), "node1", None)
        try:
            server.start()
            write_history(server)
            server.stop()
            (data,) = Path(server.data_dir).glob("state/data-*.mdb")
            target = Path(__file__).with_name("history_316b969.mdb.gz")
            target.write_bytes(gzip.compress(data.read_bytes(), mtime=0))
        finally:
            server.close()


if __name__ == "__main__":
    main(sys.argv[1])
