'use strict';
// One address in front of several servers, as a load balancer for TCP makes it: each new connection
// goes to the next server that accepts it. What breaks later breaks for the client, too.

const net = require('node:net');

class Balancer {
  constructor(targets) {
    this.targets = targets; // [{host, port}]
    this.next = 0;
    this.open = new Set();
    this.server = net.createServer({ allowHalfOpen: true }, (client) => this.accept(client));
  }

  start() {
    return new Promise((resolve) => {
      this.server.listen(0, '127.0.0.1', () => {
        this.port = this.server.address().port;
        resolve();
      });
    });
  }

  stop() {
    this.server.close();
    this.open.forEach((socket) => socket.destroy());
  }

  keep(socket) {
    this.open.add(socket);
    socket.on('close', () => this.open.delete(socket));
    socket.on('error', () => {}); // "close" follows, and takes the other side along
  }

  accept(client) {
    this.keep(client);
    this.connect(client, this.targets.length);
  }

  // Try the next server, at most `tries` of them.
  connect(client, tries) {
    if (tries === 0) {
      client.destroy();
      return;
    }
    const target = this.targets[this.next % this.targets.length];
    this.next += 1;
    const server = net.connect({ ...target, allowHalfOpen: true });
    const refused = () => this.connect(client, tries - 1);
    server.once('error', refused);
    server.once('connect', () => {
      server.off('error', refused);
      this.keep(server);
      client.on('close', () => server.destroy());
      server.on('close', () => client.destroy());
      client.pipe(server);
      server.pipe(client);
    });
  }
}

module.exports = { Balancer };
