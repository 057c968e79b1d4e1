"""A TCP proxy with a limited bandwidth."""

import contextlib
import socket
import threading
import time

STEPS_PER_S = 10


class SlowLink:
    """A context manager that relays from a server's advertise_addr to its server port.

    Set bytes_per_s["upload"] or bytes_per_s["download"] to limit each connection. The proxy
    acknowledges and discards all data of a connection whose source port is in dropped_ports. It
    calls on_data() with each piece before it relays that piece.
    """

    def __init__(self, server):
        self.bytes_per_s = {}
        self.dropped_ports = set()
        self.on_data = lambda _: None
        self.target = (server.host, server.server_port)
        host = server.config["advertise_addr"]
        self.address = f"{host}:{server.server_port}"
        self.sockets = [socket.create_server((host, server.server_port))]

    def __enter__(self):
        threading.Thread(target=self.accept, daemon=True).start()
        return self

    def __exit__(self, *_):
        for each in self.sockets:
            with each, contextlib.suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                pair = self.sockets[0].accept()[0], socket.create_connection(self.target)
                self.sockets += pair
                for args in (("upload", *pair), ("download", *pair[::-1])):
                    threading.Thread(target=self.relay, args=args, daemon=True).start()

    def relay(self, direction, source, sink):
        with contextlib.suppress(OSError):
            port = (source if direction == "upload" else sink).getpeername()[1]
            while source.recv(1, socket.MSG_PEEK):
                rate = self.bytes_per_s.get(direction)
                data = source.recv(rate // STEPS_PER_S if rate else 65536)
                self.on_data(data)
                if port not in self.dropped_ports:
                    sink.sendall(data)
                if rate:
                    time.sleep(len(data) / rate)  # simulates the bandwidth
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)
