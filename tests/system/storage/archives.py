"""The archives in data/releases/: what each release has stored, and how it responded.

record_release.py creates an archive. Each one has these directories:

    single-stopped, single-killed     s1: the data directory of a single server
    cluster-stopped, cluster-killed   s1 to s3: three servers, of which s3 has missed writes
                                      agent: their client agent, if the release has agents

Each directory also has responses.json. single-stopped has state.snap, a snapshot of its server.
The killed servers have not finished the deletion of the keys below DELETED.
"""

import json
import tarfile
from pathlib import Path

from tests.support import releases
from tests.support.harness import MANAGEMENT_TOKEN

DIRECTORY = releases.ARCHIVES / "releases"
FEATURE_VERSIONS = {
    "bf770c7": 1,
    "316b969": 6,
    "8d10c126": 12,
    "0d5caf42": 13,
    "182f389a": 14,
    "16c3a9d7": 15,
}
LAZY_DELETION, HISTORY, CLIENT_AGENTS, SPLITS = 3, 5, 11, 14  # the first version with each
HOSTS = {"s1": "127.0.0.1", "s2": "127.0.0.2", "s3": "127.0.0.3", "agent": "127.0.0.4"}
KEY = "YXJjaGl2ZWQtZGF0YS1vZi1hLXJlbGVhc2UtMzJieXQ="
READER = "22222222-3333-4444-5555-666666666666"  # it may read only the keys below app/public/
REVOKED = "33333333-4444-5555-6666-777777777777"
DELETED = "deleted/"
RETENTION = "600000h"  # the archived history and the stopped agent must not expire


def node_options(name, size, version, **more):
    """Return the options of a Server. Its ports are fixed, so it needs a network namespace."""
    config = {"ports": {"http": 8500, "dns": 8600, "server": 8300}, "encrypt": KEY}
    if size > 1:
        config["retry_join"] = [HOSTS[f"s{number + 1}"] for number in range(size)]
    if name == "agent":
        config.update(server=None, bootstrap_expect=None, leave_on_terminate=False)
        config["acl"] = {"tokens": {"agent": MANAGEMENT_TOKEN}}
    else:
        config.update(bootstrap_expect=size, reconnect_timeout=RETENTION)
        if version >= HISTORY:
            config["history"] = {"max_age": RETENTION}
    config.update(more)
    return {"name": name, "host": HOSTS[name], "acl": True, "config": config, "start": False}


def unpack(release, scenario, directory):
    """Extract one scenario into directory. Return its path and its responses."""
    with tarfile.open(DIRECTORY / f"{release}.tar.xz") as archive:
        members = [each for each in archive if each.name.split("/")[0] == scenario]
        archive.extractall(directory, members)
    path = Path(directory, scenario)
    return path, json.loads((path / "responses.json").read_text())
