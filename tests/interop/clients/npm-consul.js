'use strict';
// Every method of the npm package `consul`, with promises and with callbacks, and its watches.
//
// A proxy notes what was called; the last step compares that with what the package has, so a method
// that a newer version adds fails here until it is played.

const assert = require('node:assert/strict');
const path = require('node:path');
const { callbackify } = require('node:util');
const Consul = require('consul');

const LIB = path.join(__dirname, '..', 'e2e', 'lib');
const { Scenario, until, sleep } = require(path.join(LIB, 'scenario'));
const { Server } = require(path.join(LIB, 'server'));

const story = new Scenario('npm-consul');
const server = new Server('npm-consul');
const called = new Set();
const PARTS = ['acl', 'acl.legacy', 'agent', 'agent.check', 'agent.service', 'catalog',
  'catalog.connect', 'catalog.node', 'catalog.service', 'event', 'health', 'kv', 'query', 'session',
  'status', 'transaction'];
const KEY = 'dir/a key/é?x=1&y#z%2F+';
let plain;
let consul;

// The same client; each call is noted as "part.method" on its way.
function noting(part, prefix) {
  return new Proxy(part, {
    get(target, name) {
      const value = target[name];
      const full = prefix ? `${prefix}.${String(name)}` : String(name);
      if (typeof value === 'function') {
        return (...args) => {
          called.add(full);
          return value.apply(target, args);
        };
      }
      return PARTS.includes(full) ? noting(value, full) : value;
    },
  });
}

// The package makes undefined of a body that says `false`.
async function denied(promise) {
  assert.equal(await promise, undefined);
}

// What the package has for its users: own methods of each part, but for those that begin with "_".
function methods() {
  return PARTS.flatMap((name) => {
    const part = name.split('.').reduce((from, step) => from[step], plain);
    return Object.getOwnPropertyNames(Object.getPrototypeOf(part))
      .filter((m) => m !== 'constructor' && !m.startsWith('_')).map((m) => `${name}.${m}`);
  });
}

async function refused(promise, status, text) {
  await assert.rejects(promise, (e) => {
    assert.equal(e.statusCode, status, e.message);
    assert.match(JSON.stringify(e.response.body), text); // the message leaves out what is long
    return true;
  });
}

// A watch whose changes and errors are kept.
function watching(method, options) {
  const watch = consul.watch({ method, options, backoffFactor: 20, backoffMax: 200 });
  watch.changes = [];
  watch.errors = [];
  watch.on('change', (data) => watch.changes.push(data));
  watch.on('error', (error) => watch.errors.push(error));
  return watch;
}

const changed = (watch, n) => until(`${n} changes`, () => watch.changes.length === n);

story.vital('a server starts', async () => {
  await server.start();
  plain = new Consul({ host: '127.0.0.1', port: server.http });
  consul = noting(plain, '');
  story.atEnd(() => plain.destroy());
  story.atEnd(() => server.stop());
});

story.step('status', async () => {
  assert.equal(await consul.status.leader(), server.rpc);
  assert.deepEqual(await consul.status.peers(), [server.rpc]);
});

story.step('kv: any name, text, bytes, keys, flags, recursion', async () => {
  assert.equal(await consul.kv.get('nothing'), undefined);
  assert.equal(await consul.kv.set(KEY, 'wörld'), true);
  const item = await consul.kv.get(KEY);
  assert.deepEqual([item.Key, item.Value, item.Flags, item.LockIndex], [KEY, 'wörld', 0, 0]);
  const bytes = Buffer.from([0, 255, 34, 10, 128]);
  assert.equal(await consul.kv.set({ key: 'bytes', value: bytes, flags: '18446744073709551615' }),
    true);
  assert.deepEqual((await consul.kv.get({ key: 'bytes', buffer: true })).Value, bytes);
  assert.deepEqual(await consul.kv.get({ key: 'bytes', raw: true }), bytes);
  assert.equal(await consul.kv.set('dir/b', '', {}), true);
  assert.deepEqual(await consul.kv.keys('dir/'), [KEY, 'dir/b']);
  assert.deepEqual(await consul.kv.keys({ key: 'dir/', separator: '/' }), ['dir/a key/', 'dir/b']);
  assert.deepEqual((await consul.kv.get({ key: 'dir/', recurse: true })).map((i) => i.Key),
    [KEY, 'dir/b']);
  assert.equal(await consul.kv.get({ key: 'none/', recurse: true, stale: true }), undefined);
  await refused(consul.kv.set('big', 'x'.repeat(512 * 1024 + 1)), 413, /too large/);
  await refused(consul.kv.get({ key: 'x', dc: 'elsewhere' }), 500, /No path to datacenter/);
});

