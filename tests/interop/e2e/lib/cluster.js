'use strict';
// Three servers that are one registry, each with data, ports and a node name of its own; any of them
// can be killed and started again while the others go on.

const { Server, PORTS_EACH } = require('./server');
const { freePorts } = require('./net');
const { until } = require('./scenario');

class Cluster {
  // `config` is for every server.
  constructor(name, config = {}, size = 3) {
    this.servers = Array.from({ length: size }, (_, i) => new Server(`${name}-${i + 1}`, config));
  }

  // At the same time, as a machine room does after a power cut.
  async start() {
    if (!this.servers[0].file) {
      const ports = await freePorts(PORTS_EACH * this.servers.length);
      const own = this.servers.map((_, i) => ports.slice(i * PORTS_EACH, (i + 1) * PORTS_EACH));
      const retryJoin = own.map((p) => `127.0.0.1:${p[2]}`);
      const config = { bootstrap_expect: this.servers.length, retry_join: retryJoin };
      await Promise.all(this.servers.map((server, i) => server.prepare({ ports: own[i], config })));
    }
    await Promise.all(this.servers.map((server) => server.start()));
  }

  running() {
    return this.servers.filter((server) => server.running());
  }

  // The server that every living one says leads; null while they do not agree on one.
  async leader() {
    const said = await Promise.all(this.running().map((s) => s.json('/v1/status/leader')));
    const leads = this.running().find((s) => s.rpc === said[0]);
    return leads && said.every((rpc) => rpc === leads.rpc) ? leads : null;
  }

  async followers() {
    const leads = await this.leader();
    return this.running().filter((server) => server !== leads);
  }

  // Until all servers are there, vote, have what the leader has, and are nodes of the catalog on every
  // server, without which nothing can be registered with them.
  async healthy(seconds = 30) {
    await until('the cluster is healthy', async () => {
      const health = await Promise.all(this.servers.map((s) => s.json(
        '/v1/operator/autopilot/health')));
      const nodes = await Promise.all(this.servers.map((s) => s.json('/v1/catalog/nodes?stale')));
      return (await this.leader())
        && nodes.every((list) => this.servers.every((s) => list.some((n) => n.Node === s.name)))
        && health.every((h) => h.Healthy
          && h.Servers.filter((s) => s.Healthy && s.Voter).length === this.servers.length);
    }, seconds);
  }

  // Without warning; when this returns the others have a leader, which is the result.
  async crash(server, seconds = 15) {
    await server.crash();
    return until('the others have a leader', async () => {
      const leads = await this.leader();
      return leads && leads !== server && leads;
    }, seconds);
  }

  crashAll() {
    return Promise.all(this.running().map((server) => server.crash()));
  }

  // One after the other, so the last one ends without a majority; their exit statuses.
  async stop() {
    const statuses = [];
    for (const server of this.running()) {
      statuses.push(await server.stop());
    }
    return statuses;
  }

  // Where clients may ask: [{host, port}].
  addresses() {
    return this.servers.map((server) => ({ host: '127.0.0.1', port: server.http }));
  }
}

module.exports = { Cluster };
