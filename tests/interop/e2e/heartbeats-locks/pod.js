'use strict';
// A machine of the platform: a replica of each service, which tells the registry by heartbeats that it
// lives, and a candidate for the nightly report. On SIGTERM all of them leave, then it ends.

const fs = require('node:fs');
const http = require('node:http');
const Consul = require('consul');
const { listen } = require('../lib/net');
const { serveParent } = require('../lib/worker');
const { sleep } = require('../lib/scenario');
const { Job } = require('./job');

const DRAIN_MS = 1000;
const registry = { host: process.env.CONSUL_HOST, port: process.env.CONSUL_PORT,
  agent: new http.Agent({ keepAlive: true }) };
const consul = new Consul(registry);
const beats = [];
const entries = [];
let ending = false;
let job;

// What a request makes a service ask of the registry goes under the request's ids.
function onBehalfOf(req) {
  const headers = Object.fromEntries(['x-correlation-id', 'traceparent']
    .filter((name) => name in req.headers).map((name) => [name, req.headers[name]]));
  return new Consul({ ...registry, headers });
}

async function handle(id, req, res) {
  try {
    if (req.method === 'PUT') {
      await onBehalfOf(req).kv.set(`heartbeats-locks${req.url}`, id);
    }
  } catch (e) {
    res.statusCode = 502;
  }
  res.end(JSON.stringify({ instance: id }));
}

// Who is not known any more registers again; all else the next beat will tell.
async function beat(entry, every) {
  while (!ending) {
    await consul.agent.check.pass(`service:${entry.id}`)
      .catch((e) => e.statusCode === 404 && consul.agent.service.register(entry))
      .catch(() => {});
    await sleep(every);
  }
}

async function open({ name, address, services, ttl, report }) {
  for (const { name: service, port, routes } of services) {
    const entry = { id: `${service}-${name}`, name: service, address, port,
      meta: { version: '1.0.0', routes: JSON.stringify({ service, routes }) },
      check: { ttl: `${ttl}s`, status: 'passing' } };
    await listen(http.createServer((req, res) => handle(entry.id, req, res)), port, address);
    await consul.agent.service.register(entry);
    entries.push(entry);
    beats.push(beat(entry, ttl * 1000 / 5));
  }
  job = new Job(consul, { ...report, who: name,
    work: (session) => fs.appendFileSync(report.journal, `${session} ${name}\n`) });
  job.start();
}

async function retire() {
  ending = true;
  await job.stop();
  await Promise.all(beats);
  await Promise.all(entries.map(({ id }) => consul.agent.service.deregister(id)));
  await sleep(DRAIN_MS); // gateways may send requests for a moment
}

serveParent({ open }, retire);