story.step('kv: check-and-set, deletion', async () => {
  const before = (await consul.kv.get('dir/b')).ModifyIndex;
  await denied(consul.kv.set({ key: 'dir/b', value: 'x', cas: '0' }));
  assert.equal(await consul.kv.set({ key: 'dir/b', value: '1', cas: before }), true);
  await denied(consul.kv.set({ key: 'dir/b', value: '2', cas: before }));
  assert.equal((await consul.kv.get({ key: 'dir/b', consistent: true })).Value, '1');
  await denied(consul.kv.del({ key: 'dir/b', cas: before }));
  assert.equal(await consul.kv.delete('dir/b'), true);
  assert.equal(await consul.kv.del({ key: 'dir/', recurse: true }), true);
  assert.equal(await consul.kv.get(KEY), undefined);
});

story.step('sessions and locks', async () => {
  const a = (await consul.session.create({ name: 'a', ttl: '10s', lockdelay: '0s',
    behavior: 'delete' })).ID;
  const b = (await consul.session.create()).ID;
  assert.deepEqual((await consul.session.list()).map((s) => s.ID).sort(), [a, b].sort());
  assert.equal((await consul.session.node('npm-consul')).length, 2);
  assert.equal((await consul.session.info(a)).Behavior, 'delete');
  assert.equal((await consul.session.get(b)).LockDelay, 15e9);
  assert.equal((await consul.session.renew(a))[0].TTL, '10s');
  assert.equal(await consul.kv.set({ key: 'lock', value: 'a', acquire: a }), true);
  await denied(consul.kv.set({ key: 'lock', value: 'b', acquire: b }));
  assert.equal((await consul.kv.get('lock')).Session, a);
  assert.equal(await consul.kv.set({ key: 'lock', value: '', release: a }), true);
  assert.equal(await consul.kv.set({ key: 'lock', value: 'b', acquire: b }), true);
  await consul.session.destroy(b);
  assert.equal((await consul.kv.get('lock')).Session, undefined);
  await denied(consul.kv.set({ key: 'lock', value: 'a', acquire: a })); // lock delay
  assert.equal(await consul.kv.set({ key: 'mine', value: 'a', acquire: a }), true);
  await consul.session.destroy({ id: a });
  assert.equal(await consul.kv.get('mine'), undefined);
  await refused(consul.session.renew(a), 404, /not found/);
  await refused(consul.kv.set({ key: 'other', value: '', acquire: a }), 500, /invalid session/);
  await refused(consul.session.create({ ttl: '1s' }), 500, /Invalid Session TTL/);
});

story.step('transactions', async () => {
  const value = Buffer.from('v').toString('base64');
  const done = await consul.transaction.create([{ KV: { Verb: 'set', Key: 't/1', Value: value } },
    { KV: { Verb: 'get', Key: 't/1' } }, { KV: { Verb: 'get-or-empty', Key: 't/2' } }]);
  assert.deepEqual(done.Results.map((r) => [r.KV.Key, r.KV.Value]),
    [['t/1', null], ['t/1', value], ['t/2', null]]);
  assert.equal(done.Errors, null);
  await refused(consul.transaction.create([{ KV: { Verb: 'set', Key: 't/3', Value: value } },
    { KV: { Verb: 'check-not-exists', Key: 't/1' } }], { consistent: true }), 409, /t\/1.*exists/);
  assert.equal(await consul.kv.get('t/3'), undefined);
});

story.step('the agent', async () => {
  const self = await consul.agent.self();
  assert.equal(self.Config.NodeName, 'npm-consul');
  assert.match(self.Config.Version, /^\d+\.\d+\.\d+$/);
  assert.deepEqual((await consul.agent.members()).map((m) => m.Name), ['npm-consul']);
  await consul.agent.reload();
  await consul.agent.maintenance({ enable: true, reason: 'a test' });
  assert.equal((await consul.agent.checks())._node_maintenance.Notes, 'a test');
  await consul.agent.maintenance(false);
  assert.deepEqual(await consul.agent.check.list(), {});
  await consul.agent.join(server.rpc); // itself, which is there already
  await assert.rejects(consul.agent.join('127.0.0.1:1'), (e) => e.statusCode === 500);
  await refused(consul.agent.forceLeave('nobody'), 500, /nobody/);
});

