'use strict';
// A job for one: of all candidates the one whose session holds the key does it. The session hangs on
// nothing but its TTL, so it survives any registry server, but not its owner.

const { sleep } = require('../lib/scenario');

const TICK_MS = 50;
const RETRY_MS = 200;

class Job {
  // `work(session)` is called over and over while the job is ours.
  constructor(consul, { key, who, ttl, work }) {
    Object.assign(this, { consul, key, who, ttl, work });
    this.session = null;
    this.leads = false;
    this.until = 0; // the session is ours for sure up to then
    this.wake = () => {};
  }

  start() {
    this.watch = this.consul.watch({ method: this.consul.kv.get, options: { key: this.key },
      backoffFactor: 50, backoffMax: 400 });
    this.watch.on('change', (entry) => entry && entry.Session ? null : this.wake());
    this.watch.on('error', () => {}); // it asks again
    this.ticks = setInterval(() => this.leads && Date.now() < this.until
      && this.work(this.session), TICK_MS);
    this.running = this.run();
  }

  async run() {
    while (!this.ending) {
      try {
        await this.step();
        await Promise.race([sleep(this.ttl * 1000 / 3), new Promise((resolve) => {
          this.wake = resolve;
        })]);
      } catch (e) {
        if (e.statusCode === 404) { // the session has ended
          this.session = null;
        }
        await sleep(RETRY_MS);
      }
    }
  }

  async step() {
    if (this.session === null) {
      this.leads = false;
      const { ID } = await this.consul.session.create({ name: this.key, ttl: `${this.ttl}s`,
        behavior: 'delete', lockdelay: '1s', checks: [] });
      this.session = ID;
    }
    const asked = Date.now();
    await this.consul.session.renew(this.session);
    this.until = asked + this.ttl * 1000;
    this.leads = this.leads || await this.consul.kv.set({ key: this.key, value: this.who,
      acquire: this.session });
  }

  // The next one need not wait for the TTL.
  async stop() {
    this.ending = true;
    this.wake();
    await this.running;
    clearInterval(this.ticks);
    this.watch.end();
    if (this.leads) {
      await this.consul.kv.set({ key: this.key, value: this.who, release: this.session });
    }
    await this.consul.session.destroy(this.session);
  }
}

module.exports = { Job };
