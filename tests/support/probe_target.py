"""An HTTP target for health checks whose behavior depends on the server that probes it."""

import contextlib
import selectors
import socket
import struct
import threading
import time

HANG, RESET = "hang", "reset"


class Target:
    """Listens at address. Set behaviors[server.host] or default to a status code, HANG or RESET.

    last_probed maps each requested path to the time.monotonic() of its latest request.
    """

    def __init__(self, address="127.0.0.1"):
        self.default, self.behaviors, self.last_probed = 200, {}, {}
        self.listener = socket.create_server((address, 0), backlog=4096)
        self.address, self.port = self.listener.getsockname()
        self.url = f"http://{self.address}:{self.port}/"
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self.serve, daemon=True)
        self.thread.start()

    def serve(self):
        with selectors.DefaultSelector() as selector:
            selector.register(self.listener, selectors.EVENT_READ)
            while not self.stopping.is_set():
                for key, _ in selector.select(0.05):
                    if key.fileobj is self.listener:
                        connection, (source, _) = self.listener.accept()
                        selector.register(connection, selectors.EVENT_READ, source)
                    elif not self.respond(key.fileobj, self.behaviors.get(key.data, self.default)):
                        selector.unregister(key.fileobj)
                        key.fileobj.close()
            for key in list(selector.get_map().values()):
                key.fileobj.close()

    def respond(self, connection, behavior):
        """Read from the connection. Return True if it stays open."""
        with contextlib.suppress(OSError):
            request = connection.recv(65536)
            if not request:
                return False
            path = request.partition(b" ")[2].partition(b" ")[0]
            self.last_probed[path.decode(errors="replace")] = time.monotonic()
            if behavior == HANG:
                return True
            if behavior == RESET:
                connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            else:
                head = f"HTTP/1.1 {behavior} Status\r\nContent-Length: 0\r\nConnection: close\r\n"
                connection.sendall(f"{head}\r\n".encode())
        return False

    def close(self):
        """Stop listening, so that connections are refused."""
        self.stopping.set()
        self.thread.join()
