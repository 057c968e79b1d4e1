"""HTTP/2 clients over TLS.

Client uses h2, which enforces the protocol. FrameClient sends any frames, for tests that break the
rules or that continue after a GOAWAY frame, which h2 does not support.
"""

import functools
import socket

import hpack
from h2.connection import H2Connection
from h2.settings import SettingCodes, Settings
from hyperframe.frame import DataFrame, Frame, HeadersFrame, SettingsFrame

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
FRAME_HEADER_SIZE = 9
DEFAULT_WINDOW = 65535


def connect(port, context):
    context.set_alpn_protocols(["h2"])
    plain = socket.create_connection(("127.0.0.1", port), 30)
    plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    sock = context.wrap_socket(plain, server_hostname="localhost")
    assert sock.selected_alpn_protocol() == "h2"
    return sock


def request_headers(method, path):
    return (":method", method), (":scheme", "https"), (":path", path), (":authority", "localhost")


class Client:
    """One connection. window is the initial flow-control window of each response."""

    def __init__(self, port, context, window=DEFAULT_WINDOW):
        self.sock = connect(port, context)
        self.connection = H2Connection()
        settings = {SettingCodes.INITIAL_WINDOW_SIZE: window}
        self.connection.local_settings = Settings(client=True, initial_values=settings)
        self.connection.initiate_connection()
        self.flush()

    def request(self, method, path, body=b""):
        """Queue a request until the next flush(), and return its stream ID."""
        stream = self.connection.get_next_available_stream_id()
        self.connection.send_headers(stream, request_headers(method, path), end_stream=not body)
        if body:
            self.connection.send_data(stream, body, end_stream=True)
        return stream

    def flush(self):
        self.sock.sendall(self.connection.data_to_send())

    def events(self):
        """Yield h2 events until the server closes the connection. Windows are never enlarged."""
        while data := self.sock.recv(65536):
            yield from self.connection.receive_data(data)
            self.flush()

    def close(self):
        self.sock.close()


@functools.cache
def header_block(*headers):
    """Encode (name, value) pairs without the dynamic table, so that the block can be repeated."""
    never_indexed = [hpack.NeverIndexedHeaderTuple(*header) for header in headers]
    return hpack.Encoder().encode(never_indexed, huffman=False)


def headers_frame(stream, method, path, flags):
    return HeadersFrame(stream, header_block(*request_headers(method, path)), flags=flags)


def request_frames(stream, method, path, body=b""):
    """Return the serialized frames of a complete request."""
    if not body:
        return headers_frame(stream, method, path, ["END_HEADERS", "END_STREAM"]).serialize()
    headers = headers_frame(stream, method, path, ["END_HEADERS"])
    return headers.serialize() + DataFrame(stream, body, flags=["END_STREAM"]).serialize()


def window_setting(size):
    """Return a serialized SETTINGS frame that sets the initial flow-control window."""
    return SettingsFrame(0, {SettingsFrame.INITIAL_WINDOW_SIZE: size}).serialize()


class FrameClient:
    """One connection that keeps no protocol state."""

    def __init__(self, port, context, window=DEFAULT_WINDOW):
        self.sock = connect(port, context)
        self.send(PREFACE + window_setting(window))

    def send(self, data):
        self.sock.sendall(data)

    def frames(self):
        """Yield frames until the server closes the connection, and acknowledge its settings."""
        with self.sock.makefile("rb") as stream:
            while len(header := stream.read(FRAME_HEADER_SIZE)) == FRAME_HEADER_SIZE:
                frame, length = Frame.parse_frame_header(memoryview(header))
                frame.parse_body(memoryview(stream.read(length)))
                if isinstance(frame, SettingsFrame) and "ACK" not in frame.flags:
                    self.send(SettingsFrame(0, flags=["ACK"]).serialize())
                yield frame

    def close(self):
        self.sock.close()
