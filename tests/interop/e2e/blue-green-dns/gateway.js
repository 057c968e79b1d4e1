'use strict';
// nginx and Prometheus as Debian has them, with files in a folder of their own.

const { spawn } = require('node:child_process');
const fs = require('node:fs');
const path = require('node:path');
const { DIR } = require('../lib/server');
const { keep } = require('../lib/processes');
const { freePorts, request } = require('../lib/net');

// A program that reads `file` and runs until the test ends.
class Program {
  constructor(name) {
    this.folder = path.join(DIR, name);
    fs.mkdirSync(this.folder, { recursive: true });
  }

  write(file, text) {
    const target = path.join(this.folder, file);
    fs.writeFileSync(target, text);
    return target;
  }

  run(program, args) {
    const log = fs.openSync(path.join(this.folder, 'log'), 'a');
    this.child = keep(spawn(program, args, { stdio: ['ignore', log, log], cwd: this.folder }));
    fs.closeSync(log);
    return new Promise((resolve, reject) => {
      this.child.once('spawn', resolve);
      this.child.once('error', reject); // it is not installed
    });
  }

  stop() {
    this.child.kill('SIGTERM');
  }
}

// The entry: every request goes to an instance of the live colour, found by its DNS name.
class Nginx extends Program {
  constructor() {
    super('nginx');
  }

  async start(dnsPorts, apiPort, colour) {
    [this.port] = await freePorts(1);
    const temp = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi']
      .map((kind) => `${kind}_temp_path "${this.folder}/${kind}";`).join(' ');
    this.write('live.conf', `set $colour ${colour};\n`);
    const file = this.write('nginx.conf', `
      daemon off;
      worker_processes 1;
      pid "${this.folder}/pid";
      error_log "${this.folder}/error.log";
      events {}
      http {
        access_log off;
        ${temp}
        resolver ${dnsPorts.map((port) => `127.0.0.1:${port}`).join(' ')} valid=1s ipv6=off;
        # When the DNS server that it asks is dead it asks the next after 5 s.
        resolver_timeout 12s;
        server {
          listen 127.0.0.1:${this.port};
          include "${this.folder}/live.conf";
          location / {
            proxy_pass http://$colour.api.service.consul:${apiPort};
            proxy_next_upstream error timeout http_503;
            proxy_connect_timeout 2s;
          }
        }
      }`);
    await this.run('nginx', ['-c', file, '-p', this.folder, '-e', `${this.folder}/error.log`]);
  }

  // Old workers finish what they have.
  switchTo(colour) {
    this.write('live.conf', `set $colour ${colour};\n`);
    this.child.kill('SIGHUP');
  }
}

// Debian's has no discovery through Consul's API: it reads a file, which follows the registry.
class Prometheus extends Program {
  constructor() {
    super('prometheus');
  }

  async start(client, service) {
    [this.port] = await freePorts(1);
    const targets = this.write('targets.json', '[]');
    this.watch = client.watch({ method: client.health.service, options: { service, wait: '20s' } });
    this.watch.on('change', (entries) => {
      this.write('new', JSON.stringify(entries.map(({ Service }) => ({
        targets: [`${Service.Address}:${Service.Port}`], labels: { instance: Service.ID } }))));
      fs.renameSync(path.join(this.folder, 'new'), targets);
    });
    this.watch.on('error', () => {}); // it asks again
    const file = this.write('prometheus.yml', `
global: {scrape_interval: 1s, scrape_timeout: 1s}
scrape_configs:
  - job_name: services
    file_sd_configs: [{files: ['${targets}'], refresh_interval: 1s}]
`);
    await this.run('prometheus', [`--config.file=${file}`, `--storage.tsdb.path=${this.folder}/data`,
      `--web.listen-address=127.0.0.1:${this.port}`]);
  }

  stop() {
    this.watch.end();
    super.stop();
  }

  // {instance: "up" or "down"}, as of the last scrape.
  async targets() {
    const r = await request(this.port, 'GET', '/api/v1/targets?state=active');
    return Object.fromEntries(JSON.parse(r.body).data.activeTargets
      .map((t) => [t.labels.instance, t.health]));
  }
}

module.exports = { Nginx, Prometheus };
