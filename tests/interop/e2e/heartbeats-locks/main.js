'use strict';
// heartbeats-locks: Node services that tell by heartbeats that they live, and a job for one of them, before three
// servers; see ../README.md.

const assert = require('node:assert/strict');
const crypto = require('node:crypto');
const fs = require('node:fs');
const path = require('node:path');
const Consul = require('consul');
const { Scenario, until, scaled, rounds, sleep } = require('../lib/scenario');
const { Cluster } = require('../lib/cluster');
const { Balancer } = require('../lib/balancer');
const { Worker } = require('../lib/worker');
const { DIR } = require('../lib/server');
const { podNetwork, portShift, request } = require('../lib/net');
const { Gateway } = require('../http-gateway/gateway');
const { Traffic, withoutLoss } = require('../http-gateway/traffic');

const PODS = scaled(3, 5);
const TTL = 5; // of a service that says nothing
const SESSION_TTL = 4; // the session of who says nothing ends after one to two of these, as in Consul
const MARGIN = 8; // what a busy machine may add
const REPLACED = 2 + 5 + MARGIN; // a server is missed after 2 s, its entries are looked at every 5 s
const TAKEN_OVER = 2 * SESSION_TTL + 1 + MARGIN; // with the lock delay

const scenario = new Scenario('heartbeats-locks');
const cluster = new Cluster('heartbeats-locks', { log_json: true, session_ttl_min: '1s' });
const balancer = new Balancer([]);
const network = podNetwork();
const journal = path.join(DIR, 'report'); // who worked on the report, in order
const services = ['auth', 'user', 'notification', 'analytics'].map((name, i) => ({ name,
  port: 3001 + i, routes: [{ path: `/api/${name}`, methods: ['GET', 'PUT'], auth: false }] }));
const PROFILE = { method: 'GET', path: '/api/user/profile' };
const pods = new Map(); // name -> Worker
let opened = 0;
let client;
let gateway;

async function openPod() {
  opened += 1;
  const name = `pod${opened}`;
  const pod = new Worker(path.join(__dirname, 'pod.js'),
    { CONSUL_HOST: '127.0.0.1', CONSUL_PORT: String(balancer.port) });
  pods.set(name, pod);
  await pod.ask('open', { name, address: `${network}.${opened}`, services, ttl: TTL,
    report: { key: 'heartbeats-locks/report/lock', ttl: SESSION_TTL, journal } });
}

// The gateway, and every server, have just the living pods.
async function allSeen(seconds = TTL + MARGIN) {
  for (const { name } of services) {
    const expected = [...pods.keys()].map((pod) => `${name}-${pod}`).sort().join();
    for (const server of cluster.running()) {
      await until(`${server.name} has ${expected}`, async () => (await server.json(
        `/v1/health/service/${name}?passing`)).map((e) => e.Service.ID).sort().join() === expected,
      seconds);
    }
    await until(`the gateway has ${expected}`, () => gateway.ids(name).join() === expected, 5);
  }
}

// "session pod" for each time that the job changed hands.
function turns() {
  const lines = fs.existsSync(journal) ? fs.readFileSync(journal, 'utf8').split('\n') : [];
  return lines.filter((line, i) => line !== '' && line !== lines[i - 1]);
}

const reporter = () => turns().at(-1).split(' ')[1];

// Until `work` is done by another one than `before`, and goes on.
async function takenOver(before, seconds) {
  await until(`another one than ${before} works on the report`, () => reporter() !== before, seconds);
  assert.ok(pods.has(reporter()), `${reporter()} is gone`);
}

async function goesOn() {
  const { size } = fs.statSync(journal);
  await until('the report is worked on', () => fs.statSync(journal).size > size, SESSION_TTL + MARGIN);
}

// The story, during which no request fails, no instance leaves the gateway, and the report stays where it is.
async function unnoticed(story) {
  const picture = () => services.map(({ name }) => gateway.ids(name).join()).concat(turns().at(-1));
  const before = picture();
  const others = [];
  const look = setInterval(() => picture().join() === before.join() || others.push(picture()), 50);
  try {
    await withoutLoss(new Traffic(gateway.port), PROFILE, story);
  } finally {
    clearInterval(look);
  }
  assert.deepEqual(others.slice(0, 1), [], `not as before: ${before}`);
}

async function kill(name) {
  const pod = pods.get(name);
  pods.delete(name);
  pod.signal('SIGKILL');
  await pod.ended;
}

// Its services have left with their heartbeats; the catalog forgets them, and another pod comes.
async function replace(name) {
  await allSeen();
  await Promise.all(services.map((s) => client.agent.service.deregister(`${s.name}-${name}`)));
  await openPod();
  await allSeen();
}

