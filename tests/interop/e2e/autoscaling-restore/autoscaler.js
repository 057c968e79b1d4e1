'use strict';
// What scales a service: pods come and go in the catalog, as a sync from Kubernetes registers them (one
// node for all, a check for each pod), through whichever server is there.

const { request } = require('../lib/net');
const { mapBounded, scaled, sleep } = require('../lib/scenario');

const NODE = 'k8s-sync';
const WIDTH = 8; // calls at a time
const PACE_MS = scaled(150, 1000); // between two of them, so that answers are seen at every size
const TRIES = 40; // of one call, half a second apart at most; both calls may be repeated

class Autoscaler {
  constructor(port, service) {
    this.port = port;
    this.service = service;
    this.pods = new Map(); // id -> {address, port, asked, there, leaving, gone}, times in ms or null
    this.next = 1;
  }

  async call(target, body) {
    let last;
    for (let n = 0; n < TRIES; n += 1) {
      last = await request(this.port, 'PUT', target, { body }).catch((e) => e);
      if (last.status === 200) {
        return;
      }
      await sleep(Math.min(50 * (n + 1), 500));
    }
    throw new Error(`${target}: ${last.message || `${last.status} ${last.body}`}`);
  }

  register(id, { address, port, tags = ['v1'], weights = { Passing: 1, Warning: 1 },
    status = 'passing' }) {
    return this.call('/v1/catalog/register', {
      Node: NODE, Address: '127.0.0.1', SkipNodeUpdate: true, NodeMeta: { 'external-node': 'true' },
      Service: { ID: id, Service: this.service, Address: address, Port: port, Tags: tags,
        Weights: weights },
      Check: { CheckID: `service:${id}`, Name: 'Kubernetes Readiness', ServiceID: id,
        Status: status },
    });
  }

  deregister(id) {
    return this.call('/v1/catalog/deregister', { Node: NODE, ServiceID: id });
  }

  async open() {
    const n = this.next;
    this.next += 1;
    const pod = { address: `10.244.${n >> 8}.${n & 255}`, port: 3000 + n, asked: Date.now(),
      there: null, leaving: null, gone: null };
    const id = `${this.service}-${n}`;
    this.pods.set(id, pod);
    await this.register(id, pod);
    pod.there = Date.now();
    await sleep(PACE_MS);
  }

  async close(id) {
    const pod = this.pods.get(id);
    pod.leaving = Date.now();
    await this.deregister(id);
    pod.gone = Date.now();
    await sleep(PACE_MS);
  }

  living() {
    return [...this.pods].filter(([, pod]) => pod.leaving === null);
  }

  // To that many pods; the oldest leave first, as in a rolling change.
  async scale(to) {
    const now = this.living();
    const missing = Array.from({ length: Math.max(0, to - now.length) });
    await mapBounded(missing, WIDTH, () => this.open());
    await mapBounded(now.slice(0, Math.max(0, now.length - to)), WIDTH, ([id]) => this.close(id));
  }

  addresses() {
    return this.living().map(([, pod]) => pod.address).sort();
  }
}

module.exports = { Autoscaler, NODE };
