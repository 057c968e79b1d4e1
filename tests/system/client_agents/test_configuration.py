"""Client configurations in the styles of Consul's users, and the errors for wrong ones."""

import json
import subprocess

import pytest

from tests.support.harness import until

KEY = "pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s="

# name: (the client agent's file, the settings that its server needs)
STYLES = {
    "minimal": ('retry_join = ["SERVER"]', {}),
    "encrypted": (
        f"""
        server = false
        bootstrap_expect = 0
        datacenter = "East"
        encrypt = "{KEY}"
        start_join = ["SERVER:8301"]
        bind_addr = "{{{{ GetInterfaceIP \\"eth0\\" }}}}"
        rejoin_after_leave = true
        ui_config {{ enabled = true }}
        ports {{ grpc = 8502 }}
        connect {{ enabled = true }}
        """,
        {"datacenter": "east", "encrypt": KEY},
    ),
    "tuned": (
        """
        retry_join = ["provider=aws tag_key=role tag_value=consul", "SERVER"]
        retry_interval = "5s"
        advertise_reconnect_timeout = "1h"
        leave_on_terminate = false
        enable_local_script_checks = true
        disable_coordinates = true
        discovery_max_stale = "0s"
        acl_down_policy = "extend-cache"
        dns_config { allow_stale = true, max_stale = "5s" }
        performance { raft_multiplier = 5 }
        ports { server = -1, dns = -1 }
        service { name = "web", port = 80, check { args = ["true"], interval = "1s" } }
        """,
        {},
    ),
}


@pytest.mark.parametrize("style", STYLES)
def test_configuration_starts_and_joins(network, tmp_path, style):
    text, needs = STYLES[style]
    leader = network.server(config={"ports": {"server": 8300}, **needs})
    file = tmp_path / "client.hcl"
    file.write_text(text.replace("SERVER", leader.host))
    unset = dict.fromkeys(("retry_join", "bind_addr", "ports"))
    agent = network.client_agent([], config=unset, args=[f"-config-file={file}"], start=False)
    agent.start(wait=False)
    until("the node", lambda: leader.get(f"/v1/health/node/{agent.name}"))
    assert leader.get(f"/v1/catalog/node/{agent.name}")["Node"]["Address"] == agent.host


@pytest.mark.parametrize(
    ("config", "key"),
    [
        ({"bootstrap": True}, "'bootstrap = true' requires 'server = true'"),
        ({"bootstrap_expect": 3}, "'bootstrap_expect > 0' requires 'server = true'"),
        ({"auto_encrypt": {"allow_tls": True}}, "auto_encrypt.allow_tls"),
        ({"encrypt_servers": KEY}, "encrypt_servers"),
        ({"encrypt": "short"}, "encrypt"),
        ({"acl": {"down_policy": "open"}}, "acl.down_policy"),
        ({"advertise_reconnect_timeout": "-1s"}, "advertise_reconnect_timeout"),
    ],
)
def test_error_names_the_key(binary, tmp_path, config, key):
    file = tmp_path / "client.json"
    file.write_text(json.dumps({"server": False, **config}))
    result = subprocess.run([binary, "validate", file], capture_output=True, text=True, check=False)
    assert result.returncode == 1 and key in result.stderr and KEY not in result.stderr
