"""A minimal xDS client, for tests of the protocol. tests/interop/grpc has the real clients."""

import collections
import socket
import struct
from dataclasses import dataclass, field
from urllib.parse import unquote

import h2.config
import h2.connection
import h2.events
import h2.settings
import hyperframe.frame

from tests.support.harness import TIMEOUT_S, free_ports

METHOD = "/envoy.service.discovery.v3.AggregatedDiscoveryService/StreamAggregatedResources"
LISTENER = "type.googleapis.com/envoy.config.listener.v3.Listener"
ROUTES = "type.googleapis.com/envoy.config.route.v3.RouteConfiguration"
CLUSTER = "type.googleapis.com/envoy.config.cluster.v3.Cluster"
ASSIGNMENT = "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment"


def with_xds(config=None):
    """Return the settings of one agent with an xDS port."""
    config = config or {}
    return {**config, "ports": {"xds": free_ports(1)[0], **config.get("ports", {})}}


def varint(number):
    rest, low = divmod(number, 128)
    return bytes([low | 128]) + varint(rest) if rest else bytes([low])


def encode(*fields):
    """Encode pairs of a field number and a text or bytes. Empty values are omitted."""
    values = [(number, v.encode() if isinstance(v, str) else v) for number, v in fields if v]
    return b"".join(varint(number << 3 | 2) + varint(len(v)) + v for number, v in values)


def decode(message):
    """Return the lists of values by their field number."""
    fields, at = collections.defaultdict(list), 0

    def read_varint():
        nonlocal at
        value = shift = 0
        while True:
            value |= (message[at] & 127) << shift
            at, shift = at + 1, shift + 7
            if message[at - 1] < 128:
                return value

    while at < len(message):
        key, value = read_varint(), read_varint()
        assert key & 7 in (0, 2)
        if key & 7 == 2:
            assert at + value <= len(message)
            value, at = message[at : at + value], at + value
        fields[key >> 3].append(value)
    return fields


def dig(message, *numbers):
    """Return the one value at a path of field numbers."""
    for number in numbers:
        (message,) = decode(message)[number]
    return message


def frame(message):
    return struct.pack("!BI", 0, len(message)) + message


def encode_node(name="test", zone="", token="", user_agent="test client"):
    settings = encode((1, encode((1, "token"), (2, encode((3, token))))))
    metadata = encode((1, encode((1, "rollcall"), (2, encode((5, settings)))))) if token else b""
    return encode((1, name), (3, metadata), (4, encode((2, zone))), (6, user_agent))


@dataclass
class Assignment:
    """The weights by (address, port) for each priority, or the reason why all calls fail."""

    priorities: list = field(default_factory=list)
    failure: str = ""
    vacant: set = field(default_factory=set)  # the names of the localities without instances
    localities: int = field(default=0, compare=False)  # the number of those with instances

    @property
    def serving(self):
        return self.priorities[0] if self.priorities else {}

    @property
    def ports(self):
        return sorted(port for _, port in self.serving)


def addresses_of(locality):
    targets = [dig(endpoint, 1, 1, 1) for endpoint in decode(locality)[2]]
    return [(dig(target, 2).decode(), dig(target, 3)) for target in targets]


def is_vacant(locality):
    host, port = addresses_of(locality)[0]
    is_loopback = host.startswith("127.") and host != "127.0.0.1"
    return is_loopback and (port, dig(locality, 3, 1)) == (0, 1)


def decode_assignment(resource):
    """Decode a ClusterLoadAssignment, and fail if a real client would reject it."""
    fields = decode(resource)
    addresses = [address for entry in fields[2] for address in addresses_of(entry)]
    assert len({dig(entry, 1) for entry in fields[2]}) == len(fields[2]) > 0
    assert len(set(addresses)) == len(addresses)
    entries = [entry for entry in fields[2] if not is_vacant(entry)]
    vacant = {dig(entry, 1, 3).decode() for entry in fields[2] if is_vacant(entry)}
    # No priority has only vacancies.
    assert {sum(decode(e)[5]) for e in fields[2]} == {sum(decode(e)[5]) for e in entries}
    if fields[4]:
        assert dig(fields[4][0], 2, 2, 1) == 100
        return Assignment(failure=dig(fields[4][0], 2, 1).decode(), vacant=vacant)
    priorities = collections.defaultdict(dict)
    for entry in entries:
        members, weight = addresses_of(entry), dig(entry, 3, 1)
        assert weight > 0
        for host, port in members:
            socket.inet_pton(socket.AF_INET6 if ":" in host else socket.AF_INET, host)
            assert 0 < port < 65536
        priorities[sum(decode(entry)[5])] |= dict.fromkeys(members, weight / len(members))
    assert sorted(priorities) == list(range(len(priorities)))
    assert all(sum(tier.values()) < 2**32 for tier in priorities.values())
    tiers = [priorities[number] for number in sorted(priorities)]
    return Assignment(tiers, vacant=vacant, localities=len(entries))


