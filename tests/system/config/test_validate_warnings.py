"""`rollcall validate` warns about mistakes that would otherwise appear only after a restart."""

import json

import pytest

from tests.support.pki import Pki
from tests.system.config.validation import validate


def warnings(binary, directory, **settings):
    path = directory / "agent.json"
    path.write_text(json.dumps({"server": True, "bind_addr": "127.0.0.1", **settings}))
    return validate(binary, path)


@pytest.mark.parametrize(
    ("fields", "imports", "expected"),
    [
        ({"meta": {"route-a": "/a auht=required"}}, False, '(Meta route-a): unknown field "auht"'),
        ({"tags": ["route:GTE /a"]}, False, '(a tag): "GTE" is not a valid'),
        ({"tags": ["urlprefix-/a allow=ip:10.0.0.0/8"]}, True, "(a tag for Fabio)"),
        ({"tags": ["urlprefix-/a allow=ip:10.0.0.0/8"]}, False, None),
        ({"meta": {"route-a": "/a auth=required"}}, False, None),
    ],
)
def test_invalid_route(release_binary, tmp_path, fields, imports, expected):
    service = {"name": "shop", "port": 80, **fields}
    output = warnings(release_binary, tmp_path, service=service, route_imports=imports)
    assert ("route is rejected" in output) == (expected is not None)
    assert expected is None or f'"shop": a route is rejected {expected}' in output


def test_certificate_of_another_datacenter(release_binary, tmp_path):
    pki = Pki(release_binary, tmp_path)

    def check(verify=True, **settings):
        tls = {"internal_rpc": pki.stanza(pki.server, verify_server_hostname=verify)}
        return warnings(release_binary, tmp_path, tls=tls, **settings)

    output = check(datacenter="dc2")
    assert "would reject the certificate" in output and "server.dc2.consul" in output
    assert "would reject" not in check(datacenter="dc1")
    assert "would reject" not in check(datacenter="dc2", verify=False)
    assert "would reject" not in check(datacenter="dc2", server=False)
