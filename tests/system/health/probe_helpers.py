"""Loopback targets and result polling for the tests of single probes."""

import contextlib
import socket
import ssl
import subprocess
import threading

import h2.config
import h2.connection
import h2.events

from tests.support.harness import until

SERVING, NOT_SERVING = b"\0\0\0\0\2\x08\1", b"\0\0\0\0\2\x08\2"


def register(node, name, definition):
    node.put("/v1/agent/check/register", {"Name": name, "Interval": "1s", **definition})


def result(node, name):
    """Wait for the first probe of a check, and return its status and output."""

    def probed():
        check = node.get("/v1/agent/checks")[name]
        return check["Output"] and (check["Status"], check["Output"])

    return until(f"the first result of {name}", probed)


def create_certificate(directory, name="orders.test"):
    """Write a self-signed certificate and its key to one file, and return the path."""
    path, key = directory / f"{name}.pem", directory / f"{name}.key"
    subprocess.run(
        [
            *["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"],
            *["-nodes", "-keyout", key, "-out", path, "-subj", f"/CN={name}"],
            *["-addext", f"subjectAltName=DNS:{name},DNS:localhost,IP:::1"],
        ],
        check=True,
        capture_output=True,
    )
    path.write_text(path.read_text() + key.read_text())
    return path


class Target:
    """Calls handler(connection, target) for each connection, with TLS if there is a certificate."""

    def __init__(self, handler, certificate=None, alpn=("h2",), host="127.0.0.1"):
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        self.listener = socket.create_server((host, 0), family=family)
        self.port = self.listener.getsockname()[1]
        self.address = f"{host}:{self.port}"
        self.handler, self.context = handler, None
        self.requests, self.server_names = [], []
        if certificate:
            self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            self.context.set_ciphers("DEFAULT:@SECLEVEL=1")  # allows RSA-1024
            self.context.load_cert_chain(certificate)
            self.context.set_alpn_protocols(alpn)
            self.context.sni_callback = lambda _, name, __: self.server_names.append(name)
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self):
        with contextlib.suppress(OSError), self.listener:
            while True:
                connection, _ = self.listener.accept()
                threading.Thread(target=self._serve, args=[connection], daemon=True).start()

    def _serve(self, connection):
        with contextlib.suppress(OSError):
            if self.context:
                connection = self.context.wrap_socket(connection, server_side=True)
            with connection:
                self.handler(connection, self)

    def close(self):
        self.listener.shutdown(socket.SHUT_RDWR)


@contextlib.contextmanager
def targets():
    """Yield a function that starts a Target, and close all targets afterwards."""
    with contextlib.ExitStack() as stack:
        yield lambda *args, **options: stack.enter_context(
            contextlib.closing(Target(*args, **options))
        )


def http1(responses):
    """Return a handler that sends responses[path] and records the request's headers."""

    def handle(connection, target):
        lines = connection.recv(65536).decode().strip().split("\r\n")
        if lines[0]:
            target.requests.append(dict(line.split(": ", 1) for line in lines[1:]))
            connection.sendall(responses[lines[0].split()[1]])

    return handle


def http2(headers, body, trailers=None):
    """Return a handler that sends one fixed HTTP/2 response without validating it."""

    def handle(connection, target):
        config = h2.config.H2Configuration(
            client_side=False,
            header_encoding="utf-8",
            validate_outbound_headers=False,
            normalize_outbound_headers=False,
        )
        session = h2.connection.H2Connection(config)
        session.initiate_connection()
        while data := connection.recv(65536):
            for event in session.receive_data(data):
                if isinstance(event, h2.events.RequestReceived):
                    target.requests.append(dict(event.headers))
                elif isinstance(event, h2.events.StreamEnded):
                    session.send_headers(event.stream_id, headers)
                    session.send_data(event.stream_id, body, end_stream=not trailers)
                    if trailers:
                        session.send_headers(event.stream_id, trailers, end_stream=True)
            connection.sendall(session.data_to_send())

    return handle


def grpc(message, headers=((":status", "200"),)):
    return http2([*headers, ("content-type", "application/grpc")], message, [("grpc-status", "0")])
