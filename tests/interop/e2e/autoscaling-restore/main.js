'use strict';
// autoscaling-restore: autoscaling behind DNS, canaries and disaster recovery; see ../README.md.

const assert = require('node:assert/strict');
const crypto = require('node:crypto');
const fs = require('node:fs');
const path = require('node:path');
const { Scenario, until, scaled, rounds, sleep } = require('../lib/scenario');
const { Cluster } = require('../lib/cluster');
const { Balancer } = require('../lib/balancer');
const { DIR } = require('../lib/server');
const { dig, addresses } = require('../lib/dig');
const { request } = require('../lib/net');
const { overUdp, overTcp, addressesOf, endpointsOf } = require('../lib/resolver');
const { Autoscaler, NODE } = require('./autoscaler');
const { Callers, WAYS } = require('./callers');

const SECOND_MS = 1000; // an answer is no further behind than this,
const ELECTION_MS = 4000; // and while a server is replaced than this
const SETTLES = 1 + 4; // the same second, and what a busy machine may add
const SMALL = 3;
const LARGE = 100;

const scenario = new Scenario('autoscaling-restore');
const cluster = new Cluster('autoscaling-restore', { dns_config: { enable_truncate: true } });
const balancer = new Balancer([]);
const archive = path.join(DIR, 'backup.snap');
const NAME = 'order.service.consul';
let orders; // the autoscaler of the service "order"

scenario.atEnd(() => Promise.all(cluster.running().map((server) => server.stop())));
scenario.atEnd(() => balancer.stop());

async function eachServer(work) {
  for (const server of cluster.servers) {
    await work(server);
  }
}

// Every server answers with exactly the living pods, A and SRV, over TCP and by retry.
async function rightSetEverywhere() {
  const expected = orders.addresses();
  const ports = orders.living().map(([, pod]) => String(pod.port)).sort();
  await eachServer(async (server) => {
    await until(`${server.name} resolves ${expected.length} instances`, async () => {
      const a = addressesOf(await overTcp(server.dns, NAME, 'A'));
      const srv = (await overTcp(server.dns, NAME, 'SRV')).answer;
      return a.join() === expected.join()
        && srv.map((r) => String(r.port)).sort().join() === ports.join();
    }, SETTLES);
    assert.deepEqual(await addresses(server, NAME), expected); // dig retries over TCP by itself
  });
}

// The story, while all ways to ask are tried at all servers; each answer must have been right.
async function whileResolving(graceMs, story) {
  const callers = new Callers(cluster.servers, NAME, orders, graceMs);
  callers.start();
  try {
    await story(callers);
  } finally {
    await callers.stop();
  }
  assert.deepEqual(callers.complaints.slice(0, 5), [], `${callers.complaints.length} complaints`);
  await eachServer((server) => WAYS.forEach((way) => ['A', 'SRV'].forEach((type) => {
    const what = `${server.name} ${way.name} ${type}`;
    assert.ok(callers.answers.get(what) > 0, `nobody was answered: ${what}`);
  })));
  return callers;
}

scenario.vital('three servers become one registry', async () => {
  await cluster.start();
  await cluster.healthy();
  balancer.targets = cluster.addresses();
  await balancer.start();
  orders = new Autoscaler(balancer.port, 'order');
  await orders.scale(SMALL);
  await rightSetEverywhere();
});

scenario.step(`scaled from ${SMALL} to ${LARGE}, every answer at every server is right`, async () => {
  const callers = await whileResolving(SECOND_MS, async () => {
    for (const size of [10, 25, 50, LARGE]) {
      await orders.scale(size);
      await rightSetEverywhere();
    }
    await sleep(SECOND_MS + 200); // so that answers without excuse are among them
  });
  assert.ok(callers.retried > 0, 'no answer was truncated');
});

scenario.step(`${LARGE} instances: what does not fit says so, TCP has them all`, async () => {
  await eachServer(async (server) => {
    for (const type of ['A', 'SRV']) {
      const udp = await dig(server, NAME, type, '+notcp', '+ignore', '+noedns');
      assert.ok(udp.flags.includes('tc') && udp.answer.length > 0 && udp.size <= 512,
        `${type}: ${udp.answer.length} answers in ${udp.size} bytes, ${udp.flags}`);
      const edns = await dig(server, NAME, type, '+notcp', '+ignore', '+bufsize=1232');
      assert.ok(edns.flags.includes('tc') && edns.answer.length > udp.answer.length
        && edns.size <= 1232, `${type}: ${edns.answer.length} answers in ${edns.size} bytes`);
      const tcp = await dig(server, NAME, type, '+tcp');
      assert.deepEqual([tcp.answer.length, tcp.flags.includes('tc')], [LARGE, false]);
      const retried = await dig(server, NAME, type);
      assert.deepEqual([retried.answer.length, retried.tcp], [LARGE, true]);
    }
    const targets = endpointsOf(await overTcp(server.dns, NAME, 'SRV'));
    assert.deepEqual(targets, orders.living().map(([, p]) => `${p.address}:${p.port}:1`).sort());
  });
});