@dataclass
class Route:
    weights: dict  # by the name of the cluster
    unreachable: list  # the clusters of the further routes
    timeout_ms: int = 0
    retries: tuple = ()  # their number, and the statuses


def decode_route(listener):
    host = dig(listener, 19, 1, 2, 4, 2)
    action, *others = (decode(dig(entry, 2)) for entry in decode(host)[3])
    weights = {name.decode(): 1 for name in action[1]}
    for weighted in action[3]:
        weights |= {dig(each, 1).decode(): dig(each, 2, 1) for each in decode(weighted)[1]}
        assert sum(weights.values()) == dig(weighted, 3, 1)
    route = Route(weights, [other[1][0].decode() for other in others])
    for limit in action[36]:
        route.timeout_ms = dig(limit, 1, 1) * 1000 + dig(limit, 1, 2) // 10**6
    for policy in action[9]:
        route.retries = dig(policy, 2, 1), dig(policy, 1).decode()
    return route


def combine(route, assignments):
    """Return the clusters of a route as one assignment, in which each instance has its share.

    The instances that a cluster has only as a substitute for another cluster are left out.
    """
    clusters = [assignments[name] for name in route.weights]
    if len(clusters) == 1:
        return clusters[0]
    tiers = [collections.Counter(), collections.Counter()]
    for cluster, share in zip(clusters, route.weights.values(), strict=True):
        for tier, weights in zip(tiers, cluster.priorities[:-1] or [cluster.serving], strict=False):
            total = sum(weights.values())
            tier.update({address: share * weight / total for address, weight in weights.items()})
    return Assignment([dict(tier) for tier in tiers if tier])


@dataclass
class Response:
    type_url: str
    version: str
    nonce: str
    resources: dict  # encoded, by name
    encoded: bytes


class StreamEndedError(Exception):
    """The status is None if the stream or its connection ended without trailers."""

    def __init__(self, status, message):
        super().__init__(f"status {status}: {message}")
        self.status, self.message = status, message


class Session(h2.connection.H2Connection):
    """h2 rejects all frames after a GOAWAY, although the open streams continue."""

    def _receive_frame(self, frame):
        is_goaway = isinstance(frame, hyperframe.frame.GoAwayFrame)
        return [] if is_goaway else super()._receive_frame(frame)


class XdsConnection:
    """An HTTP/2 connection from the address `source` to the xDS port of `agent`, or over `sock`."""

    def __init__(self, agent=None, sock=None, source=None):
        address = agent and (agent.host, agent.config["ports"]["xds"])
        self.sock = sock or socket.create_connection(address, TIMEOUT_S, source and (source, 0))
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.session = Session(h2.config.H2Configuration(header_encoding="utf8"))
        self.session.initiate_connection()
        self.streams = {}
        self.unanswered_pings, self.is_closed = 0, False

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.sock.close()

    def stream(self, headers=None, **node):
        """Open a stream. `node` has the arguments of encode_node()."""
        fields = {":method": "POST", ":scheme": "http", ":path": METHOD, ":authority": "test"}
        fields |= {"content-type": "application/grpc", "te": "trailers", **(headers or {})}
        number = self.session.get_next_available_stream_id()
        self.session.send_headers(number, list(fields.items()))
        self.streams[number] = XdsStream(self, number, encode_node(**node))
        return self.streams[number]

    def flush(self):
        try:
            self.sock.sendall(self.session.data_to_send())
        except ConnectionError:
            return  # the next read reports it

    def read(self):
        """Wait for bytes, and pass their events to the streams."""
        self.flush()
        try:
            data = self.sock.recv(1 << 20)
        except ConnectionError:
            data = b""
        self.is_closed = not data
        for stream in () if data else self.streams.values():
            stream.end = stream.end or StreamEndedError(None, "the connection was closed")
        for event in self.session.receive_data(data):
            if stream := self.streams.get(getattr(event, "stream_id", None)):
                stream.handle(event)
            self.unanswered_pings -= isinstance(event, h2.events.PingAckReceived)

    def ping(self):
        """Wait until the agent has read all that was sent."""
        self.session.ping(bytes(8))
        self.unanswered_pings += 1
        while self.unanswered_pings:
            assert not self.is_closed
            self.read()

    def set_window(self, size):
        """Set the flow control window with which each stream starts."""
        self.session.update_settings({h2.settings.SettingCodes.INITIAL_WINDOW_SIZE: size})
        self.ping()


