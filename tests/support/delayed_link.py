"""Latency on the link of a host in a Network."""

import contextlib
import queue
import select
import socket
import threading
import time

from tests.support.network import SUBNET, ip

ETH_P_ALL, SOL_PACKET, PACKET_VNET_HDR, SO_RCVBUFFORCE = 3, 263, 15, 33


class DelayedLink:
    """Relays the frames between a host of a Network and its bridge, each after delay_s.

    It replaces tc netem, which not every kernel has. A TCP proxy would not delay the handshake.
    """

    def __init__(self, host, delay_s):
        number = host.host.removeprefix(SUBNET)
        ip(
            [
                f"link set veth{number} nomaster",
                f"link add relay{number} type veth peer name port{number}",
                f"link set port{number} master br0 up",
                f"link set relay{number} up",
            ]
        )
        self.delay_s = delay_s
        self.ends = [self.attach(f"veth{number}"), self.attach(f"relay{number}")]
        self.frames = queue.SimpleQueue()
        self.stopping = threading.Event()
        self.threads = [threading.Thread(target=job) for job in (self.receive, self.deliver)]
        for thread in self.threads:
            thread.start()

    @staticmethod
    def attach(interface):
        end = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
        end.setsockopt(SOL_PACKET, PACKET_VNET_HDR, 1)  # preserves offloaded checksums
        with contextlib.suppress(PermissionError):  # only bursts need the larger buffer
            end.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 32 << 20)
        end.bind((interface, ETH_P_ALL))
        return end

    def receive(self):
        while not self.stopping.is_set():
            for end in select.select(self.ends, [], [], 0.2)[0]:
                frame, (_, _, kind, *_) = end.recvfrom(1 << 17)
                if kind != socket.PACKET_OUTGOING:
                    other = self.ends[1 - self.ends.index(end)]
                    self.frames.put((time.monotonic() + self.delay_s, other, frame))
        self.frames.put(None)

    def deliver(self):
        for due, end, frame in iter(self.frames.get, None):
            time.sleep(max(0, due - time.monotonic()))  # simulates network latency
            end.send(frame)

    def close(self):
        self.stopping.set()
        for thread in self.threads:
            thread.join()
        for end in self.ends:
            end.close()
