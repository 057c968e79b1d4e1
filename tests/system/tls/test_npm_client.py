"""The npm package "consul" works over mutual TLS. Installing it needs the npm registry."""

import subprocess

import pytest

from tests.support.harness import ROOT
from tests.system.tls.helpers import https_config, https_port, run

pytestmark = [pytest.mark.release, pytest.mark.long]

SCRIPT = """
const https = require('https'), fs = require('fs'), Consul = require('consul');
const [port, ...files] = process.argv.slice(1);
const [ca, cert, key] = files.map((file) => fs.readFileSync(file));
const agent = new https.Agent({ca, cert, key});
const consul = new Consul({host: 'localhost', port, secure: true, agent});
(async () => {
  await consul.kv.set('npm', 'over tls');
  await consul.agent.service.register({name: 'npm', port: 1});
  const node = await consul.catalog.service.nodes('npm');
  console.log((await consul.kv.get('npm')).Value, node[0].ServicePort);
  agent.destroy();
})().catch((e) => { console.log(e); process.exit(1); });
"""


def test_npm_client_uses_mutual_tls(server, pki):
    subprocess.run([ROOT / "tests/interop/e2e/install"], check=True)
    node = server(config=https_config(pki.stanza(pki.server, verify_incoming=True)))
    env = {"NODE_PATH": str(ROOT / "build/e2e/node_modules")}
    result = run("node", "-e", SCRIPT, "--", str(https_port(node)), pki.ca, *pki.client, env=env)
    assert result.stdout == "over tls 1\n", result.stderr