class XdsStream:
    def __init__(self, connection, number, node):
        self.connection, self.number, self.node = connection, number, node
        self.names, self.nonces, self.versions = {}, {}, {}  # by type
        self.assignments = {}  # the last one of each name
        self.routes = {}  # likewise, from the listeners
        self.followed = None  # the last state that follow() has seen
        self.input, self.end = bytearray(), None
        self.is_reading = True  # otherwise its window stays closed once it is used up

    def handle(self, event):
        if isinstance(event, h2.events.DataReceived):
            self.input += event.data
            if self.is_reading:
                self.connection.session.acknowledge_received_data(len(event.data), self.number)
            elif event.data:
                self.connection.session.increment_flow_control_window(len(event.data))
        elif isinstance(event, h2.events.TrailersReceived):
            trailers = dict(event.headers)
            message = unquote(trailers["grpc-message"])
            self.end = StreamEndedError(int(trailers["grpc-status"]), message)
        elif isinstance(event, h2.events.StreamReset | h2.events.StreamEnded):
            self.end = self.end or StreamEndedError(None, "no trailers")

    def send(self, data):
        """Send bytes of the body, unless the stream has ended."""
        session = self.connection.session
        while data and not self.end:
            if size := min(session.local_flow_control_window(self.number), 16384):
                session.send_data(self.number, data[:size])
                data = data[size:]
            else:
                self.connection.read()
        self.connection.flush()

    def request(self, type_url, names=None, error=None):
        """Subscribe to `names`, and acknowledge the last response or reject it with `error`."""
        self.names[type_url] = self.names[type_url] if names is None else list(names)
        message = encode(
            (1, self.versions.get(type_url)),
            (2, self.node),
            *((3, name) for name in self.names[type_url]),
            (4, type_url),
            (5, self.nonces.get(type_url)),
            (6, encode((2, error))),
        )
        self.node = None
        self.send(frame(message))

    def receive(self, acknowledge=True):
        """Return the next response, or raise StreamEndedError."""
        while len(self.input) < 5 + (size := int.from_bytes(self.input[1:5], "big")):
            if self.end:
                raise self.end
            self.connection.read()
        message = bytes(self.input[5 : 5 + size])
        del self.input[: 5 + size]
        fields = decode(message)
        version, type_url, nonce = (fields[number][0].decode() for number in (1, 4, 5))
        assert all(dig(entry, 1).decode() == type_url for entry in fields[2])
        resources = {dig(entry, 2, 1).decode(): dig(entry, 2) for entry in fields[2]}
        self.nonces[type_url] = nonce
        if type_url == ASSIGNMENT:
            self.assignments |= {name: decode_assignment(r) for name, r in resources.items()}
        if type_url == LISTENER:
            self.routes = {name: decode_route(r) for name, r in resources.items()}
        if acknowledge:
            self.versions[type_url] = version
            self.request(type_url)
        return Response(type_url, version, nonce, resources, message)

    def wait(self, name, condition=lambda _: True):
        """Subscribe to `name`, and return its first assignment that meets `condition`."""
        if name not in self.names.get(ASSIGNMENT, ()):
            self.assignments.pop(name, None)
            self.request(ASSIGNMENT, [*self.names.get(ASSIGNMENT, ()), name])
        while name not in self.assignments or not condition(self.assignments[name]):
            self.receive()
        return self.assignments[name]

    def wait_route(self, name, condition=lambda _: True):
        """Subscribe to the listener `name`, and return its first route that meets `condition`."""
        if name not in self.names.get(LISTENER, ()):
            self.request(LISTENER, [*self.names.get(LISTENER, ()), name])
        while name not in self.routes or not condition(self.routes[name]):
            self.receive()
        return self.routes[name]

    def follow(self, name, condition=lambda _: True):
        """Like wait(), but for all clusters of the target's route. See combine()."""
        while True:
            route = self.wait_route(name)
            for cluster in route.weights:
                self.wait(cluster)
            if route is not self.routes[name]:
                continue
            self.followed = combine(route, self.assignments)
            if condition(self.followed):
                return self.followed
            self.receive()

    def wait_end(self):
        """Return the StreamEndedError. Earlier responses are ignored."""
        while not self.end:
            self.connection.read()
        return self.end