// Scale to `size`; when half of the way is gone `crash` one server, which starts again at the end.
async function scaleThroughCrash(size, choose) {
  const begin = orders.living().length;
  const half = (begin + size) / 2;
  await whileResolving(ELECTION_MS, async () => {
    const scaled = orders.scale(size);
    await until('half of the way is gone', () => (orders.living().length - half)
      * (size - begin) >= 0, 30);
    const victim = await choose();
    await cluster.crash(victim);
    await scaled;
    await victim.start();
    await cluster.healthy();
    await rightSetEverywhere();
  });
}

for (const again of rounds(scaled(1, 5))) {
  scenario.step(`scaled from ${LARGE} to 50 and back while a follower is killed and comes back${again}`,
    async () => {
      await orders.scale(LARGE); // there already, but for later rounds
      await scaleThroughCrash(50, async () => (await cluster.followers())[0]);
      await orders.scale(LARGE);
      await rightSetEverywhere();
    });

  scenario.step(`scaled from ${LARGE} to ${SMALL} while the leader is killed and comes back${again}`,
    () => scaleThroughCrash(SMALL, () => cluster.leader()));
}

scenario.step('the catalog has each instance once, the same on every server', async () => {
  const expected = orders.living().map(([id]) => id).sort();
  await eachServer(async (server) => {
    const nodes = await server.json('/v1/catalog/service/order');
    assert.deepEqual(nodes.map((n) => n.ServiceID).sort(), expected);
    const checks = await server.json('/v1/health/checks/order');
    assert.deepEqual(checks.map((c) => c.ServiceID).sort(), expected);
  });
});

const weightsAt = async (server, name) => endpointsOf(await overTcp(server.dns, name, 'SRV'))
  .map((e) => e.split(':').slice(1).join(':'));

// The same list of "port:weight" at each server, a second after the change at the latest.
async function weighted(name, expected) {
  await eachServer((server) => until(`${server.name} has ${expected} for ${name}`, async () => {
    const seen = await weightsAt(server, name);
    return seen.join() === expected.join() ? true : Promise.reject(new Error(`it has ${seen}`));
  }, SETTLES));
}

scenario.step('a canary is found by its tag and gets the weight that it was given', async () => {
  const payment = new Autoscaler(balancer.port, 'payment');
  const put = (n, version, passing, status = 'passing') => payment.register(`payment-${n}`, {
    address: `10.245.0.${n}`, port: 4000 + n, tags: [version],
    weights: { Passing: passing, Warning: 2 }, status });
  await Promise.all([1, 2, 3].map((n) => put(n, 'v1', 30)));
  await put(4, 'v2', 10);
  const stable = ['4001:30', '4002:30', '4003:30'];
  await weighted('payment.service.consul', [...stable, '4004:10']);
  await weighted('v1.payment.service.consul', stable);
  await weighted('_payment._v2.service.consul', ['4004:10']);
  await put(4, 'v2', 90); // it does well
  await weighted('v2.payment.service.consul', ['4004:90']);
  await put(4, 'v2', 90, 'warning'); // not so well
  await weighted('v2.payment.service.consul', ['4004:2']);
  await put(4, 'v2', 90, 'critical');
  await weighted('payment.service.consul', stable);
  await eachServer(async (server) => assert.equal(
    (await overUdp(server.dns, 'v2.payment.service.consul', 'SRV')).rcode, 'NXDOMAIN'));
  await put(4, 'v2', 10);
  await weighted('payment.service.consul', [...stable, '4004:10']);
});

/* ---- disaster recovery ---- */

const QUERIES = ['/v1/catalog/services', '/v1/catalog/nodes?filter=Node==`k8s-sync`',
  '/v1/catalog/service/order', '/v1/catalog/service/payment', `/v1/catalog/node/${NODE}`,
  '/v1/health/service/order', '/v1/health/service/payment?passing', `/v1/health/node/${NODE}`,
  '/v1/kv/?recurse', '/v1/kv/?keys', '/v1/kv/binary?raw', '/v1/session/list'];

// The answer to each query, byte for byte.
async function everything(server) {
  const seen = {};
  for (const target of QUERIES) {
    const r = await server.request('GET', target);
    assert.equal(r.status, 200, `${server.name} ${target}: ${r.body}`);
    seen[target] = r.bytes.toString('latin1');
  }
  return seen;
}

async function sameEverywhere(expected) {
  await eachServer(async (server) => assert.deepEqual(await everything(server), expected,
    server.name));
}

const call = (method, target, body) => request(balancer.port, method, target, { body });
const saved = { state: null, session: null };

