'use strict';
// Those who call the service: they resolve its name without pause, at every server, in every way that
// DNS has, and hold each answer against what the autoscaler was told when.

const { overUdp, overTcp, resolve, addressesOf } = require('../lib/resolver');
const { sleep } = require('../lib/scenario');

const PAUSE_MS = 15;
const COMPLAINTS_MAX = 50;

// How to ask, and whether the answer shows every instance. Without a retry a truncated answer is a
// selection, and it must say so.
const WAYS = [
  { name: 'udp', ask: (port, name, type) => overUdp(port, name, type), whole: (a) => !a.truncated },
  { name: 'edns', ask: (port, name, type) => overUdp(port, name, type, { edns: true }),
    whole: (a) => !a.truncated },
  { name: 'tcp', ask: (port, name, type) => overTcp(port, name, type), whole: () => true },
  { name: 'udp then tcp', ask: (port, name, type) => resolve(port, name, type),
    whole: () => true },
];

class Callers {
  // `graceMs`: an answer may be that much behind the autoscaler.
  constructor(servers, name, scaler, graceMs) {
    Object.assign(this, { servers, name, scaler, graceMs });
    this.complaints = [];
    this.answers = new Map(); // "server way type" -> count
    this.retried = 0;
  }

  start() {
    this.stopping = false;
    this.running = this.servers.flatMap((server) => WAYS.map((way) => this.lane(server, way)));
  }

  async stop() {
    this.stopping = true;
    await Promise.all(this.running);
  }

  async lane(server, way) {
    for (let n = 0; !this.stopping; n += 1) {
      const type = n % 2 ? 'SRV' : 'A';
      const what = `${server.name} ${way.name} ${type}`;
      const sent = Date.now();
      const asked = server.serving ? server.child : null;
      const answer = await way.ask(server.dns, this.name, type).catch(() => null);
      // Both failures send a resolver to the next server. A starting server returns REFUSED.
      if (answer && !['SERVFAIL', 'REFUSED'].includes(answer.rcode)) {
        this.answers.set(what, (this.answers.get(what) || 0) + 1);
        this.retried += answer.hadToRetry ? 1 : 0;
        this.judge(what, answer, way.whole(answer), sent);
      } else if (server.serving && server.child === asked) { // the same process all the time
        this.complain(`${what}: no answer`);
      }
      await sleep(PAUSE_MS);
    }
  }

  complain(text) {
    if (this.complaints.length < COMPLAINTS_MAX) {
      this.complaints.push(text);
    }
  }

  judge(what, answer, whole, sent) {
    if (answer.rcode !== 'NOERROR' || answer.answer.length === 0) {
      this.complain(`${what}: ${answer.rcode} with ${answer.answer.length} answers`);
      return;
    }
    const isA = what.endsWith(' A');
    const seen = new Set(isA ? addressesOf(answer) : answer.answer.map((r) => String(r.port)));
    if (seen.size !== answer.answer.length) {
      this.complain(`${what}: an instance twice`);
    }
    const by = (pod) => (isA ? pod.address : String(pod.port));
    const pods = [...this.scaler.pods.values()];
    const known = new Set(pods.map(by));
    const strange = [...seen].filter((x) => !known.has(x));
    const stale = pods.filter((p) => p.gone !== null && p.gone < sent - this.graceMs
      && seen.has(by(p)));
    const missing = pods.filter((p) => whole && p.there !== null && p.there < sent - this.graceMs
      && p.leaving === null && !seen.has(by(p)));
    if (strange.length + stale.length + missing.length > 0) {
      this.complain(`${what}: strange ${strange}, stale ${stale.map(by)}, missing ${
        missing.map(by)} of ${seen.size} seen`);
    }
  }
}

module.exports = { Callers, WAYS };
