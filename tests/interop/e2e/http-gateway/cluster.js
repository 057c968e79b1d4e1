'use strict';
// http-gateway before three servers, one of which is killed now and then; see ../README.md.

const assert = require('node:assert/strict');
const path = require('node:path');
const { Scenario, until, scaled, rounds, sleep } = require('../lib/scenario');
const { Cluster } = require('../lib/cluster');
const { Balancer } = require('../lib/balancer');
const { Follower } = require('../lib/follower');
const { Ledger } = require('../lib/ledger');
const { Worker } = require('../lib/worker');
const { podNetwork, portShift } = require('../lib/net');
const { addresses } = require('../lib/dig');
const Consul = require('consul');
const { SERVICES } = require('./services');
const { Gateway } = require('./gateway');
const { Traffic } = require('./traffic');

const PACE = { interval: '2s', timeout: '1s' };
const WRITES = scaled(100, 1000); // before and after a server is killed
const MARGIN = 8; // what a busy machine may add
const CHECKED = 2 + 1 + 1 + MARGIN;
const REPLACED = 2 + 5 + MARGIN; // a server is missed after 2 s, its entries are looked at every 5 s

const scenario = new Scenario('http-gateway-cluster');
const cluster = new Cluster('http-gateway-cluster');
const balancer = new Balancer([]);
const network = podNetwork();
const all = SERVICES.map((s) => ({ ...s, ...PACE }));
const auth = all[0]; // in the catalog, without an agent
const common = all.slice(1);
const hosts = []; // hosts[n] has registered with server n, which probes it
const desks = []; // the machines of auth_service, which ask whatever server they are given
const LOGIN = { method: 'POST', path: '/api/v1/auth/login' };
const ORDERS = { method: 'GET', path: '/api/v1/order' };
let gateway;

async function openHost(n, port, services, instance, enrolled) {
  const worker = new Worker(path.join(__dirname, 'host.js'),
    { CONSUL_HOST: '127.0.0.1', CONSUL_PORT: String(port) });
  await worker.ask('open', { address: `${network}.${n}`, instance, version: '1.0.0',
    environment: 'staging', services, enrolled });
  return worker;
}

async function eachServer(work) {
  for (const server of cluster.running()) {
    await work(server);
  }
}

// Users, who ask for both kinds of services; none may be turned away.
async function withoutLoss(story) {
  const users = [LOGIN, ORDERS].map((target) => {
    const traffic = new Traffic(gateway.port, 3);
    traffic.start(target);
    return traffic;
  });
  try {
    await story(users);
  } finally {
    await Promise.all(users.map((traffic) => traffic.stop()));
  }
  for (const { failures, sent } of users) {
    assert.deepEqual(failures.slice(0, 3), [], `${failures.length} of ${sent} requests failed`);
    assert.ok(sent > 20, `only ${sent} requests were sent`);
  }
}

const idsOf = (service, numbers) => numbers.map((n) => `${service.name}-${
  service === auth ? 'desk' : 'host'}${n}`).join();

// The gateway has the instances of these hosts, and all of auth_service.
async function gatewayHas(numbers, seconds) {
  await until(`the gateway has the instances of hosts ${numbers}`, () => common.every(
    (s) => gateway.ids(s.name).join() === idsOf(s, numbers)), seconds);
  assert.equal(gateway.ids(auth.name).join(), idsOf(auth, [1, 2, 3]));
}

// Each instance once, passing, on every server, in the catalog, in health and in DNS.
async function rightEverywhere() {
  const three = [1, 2, 3];
  await eachServer(async (server) => {
    await until(`${server.name} has 93 passing instances`, async () => (await server.json(
      '/v1/health/state/passing')).filter((c) => c.ServiceName.endsWith('_service')).length === 93,
    CHECKED);
    for (const service of [auth, common[0], common[29]]) {
      const nodes = await server.json(`/v1/catalog/service/${service.name}`);
      assert.equal(nodes.map((n) => n.ServiceID).sort().join(), idsOf(service, three), server.name);
      const first = service === auth ? 11 : 1;
      assert.deepEqual(await addresses(server, `${service.name}.service.consul`, '+tcp'),
        three.map((n) => `${network}.${first + n - 1}`).sort());
    }
    const instances = await server.json('/v1/health/state/any');
    const ids = instances.map((c) => c.ServiceID).filter((id) => id.includes('_service-'));
    assert.equal(new Set(ids).size, ids.length, 'an instance is there twice');
    assert.equal(ids.length, 93);
  });
}

scenario.atEnd(() => Promise.all(cluster.running().map((server) => server.stop())));
scenario.atEnd(() => balancer.stop());

scenario.vital('three servers become one registry, behind one address', async () => {
  await cluster.start();
  await cluster.healthy();
  balancer.targets = cluster.addresses();
  await balancer.start();
  const shift = await portShift(`${network}.1`, all.map((s) => s.port));
  all.forEach((service) => {
    service.port += shift;
  });
});