scenario.atEnd(() => Promise.all(cluster.running().map((server) => server.stop())));
scenario.atEnd(() => balancer.stop());

scenario.vital('three servers become one registry, behind one address', async () => {
  await cluster.start();
  await cluster.healthy();
  balancer.targets = cluster.addresses();
  await balancer.start();
  const shift = await portShift(`${network}.1`, services.map((s) => s.port));
  services.forEach((service) => {
    service.port += shift;
  });
});

scenario.vital(`${PODS} replicas of 4 services register, and live by their heartbeats`, async () => {
  client = new Consul({ host: '127.0.0.1', port: balancer.port });
  gateway = new Gateway(client, (name) => services.some((s) => s.name === name));
  scenario.atEnd(() => gateway.stop());
  await gateway.start();
  await Promise.all(Array.from({ length: PODS }, openPod));
  await allSeen();
});

scenario.step('what a request changed is one log line with its correlation id and trace', async () => {
  const id = crypto.randomUUID();
  const traceparent = `00-${crypto.randomBytes(16).toString('hex')}-${
    crypto.randomBytes(8).toString('hex')}-01`;
  const headers = { 'X-Correlation-Id': id, traceparent };
  const found = () => cluster.servers.flatMap((server) => server.logged())
    .filter((line) => line.correlation_id === id || line.traceparent === traceparent);
  assert.equal((await request(gateway.port, 'GET', PROFILE.path, { headers })).status, 200);
  assert.deepEqual(found(), []); // it changed nothing
  const r = await request(gateway.port, 'PUT', '/api/user/7', { headers, body: '' });
  assert.equal(r.status, 200, r.body);
  const [line, ...more] = found();
  assert.deepEqual(more, []);
  assert.deepEqual([line.method, line.path, line.correlation_id, line.traceparent],
    ['PUT', '/v1/kv/heartbeats-locks/api/user/7', id, traceparent]);
  const [entry] = await cluster.servers[0].json('/v1/kv/heartbeats-locks/api/user/7');
  assert.equal(line.index, String(entry.ModifyIndex));
});

scenario.vital('one pod works on the report, the others wait', async () => {
  await until('somebody works on it', () => turns().length > 0, SESSION_TTL + MARGIN);
  await goesOn();
  assert.equal(turns().length, 1);
});

for (const again of rounds(scaled(1, 4))) {
  scenario.step(`the pod that works on it is killed: another takes over in time${again}`, async () => {
    const victim = reporter();
    await kill(victim);
    await takenOver(victim, TAKEN_OVER);
    await replace(victim);
  });

  for (const [what, choose] of [['follower', async () => (await cluster.followers())[0]],
    ['leader', () => cluster.leader()]]) {
    scenario.step(`the registry's ${what} is killed: all live and work on${again}`, () => unnoticed(
      async () => {
        const victim = await choose();
        await cluster.crash(victim);
        await until('others host its instances', async () => (await cluster.running()[0].json(
          '/v1/health/state/any')).every((c) => !c.ServiceID || c.Node !== victim.name), REPLACED);
        await sleep(TTL * 1000); // which is nobody's last word
        await allSeen(0);
        await goesOn();
        await victim.start();
        await cluster.healthy();
        await allSeen();
      }));
  }

  scenario.step(`both leaders are killed at once: another takes over${again}`, async () => {
    const victim = reporter();
    const server = await cluster.leader();
    await Promise.all([kill(victim), cluster.crash(server)]);
    await takenOver(victim, TAKEN_OVER + 5); // the new leader gives each session its full time again
    await server.start();
    await cluster.healthy();
    await replace(victim);
  });
}

scenario.step('a pod that ends in order hands the report over, and no request fails', async () => {
  const name = reporter();
  const pod = pods.get(name);
  await withoutLoss(new Traffic(gateway.port), PROFILE, async () => {
    pods.delete(name);
    pod.signal('SIGTERM');
    await takenOver(name, 1 + MARGIN);
    await allSeen();
    assert.equal(await pod.ended, 0);
  });
});

scenario.step('at no time did two work on the report', async () => {
  const seen = turns();
  assert.equal(new Set(seen).size, seen.length, seen.join());
});

scenario.step('pods and servers end in order', async () => {
  const ending = [...pods.values()];
  ending.forEach((pod) => pod.signal('SIGTERM'));
  assert.deepEqual(await Promise.all(ending.map((pod) => pod.ended)), ending.map(() => 0));
  for (const server of cluster.servers) {
    await until(`${server.name} has no service but itself`, async () => Object.keys(
      await server.json('/v1/catalog/services')).join() === 'consul', MARGIN);
    assert.deepEqual(await server.json('/v1/session/list'), []);
  }
  assert.deepEqual(await cluster.stop(), [0, 0, 0]);
});

scenario.run();
