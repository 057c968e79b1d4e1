'use strict';
// A resolver's side of DNS in a few lines (RFC 1035, 2782, 6891): it asks over UDP, with or without
// EDNS, or over TCP, and can follow a truncated answer as RFC 7766 5 wants it.

const dgram = require('node:dgram');
const net = require('node:net');

const TYPES = { A: 1, SRV: 33 };
const TYPE_OPT = 41;
const RCODES = ['NOERROR', 'FORMERR', 'SERVFAIL', 'NXDOMAIN', 'NOTIMP', 'REFUSED'];
const EDNS_SIZE = 1232; // DNS flag day 2020
const POINTERS_MAX = 16; // in one name

function encode(id, name, type, edns) {
  const labels = name.split('.').flatMap((l) => [Buffer.from([l.length]), Buffer.from(l)]);
  const head = Buffer.from([id >> 8, id & 255, 0, 0, 0, 1, 0, 0, 0, 0, 0, edns ? 1 : 0]);
  const tail = Buffer.from([0, 0, TYPES[type], 0, 1]);
  const opt = edns ? Buffer.from([0, 0, TYPE_OPT, EDNS_SIZE >> 8, EDNS_SIZE & 255, 0, 0, 0, 0, 0,
    0]) : Buffer.alloc(0);
  return Buffer.concat([head, ...labels, tail, opt]);
}

// {name, end}: the name at `at`, and where what follows it begins.
function nameAt(message, at) {
  const labels = [];
  let end = null;
  for (let pointers = 0; message[at] !== 0;) {
    if (message[at] >= 0xc0) {
      pointers += 1;
      if (pointers > POINTERS_MAX) {
        throw new Error('a name without end');
      }
      end = end === null ? at + 2 : end;
      at = message.readUInt16BE(at) & 0x3fff;
    } else {
      labels.push(message.toString('latin1', at + 1, at + 1 + message[at]));
      at += 1 + message[at];
    }
  }
  return { name: labels.join('.'), end: end === null ? at + 1 : end };
}

function recordAt(message, start) {
  const { name, end } = nameAt(message, start);
  const type = message.readUInt16BE(end);
  const data = end + 10;
  const record = { name, type, end: data + message.readUInt16BE(end + 8) };
  if (type === TYPES.A) {
    record.address = [...message.subarray(data, data + 4)].join('.');
  } else if (type === TYPES.SRV) {
    Object.assign(record, { weight: message.readUInt16BE(data + 2),
      port: message.readUInt16BE(data + 4), target: nameAt(message, data + 6).name });
  }
  return record;
}

// {rcode, truncated, answer, additional}
function decode(message) {
  const flags = message.readUInt16BE(2);
  const counts = [4, 6, 8, 10].map((at) => message.readUInt16BE(at));
  let at = 12;
  for (let n = 0; n < counts[0]; n += 1) {
    at = nameAt(message, at).end + 4;
  }
  const sections = counts.slice(1).map((count) => Array.from({ length: count }, () => {
    const record = recordAt(message, at);
    at = record.end;
    return record;
  }));
  return { rcode: RCODES[flags & 15] || String(flags & 15), truncated: (flags & 0x200) !== 0,
    answer: sections[0], additional: sections[2] };
}

// One question over one socket; the promise is kept or broken once, and the socket is gone then.
function exchange(socket, seconds, begin, close) {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => done(reject, new Error('no answer')), seconds * 1000);
    const done = (how, what) => {
      clearTimeout(timer);
      close();
      how(what);
    };
    socket.on('error', (e) => done(reject, e));
    begin((message) => {
      try {
        done(resolve, decode(message));
      } catch (e) {
        done(reject, e);
      }
    }, (e) => done(reject, e));
  });
}

const newId = () => Math.floor(Math.random() * 65536);

function overUdp(port, name, type, { edns = false, seconds = 3 } = {}) {
  const id = newId();
  const socket = dgram.createSocket('udp4');
  return exchange(socket, seconds, (answered) => {
    socket.on('message', (message) => {
      if (message.readUInt16BE(0) === id) {
        answered(message);
      }
    });
    socket.connect(port, '127.0.0.1', () => socket.send(encode(id, name, type, edns)));
  }, () => socket.close());
}

function overTcp(port, name, type, { seconds = 3 } = {}) {
  const query = encode(newId(), name, type, false);
  const socket = net.connect(port, '127.0.0.1');
  return exchange(socket, seconds, (answered, failed) => {
    let bytes = Buffer.alloc(0);
    socket.on('connect', () => socket.write(Buffer.concat([
      Buffer.from([query.length >> 8, query.length & 255]), query])));
    socket.on('data', (part) => {
      bytes = Buffer.concat([bytes, part]);
      if (bytes.length >= 2 && bytes.length >= 2 + bytes.readUInt16BE(0)) {
        answered(bytes.subarray(2, 2 + bytes.readUInt16BE(0)));
      }
    });
    socket.on('end', () => failed(new Error('closed without an answer')));
  }, () => socket.destroy());
}

// As resolvers do: UDP first, TCP when the answer did not fit. `hadToRetry` tells.
async function resolve(port, name, type, options) {
  const first = await overUdp(port, name, type, options);
  if (!first.truncated) {
    return { ...first, hadToRetry: false };
  }
  return { ...await overTcp(port, name, type, options), hadToRetry: true };
}

// "address:port:weight" of each SRV, with the address of its target; sorted.
function endpointsOf({ answer, additional }) {
  const address = new Map(additional.filter((r) => r.address).map((r) => [r.name, r.address]));
  return answer.filter((r) => r.type === TYPES.SRV)
    .map((r) => `${address.get(r.target) || r.target}:${r.port}:${r.weight}`).sort();
}

const addressesOf = ({ answer }) => answer.filter((r) => r.address).map((r) => r.address).sort();

module.exports = { overUdp, overTcp, resolve, addressesOf, endpointsOf };