story.step('services and checks of the agent', async () => {
  await consul.agent.service.register({ name: 'web', id: 'web/1', address: '10.0.0.1', port: 80,
    tags: ['a', 'b:c'], meta: { version: '1' }, check: { ttl: '1m', status: 'passing' },
    taggedaddresses: { wan: { address: '198.18.0.1', port: 8080 } } });
  await consul.agent.service.register({ name: 'web', id: 'web-2', port: 81,
    checks: [{ http: 'http://127.0.0.1:1/', interval: '1h', timeout: '1s', status: 'warning' },
      { name: 'alias', aliasservice: 'web/1' }] });
  await consul.agent.service.register('bare');
  const services = await consul.agent.services();
  assert.deepEqual(Object.keys(services).sort(), ['bare', 'web-2', 'web/1']);
  const web = (await consul.agent.service.list())['web/1'];
  assert.deepEqual([web.Service, web.Tags, web.Port, web.Meta, web.TaggedAddresses.wan],
    ['web', ['a', 'b:c'], 80, { version: '1' }, { Address: '198.18.0.1', Port: 8080 }]);
  for (const [method, status] of [['warn', 'warning'], ['fail', 'critical'], ['pass', 'passing']]) {
    await consul.agent.check[method]({ id: 'service:web/1', note: `now ${method}` });
    const check = (await consul.agent.checks())['service:web/1'];
    assert.deepEqual([check.Status, check.Output], [status, `now ${method}`]);
    await consul.agent.check[method]('service:web/1');
  }
  await refused(consul.agent.check.pass('nothing'), 404, /nothing/);
  await consul.agent.check.register({ name: 'disk', id: 'disk', ttl: '1m', serviceid: 'bare',
    notes: 'space' });
  assert.equal((await consul.agent.checks()).disk.ServiceName, 'bare');
  await consul.agent.check.deregister('disk');
  assert.equal((await consul.agent.checks()).disk, undefined);
  await consul.agent.service.maintenance({ id: 'web/1', enable: true, reason: 'repair' });
  assert.equal((await consul.agent.checks())['_service_maintenance:web/1'].Status, 'critical');
  await consul.agent.service.maintenance({ id: 'web/1', enable: false });
  await consul.agent.service.deregister('bare');
  await refused(consul.agent.service.deregister('bare'), 404, /bare/);
});

story.step('the catalog', async () => {
  await consul.catalog.register({ node: 'outside', address: '192.0.2.1', nodemeta: { rack: '7' },
    service: { service: 'db', id: 'db1', port: 5432, tags: ['primary'] },
    check: { node: 'outside', checkid: 'db', name: 'db', status: 'passing', serviceid: 'db1',
      definition: { tcp: '192.0.2.1:5432', intervalduration: '10s' } } });
  await consul.catalog.register('plain');
  assert.deepEqual(await consul.catalog.datacenters(), ['dc1']);
  assert.deepEqual((await consul.catalog.nodes()).map((n) => n.Node),
    ['npm-consul', 'outside', 'plain']);
  assert.deepEqual((await consul.catalog.node.list({ 'node-meta': 'rack:7' })).map((n) => n.Node),
    ['outside']);
  assert.deepEqual(Object.keys(await consul.catalog.services()).sort(), ['consul', 'db', 'web']);
  assert.deepEqual((await consul.catalog.service.list('dc1')).db, ['primary']);
  const [db] = await consul.catalog.service.nodes({ service: 'db', tag: 'primary' });
  assert.deepEqual([db.Node, db.Address, db.ServicePort], ['outside', '192.0.2.1', 5432]);
  assert.deepEqual(await consul.catalog.service.nodes('none'), []);
  assert.deepEqual(Object.keys((await consul.catalog.node.services('outside')).Services), ['db1']);
  assert.equal(await consul.catalog.node.services('none'), undefined); // from `null`
  assert.deepEqual(await consul.catalog.connect.nodes('db'), []);
});

story.step('health', async () => {
  const names = (found) => found.map((e) => e.Service.ID);
  assert.deepEqual(names(await consul.health.service('web')).sort(), ['web-2', 'web/1']);
  assert.deepEqual(names(await consul.health.service({ service: 'web', passing: true })),
    ['web/1']);
  assert.deepEqual(names(await consul.health.service({ service: 'web', tag: 'b:c',
    filter: 'Service.Meta.version == "1"', near: '_agent' })), ['web/1']);
  assert.deepEqual((await consul.health.node('outside')).map((c) => c.CheckID), ['db']);
  assert.equal((await consul.health.checks('web')).length, 3);
  assert.deepEqual((await consul.health.state('warning')).map((c) => c.ServiceID), ['web-2']);
  assert.ok((await consul.health.state('any')).length >= 5);
  await consul.catalog.deregister({ node: 'outside', checkid: 'db' });
  await consul.catalog.deregister({ node: 'outside', serviceid: 'db1' });
  await consul.catalog.deregister('outside');
  assert.deepEqual(await consul.health.node('outside'), []);
  await consul.catalog.deregister('plain');
});

story.step('events', async () => {
  const fired = await consul.event.fire({ name: 'deploy', payload: 'v1', service: 'web' });
  assert.equal(fired.Payload, 'v1');
  const bytes = Buffer.from([0, 200]);
  assert.deepEqual((await consul.event.fire('other', bytes)).Payload, bytes);
  await until('both are listed', async () => (await consul.event.list()).length === 2);
  assert.deepEqual((await consul.event.list('deploy')).map((e) => [e.ID, e.Payload]),
    [[fired.ID, 'v1']]);
});