scenario.step('a backup through a follower is an archive that describes itself', async () => {
  const binary = crypto.createHash('sha512').update('any bytes').digest();
  assert.equal((await call('PUT', '/v1/kv/binary', binary)).status, 200);
  for (let n = 0; n < 50; n += 1) {
    assert.equal((await call('PUT', `/v1/kv/config/${n % 5}/${n}?flags=${n}`, `v${n}`)).status,
      200);
  }
  const session = await call('PUT', '/v1/session/create', { Name: 'backup-job', Node: NODE,
    NodeChecks: [], TTL: '3600s', Behavior: 'delete' });
  assert.equal(session.status, 200, session.body);
  saved.session = JSON.parse(session.body).ID;
  assert.equal((await call('PUT', `/v1/kv/lock?acquire=${saved.session}`, 'mine')).body, 'true');
  const own = await cluster.servers[0].request('PUT', '/v1/agent/service/register',
    { body: { Name: 'audit', Port: 3007, Check: { TTL: '10m', Status: 'passing' } } });
  assert.equal(own.status, 200, own.body);
  const [follower] = await cluster.followers();
  const save = await follower.cli('snapshot', 'save', archive);
  assert.equal(save.status, 0, save.err);
  const inspect = await follower.cli('snapshot', 'inspect', archive);
  assert.equal(inspect.status, 0, inspect.err);
  assert.match(inspect.out, /Index +\d+/);
  saved.state = await everything(follower);
  await sameEverywhere(saved.state);
});

scenario.vital('total loss: three empty servers become a new registry', async () => {
  await cluster.crashAll();
  cluster.servers.forEach((server) => server.loseData());
  await cluster.start();
  await cluster.healthy();
  await eachServer(async (server) => {
    assert.equal((await server.request('GET', '/v1/kv/binary')).status, 404);
    await until('the servers are in the catalog, and nobody else', async () => Object.keys(
      await server.json('/v1/catalog/services')).join() === 'consul', SETTLES);
    assert.equal((await overUdp(server.dns, NAME, 'A')).rcode, 'NXDOMAIN');
  });
});

scenario.vital('restored through a follower, every server answers byte for byte as before',
  async () => {
    const [follower] = await cluster.followers();
    const restore = await follower.cli('snapshot', 'restore', '-trust-health', archive);
    assert.equal(restore.status, 0, restore.err);
    await sameEverywhere(saved.state);
    await rightSetEverywhere();
    const lock = (await (await cluster.leader()).json('/v1/kv/lock'))[0];
    assert.deepEqual([lock.Session, lock.LockIndex], [saved.session, 1]);
  });

// The archive holds the entries of the servers that were lost; the new ones have other node ids.
scenario.step('the new servers take the places of the old ones in the catalog', async () => {
  await eachServer(async (server) => {
    const { Config } = await server.json('/v1/agent/self');
    await eachServer((asked) => until(`${asked.name} shows ${server.name} as it is now`, async () => {
      const nodes = await asked.json('/v1/catalog/nodes');
      const own = nodes.filter((n) => n.Node === Config.NodeName);
      const health = await asked.json(`/v1/health/node/${Config.NodeName}`);
      return nodes.length === 4 && own.length === 1 && own[0].ID === Config.NodeID
        && health.find((c) => c.CheckID === 'serfHealth').Status === 'passing';
    }, 20));
  });
  // With what is registered there: the server that has the name now looks after it.
  const services = await cluster.servers[0].json('/v1/agent/services');
  assert.deepEqual(Object.keys(services), ['audit']);
  const pass = await cluster.servers[0].request('PUT', '/v1/agent/check/pass/service:audit');
  assert.equal(pass.status, 200, pass.body);
  await eachServer(async (server) => assert.deepEqual(
    addressesOf(await overTcp(server.dns, 'audit.service.consul', 'A')), ['127.0.0.1']));
});

scenario.step('a damaged or cut archive is refused, and nothing changes', async () => {
  const good = fs.readFileSync(archive);
  const flipped = Buffer.from(good);
  flipped[good.length >> 1] ^= 0x10;
  const bad = { flipped, cut: good.subarray(0, good.length - 100), empty: Buffer.alloc(0),
    foreign: Buffer.from('this is no archive') };
  const before = await (await cluster.leader()).index('/v1/kv/?recurse');
  for (const [what, bytes] of Object.entries(bad)) {
    const file = path.join(DIR, `${what}.snap`);
    fs.writeFileSync(file, bytes);
    await eachServer(async (server) => {
      const inspect = await server.cli('snapshot', 'inspect', file);
      assert.notEqual(inspect.status, 0, `${what}: ${inspect.out}`);
      const restore = await server.cli('snapshot', 'restore', file);
      assert.notEqual(restore.status, 0, `${what}: ${restore.out}`);
      assert.ok(restore.err.length > 20, `${what}: no reason is given: ${restore.err}`);
    });
  }
  await sameEverywhere(saved.state);
  await eachServer(async (server) => assert.equal(await server.index('/v1/kv/?recurse'), before));
});

scenario.step('the restored registry goes on: scaling, locks, another leader', async () => {
  await scaleThroughCrash(20, () => cluster.leader());
  assert.equal((await call('PUT', `/v1/kv/lock?release=${saved.session}`, 'done')).body, 'true');
  assert.equal((await call('PUT', `/v1/session/destroy/${saved.session}`)).status, 200);
  await eachServer(async (server) => assert.deepEqual(await server.json('/v1/session/list'), []));
});

scenario.step('the servers end in order', async () => {
  assert.deepEqual(await cluster.stop(), [0, 0, 0]);
});

scenario.run();
