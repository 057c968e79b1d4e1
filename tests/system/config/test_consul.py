"""Random configuration files result in the same values in Rollcall and in a real Consul."""

import collections
import json
import random
import subprocess
import urllib.request

import pytest

from tests.support.harness import TIMEOUT_S, until
from tests.support.pki import Pki
from tests.system.config.comparison import compare
from tests.system.config.random_files import write_configuration
from tests.system.migration.conftest import consul_kind, consul_program

__all__ = ["consul_kind", "consul_program"]

pytestmark = pytest.mark.long

ROUNDS = 200
RECOVERY_TOKEN = "recovery"


@pytest.fixture
def config_printer(binary):
    """The program of print_config.c."""
    return binary.parent / "print-config"


def consul_values(program, flags, log_path):
    """Start Consul, and return its DebugConfig, or None if it rejects the syntax."""
    request = urllib.request.Request(
        "http://127.0.0.1:8500/v1/agent/self", headers={"X-Consul-Token": RECOVERY_TOKEN}
    )
    response = {}

    def has_responded():
        try:
            with urllib.request.urlopen(request, timeout=TIMEOUT_S) as body:
                response.update(json.load(body))
        except OSError:
            return False
        return True

    with log_path.open("wb") as log:
        process = subprocess.Popen([program, "agent", *flags], stdout=log, stderr=log)
    try:
        until("Consul to start or exit", lambda: process.poll() is not None or has_responded(), 60)
    finally:
        process.kill()
        process.wait()
    assert response or "failed to parse" in log_path.read_text(), log_path.read_text()
    return response.get("DebugConfig")


@pytest.mark.usefixtures("consul_program", "network")
def test_random_configurations_have_consuls_values(
    binary, config_printer, consul_program, tmp_path, seed
):
    pki = Pki(binary, tmp_path / "pki")
    base = {
        "server": True,
        "bind_addr": "127.0.0.1",
        "disable_update_check": True,
        "acl": {"enable_token_persistence": False},  # Consul's default
        "ports": {"https": 8501},
        "tls": {"defaults": pki.stanza(pki.server)},
    }
    (tmp_path / "base.json").write_text(json.dumps(base))
    counts, failures = collections.Counter(), []
    for number in range(ROUNDS):
        directory = tmp_path / str(number)
        flags = [
            f"-config-file={tmp_path}/base.json",
            f"-data-dir={directory}/data",
            *write_configuration(random.Random(f"{seed} {number}"), directory),
            f'-hcl=acl {{ tokens {{ agent_recovery = "{RECOVERY_TOKEN}" }} }}',
        ]
        consul = consul_values(consul_program, flags, tmp_path / "consul.log")
        if consul is None:
            continue
        counts["configurations"] += 1
        printed = subprocess.check_output([config_printer, "agent", *flags], timeout=TIMEOUT_S)
        if differences := compare(consul, json.loads(printed), counts):
            failures.append(f"{flags}: {differences}")
    print(dict(counts))
    assert not failures, "\n".join(failures)
    assert counts["configurations"] > ROUNDS * 0.9
