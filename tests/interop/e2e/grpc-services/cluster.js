'use strict';
// grpc-services before three servers, one of which is killed now and then; see ../README.md.

const assert = require('node:assert/strict');
const path = require('node:path');
const { Scenario, until, sleep } = require('../lib/scenario');
const { Cluster } = require('../lib/cluster');
const { Balancer } = require('../lib/balancer');
const { Worker } = require('../lib/worker');
const { podNetwork, portShift } = require('../lib/net');
const { endpoints } = require('../lib/dig');
const { whoAmI } = require('./infra');

const LEAVES = 1 + 1 + 1 + 8; // interval, timeout, 1 s, and what a busy machine may add
const NAMES = ['redis-grpc', 'postgres-grpc', 'nats-grpc', 'qdrant-grpc'];

const scenario = new Scenario('grpc-services-cluster');
const cluster = new Cluster('grpc-services-cluster');
const balancer = new Balancer([]);
const network = podNetwork();
let port = 50061; // of all of them: each pod has an address of its own
let pods;

const address = (name, n) => `${network}.${10 * (NAMES.indexOf(name) + 1) + n}`;
const idOf = (name, n) => `${name}-pod-${n}`;
const open = (name, n, more) => pods.ask('open', { name, hostname: `pod-${n}`, port,
  address: address(name, n), ...more });

// Each server, in health and in DNS, has just these pods of `name`.
async function seen(name, numbers, seconds = LEAVES) {
  const ids = numbers.map((n) => idOf(name, n)).join();
  const targets = numbers.map((n) => `${address(name, n)}:${port}`).sort().join();
  for (const server of cluster.running()) {
    await until(`${server.name} has ${ids}`, async () => {
      const route = `/v1/health/service/${name}`;
      const http = (await server.json(`${route}?passing`)).map((e) => e.Service.ID).sort().join();
      const dns = (await endpoints(server, `${name}.service.consul`)).join();
      if (http === ids && dns === targets) {
        return true;
      }
      const checks = (await server.json(route)).flatMap((e) => e.Checks)
        .filter((c) => c.Status !== 'passing')
        .map((c) => `${c.CheckID} on ${c.Node} at index ${c.ModifyIndex}: ${c.Output}`);
      throw new Error(`HTTP returned [${http}], DNS returned [${dns}], failing checks: [${checks}]`);
    }, seconds);
  }
}

// Clients of every service, each of which finds a pod by DNS for each call; none may fail.
async function withoutLoss(story) {
  const failures = [];
  let calls = 0;
  let ending = false;
  const lanes = NAMES.map(async (name) => {
    while (!ending) {
      const server = cluster.servers.find((s) => s.serving);
      try {
        const found = await endpoints(server, `${name}.service.consul`);
        if (!server.serving) {
          continue; // it was asked while it died
        }
        assert.ok(found.length > 0, `${name} has no pod`);
        const target = found[calls % found.length];
        assert.equal((await whoAmI(target)).address, target.split(':')[0]);
        calls += 1;
      } catch (e) {
        if (server.serving) {
          failures.push(e.message);
        }
      }
      await sleep(20);
    }
  });
  try {
    await story();
    await until('more than 20 calls', () => calls > 20 || failures.length > 0, LEAVES);
  } finally {
    ending = true;
    await Promise.all(lanes);
  }
  assert.deepEqual(failures.slice(0, 3), [], `${failures.length} calls failed`);
}

scenario.atEnd(() => Promise.all(cluster.running().map((server) => server.stop())));
scenario.atEnd(() => balancer.stop());

scenario.vital('three servers become one registry, behind one address', async () => {
  await cluster.start();
  await cluster.healthy();
  balancer.targets = cluster.addresses();
  await balancer.start();
  port += await portShift(address(NAMES[0], 1), [port]);
  pods = new Worker(path.join(__dirname, 'pods.js'), { ISA_CLOUD_CONSUL_ENABLED: 'true',
    ISA_CLOUD_CONSUL_HOST: '127.0.0.1', ISA_CLOUD_CONSUL_PORT: String(balancer.port) });
});

scenario.vital('gRPC pods register with whatever server answers, and all servers have them',
  async () => {
    for (const name of NAMES) {
      for (const n of [1, 2, 3]) {
        await open(name, n);
      }
    }
    for (const name of NAMES) {
      await seen(name, [1, 2, 3]);
    }
  });

for (const [what, choose] of [['leader', () => cluster.leader()],
  ['follower', async () => (await cluster.followers())[0]]]) {
  scenario.step(`the ${what} is killed: no call fails, and its checks go on elsewhere`,
    () => withoutLoss(async () => {
      const victim = await choose();
      const hosted = Object.keys(await victim.json('/v1/agent/services'))
        .filter((id) => id.endsWith('-1')); // of each service the others keep two
      await cluster.crash(victim);
      for (const id of hosted) {
        await pods.ask('setStatus', { id, status: 'NOT_SERVING' });
      }
      for (const name of NAMES) {
        await seen(name, hosted.includes(idOf(name, 1)) ? [2, 3] : [1, 2, 3], LEAVES + 3);
      }
      for (const id of hosted) {
        await pods.ask('setStatus', { id, status: 'SERVING' });
      }
      await victim.start();
      await cluster.healthy();
      for (const name of NAMES) {
        await seen(name, [1, 2, 3]);
      }
    }));
}

scenario.step('a pod comes again at a new address: one instance, nothing stale', async () => {
  const name = 'nats-grpc';
  const old = address(name, 1);
  const fresh = `${network}.99`;
  await pods.ask('move', { id: idOf(name, 1), address: fresh });
  for (const server of cluster.servers) {
    await until(`${server.name} has it there`, async () => (await endpoints(server,
      `${name}.service.consul`)).includes(`${fresh}:${port}`), LEAVES);
    const all = await server.json(`/v1/catalog/service/${name}`);
    assert.deepEqual(all.map((e) => e.ServiceID).sort(), [1, 2, 3].map((n) => idOf(name, n)));
    assert.ok(!JSON.stringify(all).includes(`"${old}"`), 'the old address is still there');
  }
});

scenario.step('pods that end in order are gone from every server', async () => {
  pods.signal('SIGTERM');
  assert.equal(await pods.ended, 0);
  for (const server of cluster.servers) {
    await until(`${server.name} has none`, async () => Object.keys(await server.json(
      '/v1/catalog/services')).join() === 'consul', 10);
  }
});

scenario.step('the servers end in order', async () => {
  assert.deepEqual(await cluster.stop(), [0, 0, 0]);
});

scenario.run();
