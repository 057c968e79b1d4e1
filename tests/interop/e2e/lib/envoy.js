'use strict';
// Envoy as docs/guides/gateways/envoy.md says, but for addresses. Debian has none: ENVOY names the program.

const { spawn } = require('node:child_process');
const fs = require('node:fs');
const path = require('node:path');
const { freePorts } = require('./net');
const { keep } = require('./processes');

const PROGRAM = process.env.ENVOY || process.env.ENVOY_NEW;
const PAGE = path.join(__dirname, '..', '..', '..', '..', 'docs', 'guides', 'gateways', 'envoy.md');

class Envoy {
  constructor(name) {
    this.file = path.join(process.env.E2E_DIR, `${name}.yaml`);
    this.log = path.join(process.env.E2E_LOGS, `${name}.log`);
  }

  // @rollcall: more of node.metadata.rollcall.
  async start(server, rollcall = {}) {
    [this.port] = await freePorts(1);
    const [, page] = /^```yaml\n(# envoy\.yaml\n[^]*?)^```$/m.exec(fs.readFileSync(PAGE, 'utf8'));
    const more = Object.entries(rollcall).map(([key, value]) => `, ${key}: ${value}`).join('');
    const text = page.replace('"127.0.0.1:8000"', `"127.0.0.1:${this.port}"${more}`)
      .replace('port_value: 8500', `port_value: ${server.http}`);
    fs.writeFileSync(this.file, text);
    const log = fs.openSync(this.log, 'w');
    this.child = keep(spawn(PROGRAM, ['-c', this.file, '--concurrency', '1', '--use-dynamic-base-id',
      '-l', 'warning'], { stdio: ['ignore', log, log] }));
    fs.closeSync(log);
  }

  stop() {
    this.child.kill();
  }
}

module.exports = { Envoy, hasEnvoy: PROGRAM !== undefined };