story.step('prepared queries', async () => {
  const { ID } = await consul.query.create({ name: 'q', service: { service: 'web',
    onlypassing: true, tags: ['a'] }, dns: { ttl: '5s' } });
  assert.deepEqual((await consul.query.list()).map((q) => q.Name), ['q']);
  assert.equal((await consul.query.get(ID)).Service.OnlyPassing, true);
  assert.deepEqual((await consul.query.execute('q')).Nodes.map((n) => n.Service.ID), ['web/1']);
  assert.equal(await consul.query.explain('q'), undefined); // the client takes [0] of it
  await consul.query.update({ query: ID, name: 'q', service: { service: 'none' } });
  assert.deepEqual((await consul.query.execute({ query: ID })).Nodes, []);
  await consul.query.destroy(ID);
  await refused(consul.query.create('web'), 500, /Must be bound to a session/);
});

story.step('ACLs are off and say so; those of before 1.4 are gone', async () => {
  await refused(consul.acl.bootstrap(), 401, /ACL support disabled/);
  await refused(consul.acl.replication(), 401, /ACL support disabled/);
  for (const [method, argument] of [['create', {}], ['update', 'x'], ['destroy', 'x'],
    ['info', 'x'], ['get', 'x'], ['clone', 'x'], ['list', {}]]) {
    const options = method === 'update' ? { id: argument } : argument;
    await refused(consul.acl.legacy[method](options), 404, /Invalid URL path|not found/i);
  }
});

story.step('callbacks get what promises get', async () => {
  const back = (method) => (...args) => new Promise((resolve) => {
    callbackify(method)(...args, (error, value) => resolve({ error, value }));
  });
  const set = await back((...a) => consul.kv.set(...a))('callback', '1');
  assert.deepEqual([set.error, set.value], [null, true]);
  const wrong = await back((o) => consul.session.create(o))({ ttl: 'x' });
  assert.equal(wrong.value, undefined);
  assert.ok(wrong.error.statusCode >= 400);
});

story.step('a watch fires once for each change and not when its wait ends', async () => {
  const watch = watching(plain.kv.get, { key: 'watched', wait: '300ms' });
  await changed(watch, 1);
  assert.equal(watch.changes[0], undefined); // no such key: 404, with an index
  const begun = watch.updateTime();
  await until('some waits have ended', () => watch.updateTime() > begun + 1000);
  assert.equal(watch.changes.length, 1);
  for (let n = 2; n <= 5; n += 1) {
    await consul.kv.set('watched', String(n));
    await consul.kv.set('bystander', String(n)); // wakes nobody
    await changed(watch, n);
    assert.equal(watch.changes[n - 1].Value, String(n));
  }
  await sleep(200);
  assert.equal(watch.changes.length, 5);
  assert.deepEqual(watch.errors, []);
  watch.end();
  assert.equal(watch.isRunning(), false);
});

story.step('a watch of a service follows its health', async () => {
  const watch = watching(plain.health.service, { service: 'web', passing: true });
  await changed(watch, 1);
  await consul.agent.check.fail('service:web/1');
  await until('it is gone', () => watch.changes.at(-1).length === 0);
  await consul.agent.check.pass('service:web/1');
  await until('it is back', () => watch.changes.at(-1).length === 1);
  assert.deepEqual(watch.errors, []);
  watch.end();
});

story.step('a watch ends at a bad request', async () => {
  const watch = watching(plain.kv.get, { key: 'x', wait: 'soon' });
  await until('it has ended', () => !watch.isRunning());
  assert.equal(watch.errors.length, 1);
  assert.equal(watch.errors[0].statusCode, 400);
});

story.step('a watch goes on after the server was killed and started again', async () => {
  const watch = watching(plain.kv.get, { key: 'watched' });
  await changed(watch, 1);
  await server.crash();
  await until('it notices', () => watch.errors.length > 0);
  await server.start();
  await consul.kv.set('watched', 'after');
  await until('it sees the change', () => watch.changes.at(-1).Value === 'after');
  watch.end();
});

story.step('a session without renewal ends, its key with it', async () => {
  const id = (await consul.session.create({ ttl: '10s', lockdelay: '0s', behavior: 'delete' })).ID;
  assert.equal(await consul.kv.set({ key: 'short', value: '', acquire: id }), true);
  const watch = watching(plain.kv.get, { key: 'short' });
  await changed(watch, 1);
  await until('the key is gone', () => watch.changes.at(-1) === undefined, 40);
  assert.equal(await consul.session.get(id), undefined);
  watch.end();
});

story.step('every method was played', async () => {
  assert.deepEqual(methods().filter((m) => !called.has(m)), []);
});

story.run();
