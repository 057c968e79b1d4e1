"""Kong with a private PostgreSQL cluster, for tests that write to the Admin API.

    with KongPostgres(tmp_path / "kong", "expressions", {"worker_consistency": "strict"}) as kong:
        kong.admin("PUT", "/services/web", {"host": "127.0.0.1", "port": 8080})

kong.py describes KONG_SRC and OPENRESTY. POSTGRES_BIN names the folder that contains initdb and
postgres. The default is the folder of initdb in PATH, or else Debian's newest version.
"""

import os
import pwd
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

from tests.interop.gateways.kong import TIMEOUT_S, KongNode
from tests.support.harness import until
from tests.support.ports import free_ports


def postgres_programs():
    """Return the folder of PostgreSQL's programs, or None if it is not installed."""
    if folder := os.environ.get("POSTGRES_BIN"):
        return Path(folder)
    if initdb := shutil.which("initdb"):
        return Path(initdb).resolve().parent
    debian = [initdb.parent for initdb in Path("/usr/lib/postgresql").glob("*/bin/initdb")]
    return max(debian, key=lambda folder: float(folder.parent.name), default=None)


def is_installed():
    return all(map(os.environ.get, ("KONG_SRC", "OPENRESTY"))) and bool(postgres_programs())


class Postgres:
    """A cluster on a loopback port, with the user and the database `postgres` and no password.

    Its data survives restarts, until close(). PostgreSQL refuses to run as root, so root runs it
    as `nobody`. The data is in /tmp because that user cannot enter the folders of root's tests.
    """

    def __init__(self, log_path):
        self.programs, self.log_path = postgres_programs(), log_path
        [self.port] = free_ports(1)
        self.data_dir = self.process = None
        self.account = {}
        if os.geteuid() == 0:
            nobody = pwd.getpwnam("nobody")
            self.account = {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}

    def spawn(self, program, *arguments):
        with self.log_path.open("ab") as log:
            return subprocess.Popen(
                [self.programs / program, *arguments],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                cwd=self.data_dir,
                env={"LC_ALL": "C"},
                **self.account,
            )

    def create(self):
        self.data_dir = tempfile.mkdtemp(prefix="rollcall-postgres-", dir="/tmp")
        if self.account:
            os.chown(self.data_dir, self.account["user"], self.account["group"])
        options = ["--username=postgres", "--auth=trust", "--encoding=UTF8", "--no-sync"]
        status = self.spawn("initdb", *options, self.data_dir).wait(TIMEOUT_S)
        assert status == 0, f"initdb failed: {self.log_path.read_text()}"

    def start(self):
        if self.data_dir is None:
            self.create()
        address = ["-h", "127.0.0.1", "-p", str(self.port)]
        options = ["--unix_socket_directories=", "--fsync=off"]
        self.process = self.spawn("postgres", "-D", self.data_dir, *address, *options)

        def accepts_connections():
            assert self.process.poll() is None, f"PostgreSQL exited: {self.log_path.read_text()}"
            return self.spawn("pg_isready", "-q", "-U", "postgres", *address).wait(TIMEOUT_S) == 0

        until("PostgreSQL", accepts_connections, TIMEOUT_S)

    def stop(self):
        if self.process is not None:
            self.process.send_signal(signal.SIGINT)  # SIGTERM would wait for Kong to disconnect
            self.process.wait(TIMEOUT_S)
            self.process = None

    def restart(self):
        self.stop()
        self.start()

    def close(self):
        self.stop()
        if self.data_dir is not None:
            shutil.rmtree(self.data_dir)
            self.data_dir = None


class KongPostgres(KongNode):
    """A Kong node and its database. A `with` statement calls open() and close().

    start(), stop() and restart() apply to Kong only. self.postgres has the same methods.
    """

    def __init__(self, folder, flavor="expressions", settings=None):
        self.postgres = Postgres(Path(folder) / "postgres.log")
        self.shared_settings = {
            "database": "postgres",
            "pg_host": "127.0.0.1",
            "pg_port": self.postgres.port,
            "pg_user": "postgres",
            "pg_database": "postgres",
            "router_flavor": flavor,
            **(settings or {}),
        }
        self.other_nodes = []
        super().__init__(os.environ["KONG_SRC"], folder, self.shared_settings)

    def open(self):
        """Create the database, run Kong's migrations and start Kong."""
        try:
            self.postgres.start()
            self.run("migrations", "bootstrap")
            self.start()
        except BaseException:
            self.close()
            raise
        return self

    def add_node(self, settings=None):
        """Start another Kong node that uses the same database, and return it."""
        folder = self.folder / f"node{len(self.other_nodes) + 2}"
        node = KongNode(self.source, folder, {**self.shared_settings, **(settings or {})})
        self.other_nodes.append(node)
        node.start()
        return node

    def close(self):
        """Stop all processes and delete the database."""
        for node in [*self.other_nodes, self]:
            node.stop()
        self.postgres.close()

    def __enter__(self):
        return self.open()

    def __exit__(self, *exception):
        self.close()
