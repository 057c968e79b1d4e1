'use strict';
// blue-green-dns: an API in two colours behind nginx, Prometheus, and services without agents, before three
// servers; see ../README.md.

const assert = require('node:assert/strict');
const http = require('node:http');
const net = require('node:net');
const { Scenario, until, sleep } = require('../lib/scenario');
const { Cluster } = require('../lib/cluster');
const { Balancer } = require('../lib/balancer');
const users = require('../http-gateway/traffic');
const { podNetwork, portShift, request } = require('../lib/net');
const { addresses } = require('../lib/dig');
const { Nginx, Prometheus } = require('./gateway');
const Consul = require('consul');

const CHECKED = 1 + 1 + 1 + 8; // interval, timeout, 1 s, and what a busy machine may add
const LIVE = 'blue-green-dns/live'; // the key that says which colour is
const INFRA = { redis: 6379, postgres: 5432, rabbitmq: 5672, elasticsearch: 9200 };

const scenario = new Scenario('blue-green-dns');
const cluster = new Cluster('blue-green-dns');
const balancer = new Balancer([]);
const network = podNetwork();
const nginx = new Nginx();
const prometheus = new Prometheus();
const instances = new Map(); // id -> {server, healthy}
const infra = new Map(); // name -> server
let port = 3000;
let client;
let deployer;

function listen(server, address, at) {
  return new Promise((resolve, reject) => {
    server.once('error', reject);
    server.listen(at, address, resolve);
  });
}

// One container of the API: it registers when it serves, with whatever server answers.
async function open(colour, n) {
  const id = `api-${colour}${n}`;
  const address = `${network}.${(colour === 'blue' ? 10 : 20) + n}`;
  const instance = { address, healthy: true };
  instance.server = http.createServer((req, res) => {
    if (req.url === '/metrics') {
      res.end('requests_total 1\n');
    } else {
      res.statusCode = instance.healthy ? 200 : 503;
      res.end(JSON.stringify({ instance: id }));
    }
  });
  await listen(instance.server, address, port);
  instances.set(id, instance);
  await client.agent.service.register({ id, name: 'api', address, port, tags: [colour],
    check: { http: `http://${address}:${port}/health`, interval: '1s', timeout: '1s' } });
}

async function close(id) {
  await client.agent.service.deregister(id);
  await sleep(1500); // nginx may send users for a second more: it keeps what DNS said
  instances.get(id).server.close();
  instances.delete(id);
}

// Users, none of whom may be turned away; who answered them.
const withoutLoss = (story) => users.withoutLoss(new users.Traffic(nginx.port, 3),
  { method: 'GET', path: '/' }, story);

// From now on just these answer.
async function answeredBy(traffic, ...ids) {
  await until(`${ids} answer`, async () => {
    traffic.answered.clear();
    await sleep(400);
    return [...traffic.answered.keys()].sort().join() === ids.join();
  }, CHECKED);
}

scenario.atEnd(() => Promise.all(cluster.running().map((server) => server.stop())));
scenario.atEnd(() => balancer.stop());

scenario.vital('three servers become one registry, behind one address', async () => {
  await cluster.start();
  await cluster.healthy();
  balancer.targets = cluster.addresses();
  await balancer.start();
  client = new Consul({ host: '127.0.0.1', port: balancer.port });
  port += await portShift(`${network}.11`, [port]);
});

scenario.vital('nginx finds the instances of the live colour by their DNS name', async () => {
  for (const [colour, n] of [['blue', 1], ['blue', 2], ['green', 1], ['green', 2]]) {
    await open(colour, n);
  }
  for (const server of cluster.servers) {
    await until(`${server.name} answers with both`, async () => (await addresses(server,
      'blue.api.service.consul')).join() === `${network}.11,${network}.12`, CHECKED);
  }
  await client.kv.set(LIVE, 'blue');
  await nginx.start(cluster.servers.map((server) => server.dns), port, 'blue');
  scenario.atEnd(() => nginx.stop());
  await until('nginx serves', async () => {
    const traffic = new users.Traffic(nginx.port);
    await traffic.one({ method: 'GET', path: '/' });
    return traffic.answered.size === 1;
  }, 10);
  await withoutLoss((traffic) => answeredBy(traffic, 'api-blue1', 'api-blue2'));
});