scenario.vital('31 services with 3 replicas register, at any server, and are seen at all',
  async () => {
    await Promise.all([1, 2, 3].map(async (n) => {
      hosts[n] = await openHost(n, cluster.servers[n - 1].http, common, `host${n}`, false);
      desks[n] = await openHost(10 + n, balancer.port, [auth], `desk${n}`, true);
    }));
    await rightEverywhere();
  });

scenario.vital('the gateway learns all of them through the one address', async () => {
  gateway = new Gateway(new Consul({ host: '127.0.0.1', port: balancer.port }));
  scenario.atEnd(() => gateway.stop());
  await gateway.start();
  await until('31 upstreams', () => gateway.upstreams.size === 31, 10);
  await gatewayHas([1, 2, 3], 10);
});

// Kill one server amid users, writers and watchers, and start it again.
async function surviveLossOf(choose, name) {
  const ledger = new Ledger({ http: balancer.port }, name, { lasting: true });
  const followers = cluster.servers.map((server) => new Follower(server, ['/v1/catalog/services',
    '/v1/health/service/auth_service?passing', '/v1/health/service/order_service',
    '/v1/health/state/any', `/v1/kv/${name}/?recurse`, '/v1/catalog/nodes']));
  followers.forEach((follower) => follower.start());
  try {
    await withoutLoss(async () => {
      ledger.start();
      await until('writes are acknowledged', () => ledger.acknowledged > WRITES, 20);
      const victim = await choose();
      await cluster.crash(victim);
      const before = ledger.acknowledged;
      await until('writing goes on', () => ledger.acknowledged > before + WRITES, 20);
      await until('its instances are listed at the others', async () => (await cluster.running()[0]
        .json('/v1/catalog/service/order_service')).every((e) => e.Node !== victim.name), REPLACED);
      await gatewayHas([1, 2, 3], 5); // they belong to the cluster
      await victim.start();
      await cluster.healthy();
      await gatewayHas([1, 2, 3], REPLACED);
      await ledger.stop();
      await rightEverywhere();
    });
    await eachServer(async (server) => assert.deepEqual(await ledger.complaints(server), [],
      server.name));
  } finally {
    await ledger.stop();
    await Promise.all(followers.map((follower) => follower.stop()));
  }
  for (const { server, answers, lower } of followers) {
    assert.deepEqual(lower.slice(0, 3), [], `${lower.length} indexes went back`);
    assert.ok(answers > 20, `only ${answers} answers from ${server.name}`);
  }
}

for (const again of rounds(scaled(1, 5))) {
  scenario.step(`a follower is killed and comes back; users notice nothing${again}`,
    () => surviveLossOf(async () => (await cluster.followers())[0], 'follower'));

  scenario.step(`the leader is killed and comes back; users notice nothing${again}`,
    () => surviveLossOf(() => cluster.leader(), 'leader'));

  scenario.step(`the leader is killed and back at once; users notice nothing${again}`, async () => {
    await withoutLoss(async () => {
      const victim = await cluster.leader();
      await victim.crash();
      await victim.start();
      await cluster.healthy();
      await sleep(500);
      await gatewayHas([1, 2, 3], REPLACED);
      await rightEverywhere();
    });
  });
}

scenario.step('after all that a failing instance leaves and comes back as before', async () => {
  for (const [worker, id, service, left] of [
    [hosts[2], 'order_service-host2', 'order_service', 'order_service-host1,order_service-host3'],
    [desks[2], 'auth_service-desk2', 'auth_service', 'auth_service-desk1,auth_service-desk3'],
  ]) {
    await withoutLoss(async () => {
      await worker.ask('setHealth', { id, mode: 'failing' });
      await until(`${id} leaves the gateway`, () => gateway.ids(service).join() === left, CHECKED);
      await worker.ask('setHealth', { id, mode: 'ok' });
      await until(`${id} is back`, () => gateway.ids(service).includes(id), CHECKED);
    });
  }
});

scenario.step('services that end leave every server and take their routes along', async () => {
  const ending = [...hosts, ...desks].filter(Boolean);
  ending.forEach((worker) => worker.signal('SIGTERM'));
  await eachServer((server) => until(`${server.name} has no service but itself`,
    async () => Object.keys(await server.json('/v1/catalog/services')).join() === 'consul', 15));
  await until('the gateway has no route', () => gateway.routes().length === 0, 5);
  assert.deepEqual(await Promise.all(ending.map((worker) => worker.ended)), [0, 0, 0, 0, 0, 0]);
});

scenario.step('the servers end in order, with watches still parked', async () => {
  assert.deepEqual(await cluster.stop(), [0, 0, 0]);
});

scenario.run();
