#!/usr/bin/python3
"""Usage: tests/system/acl/update_matrix.py build/rollcall

Writes the program's actual results to matrix.txt. Review the diff: each change grants or removes
access.
"""

import sys
import tempfile
from pathlib import Path

if __name__ == "__main__":
    sys.path.insert(0, str(Path(__file__).resolve().parents[3]))
    from tests.support.harness import Server
    from tests.system.acl.matrix import run_matrix, write_table

    if len(sys.argv) != 2:
        sys.exit(__doc__)
    with tempfile.TemporaryDirectory(prefix="rollcall-") as directory:
        server = Server(Path(sys.argv[1]).resolve(), Path(directory), "node1", acl=True)
        try:
            rows = run_matrix(server).rows
        finally:
            fault = server.close()
    if fault:
        sys.exit(fault)
    write_table(rows)
