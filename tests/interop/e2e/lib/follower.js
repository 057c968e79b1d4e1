'use strict';
// A client that stays with one server and follows resources there by blocking queries, also while the
// server is away; it remembers every index that was lower than the one before.

const http = require('node:http');
const { request } = require('./net');
const { sleep } = require('./scenario');

class Follower {
  constructor(server, targets) {
    this.server = server;
    this.targets = targets;
    this.lower = [];
    this.answers = 0;
  }

  start() {
    this.stopping = false;
    this.agent = new http.Agent({ keepAlive: true });
    this.running = this.targets.map((target) => this.follow(target));
  }

  // Parked queries end with their connections.
  async stop() {
    this.stopping = true;
    this.agent.destroy();
    await Promise.all(this.running);
  }

  async follow(target) {
    let last = 0n;
    while (!this.stopping) {
      try {
        const sign = target.includes('?') ? '&' : '?';
        const r = await request(this.server.http, 'GET', `${target}${sign}index=${last}&wait=5s`,
          { agent: this.agent });
        if (r.status !== 200 && r.status !== 404) {
          throw new Error(`${r.status}`);
        }
        const index = BigInt(r.headers['x-consul-index']);
        if (index < last || index === 0n) {
          this.lower.push(`${this.server.name} ${target}: ${index} after ${last}`);
        }
        last = index;
        this.answers += 1;
      } catch {
        await sleep(50); // it is away, or has no leader
      }
    }
  }
}

module.exports = { Follower };