scenario.step('it follows them as they come, fail, recover and go', () => withoutLoss(
  async (traffic) => {
    await open('blue', 3);
    await answeredBy(traffic, 'api-blue1', 'api-blue2', 'api-blue3');
    instances.get('api-blue2').healthy = false;
    await answeredBy(traffic, 'api-blue1', 'api-blue3');
    instances.get('api-blue2').healthy = true;
    await answeredBy(traffic, 'api-blue1', 'api-blue2', 'api-blue3');
    await close('api-blue3');
    await answeredBy(traffic, 'api-blue1', 'api-blue2');
  }));

scenario.step('one write to a key moves all users from blue to green', async () => {
  deployer = client.watch({ method: client.kv.get, options: { key: LIVE, wait: '20s' } });
  deployer.on('change', (entry) => nginx.switchTo(entry.Value));
  deployer.on('error', () => {}); // it asks again
  scenario.atEnd(() => deployer.end());
  await withoutLoss(async (traffic) => {
    await answeredBy(traffic, 'api-blue1', 'api-blue2');
    await client.kv.set(LIVE, 'green');
    await answeredBy(traffic, 'api-green1', 'api-green2');
  });
});

scenario.step('services without an agent are probed by the registry', async () => {
  for (const [i, name] of Object.keys(INFRA).entries()) {
    const address = `${network}.${30 + i}`;
    const at = INFRA[name] + await portShift(address, [INFRA[name]]);
    const target = `${address}:${at}`;
    infra.set(name, name === 'elasticsearch' ? http.createServer((req, res) => res.end('{}'))
      : net.createServer((socket) => socket.on('error', () => {}).end()));
    await listen(infra.get(name), address, at);
    // The npm client has no way to say how often.
    const r = await request(balancer.port, 'PUT', '/v1/catalog/register', { body: {
      Node: `compose-${name}`, Address: address,
      NodeMeta: { 'external-node': 'true', 'external-probe': 'true' },
      Service: { Service: name, Port: at },
      Check: { CheckID: `${name}-alive`, Name: 'alive', ServiceID: name, Status: 'critical',
        Definition: { Interval: '1s', Timeout: '1s',
          ...(name === 'elasticsearch' ? { HTTP: `http://${target}/` } : { TCP: target }) } },
    } });
    assert.equal(r.body, 'true');
  }
  const passing = async (server, name) => (await server.json(
    `/v1/health/service/${name}?passing`)).length === 1;
  for (const name of infra.keys()) {
    await until(`${name} passes`, () => passing(cluster.servers[0], name), CHECKED);
  }
  infra.get('redis').close();
  await until('redis is down', async () => !(await passing(cluster.servers[1], 'redis')), CHECKED);
  assert.ok(await passing(cluster.servers[1], 'postgres'));
});

scenario.step('Prometheus scrapes what the registry lists, and sees what is down', async () => {
  await prometheus.start(client, 'api');
  scenario.atEnd(() => prometheus.stop());
  const sees = (what, wanted) => until(`Prometheus sees ${what}`, async () => {
    const targets = await prometheus.targets();
    return Object.keys(targets).sort().map((id) => `${id} ${targets[id]}`).join() === wanted;
  }, 20);
  await sees('four', 'api-blue1 up,api-blue2 up,api-green1 up,api-green2 up');
  instances.get('api-blue1').server.close();
  instances.get('api-blue1').server.closeAllConnections();
  await sees('one down', 'api-blue1 down,api-blue2 up,api-green1 up,api-green2 up');
  await client.agent.service.deregister('api-blue1');
  await sees('three', 'api-blue2 up,api-green1 up,api-green2 up');
});

scenario.step('a server is killed; users notice nothing, and all is probed on', () => withoutLoss(
  async (traffic) => {
    const victim = await cluster.leader();
    await cluster.crash(victim);
    infra.get('postgres').close();
    const [other] = cluster.running();
    await until('postgres is down', async () => (await other.json(
      '/v1/health/service/postgres?passing')).length === 0, CHECKED + 3);
    instances.get('api-green2').healthy = false;
    await answeredBy(traffic, 'api-green1');
    instances.get('api-green2').healthy = true;
    await answeredBy(traffic, 'api-green1', 'api-green2');
    await client.kv.set(LIVE, 'blue');
    await answeredBy(traffic, 'api-blue2');
    await victim.start();
    await cluster.healthy();
  }));

scenario.step('the servers end in order', async () => {
  deployer.end();
  assert.deepEqual(await cluster.stop(), [0, 0, 0]);
});

scenario.run();
