'use strict';
// Ports and addresses that nobody else uses, plain HTTP requests, and bytes as they are.

const dgram = require('node:dgram');
const http = require('node:http');
const net = require('node:net');

// The socket bound to a port, or null when it is not free.
function listening(port, address = '127.0.0.1') {
  return new Promise((resolve) => {
    const s = net.createServer();
    s.once('error', () => resolve(null));
    s.listen(port, address, () => resolve(s));
  });
}

async function tcpFree(port, address) {
  const s = await listening(port, address);
  return s !== null && new Promise((resolve) => s.close(() => resolve(true)));
}

function udpFree(port) {
  return new Promise((resolve) => {
    const s = dgram.createSocket('udp4');
    s.once('error', () => resolve(false));
    s.bind(port, '127.0.0.1', () => s.close(() => resolve(true)));
  });
}

function listen(server, port, address) {
  return new Promise((resolve, reject) => {
    server.once('error', reject);
    server.listen(port, address, resolve);
  });
}

// Who binds the first port of a block owns its others until it ends; tests/support/ports.h says why.
const FIRST = 12000;
const BLOCKS = 687;
const BLOCK = 16;
let left = [];

async function takeBlock() {
  const start = Math.floor(Math.random() * BLOCKS);
  for (let i = 0; i < BLOCKS; i++) {
    const first = FIRST + ((start + i) % BLOCKS) * BLOCK;
    const door = await listening(first);
    if (door) {
      door.unref(); // stays open, but keeps nobody from ending
      return Array.from({ length: BLOCK - 1 }, (_, k) => first + 1 + k);
    }
  }
  throw new Error('all blocks of ports are taken');
}

// n ports of 127.0.0.1 for TCP and UDP that nobody else gets while this process lives.
async function freePorts(n) {
  const found = [];
  while (found.length < n) {
    if (left.length === 0) {
      const block = await takeBlock();
      left = left.concat(block); // another call may have taken one meanwhile
    }
    const port = left.shift();
    if ((await tcpFree(port)) && (await udpFree(port))) {
      found.push(port);
    }
  }
  return found;
}

// "127.x.y": all of 127/8 is loopback, so each pod gets an address of its own below such a prefix
// and services keep the ports that they have in production. Chosen anew for every run.
function podNetwork() {
  return `127.${100 + Math.floor(Math.random() * 140)}.${1 + Math.floor(Math.random() * 250)}`;
}

// What to add to `ports` so that all are free at a pod's address: 0, unless something on this
// machine listens on one of them at every address.
async function portShift(address, ports) {
  for (let shift = 0; shift < 10000; shift += 100) {
    const free = await Promise.all(ports.map((port) => tcpFree(port + shift, address)));
    if (free.every(Boolean)) {
      return shift;
    }
  }
  throw new Error(`no ports like ${ports} are free at ${address}`);
}

// One request; resolves to {status, headers, body (text), bytes}, rejects when none came.
function request(port, method, path, { host = '127.0.0.1', body, headers = {}, agent,
  seconds = 15 } = {}) {
  return new Promise((resolve, reject) => {
    const payload = body === undefined || typeof body === 'string' || Buffer.isBuffer(body)
      ? body : JSON.stringify(body);
    const length = payload === undefined ? 0 : Buffer.byteLength(payload);
    const req = http.request({
      host, port, method, path, agent: agent || false,
      headers: method === 'GET' ? headers : { 'Content-Length': length, ...headers },
    }, (res) => {
      const parts = [];
      res.on('data', (part) => parts.push(part));
      res.on('error', reject);
      res.on('end', () => {
        const bytes = Buffer.concat(parts);
        resolve({ status: res.statusCode, headers: res.headers, bytes, body: bytes.toString() });
      });
    });
    req.setTimeout(seconds * 1000, () => req.destroy(
      new Error(`no answer to ${method} ${path} within ${seconds} s`)));
    req.on('error', reject);
    req.end(payload);
  });
}

// Send bytes over a new connection and collect what comes until the server closes, or `seconds`
// passed, or `enough(text)` says so. {text, closed}
function rawTcp(port, bytes, { seconds = 10, enough = () => false } = {}) {
  return new Promise((resolve) => {
    let text = '';
    const s = net.connect(port, '127.0.0.1', () => s.write(bytes));
    const done = (closed) => {
      clearTimeout(timer);
      s.destroy();
      resolve({ text, closed });
    };
    const timer = setTimeout(() => done(false), seconds * 1000);
    s.on('data', (part) => {
      text += part.toString('latin1');
      if (enough(text)) {
        done(false);
      }
    });
    s.on('error', () => {}); // "close" follows
    s.on('close', () => done(true));
  });
}

module.exports = { listen, freePorts, podNetwork, portShift, request, rawTcp };
