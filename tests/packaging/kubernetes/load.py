"""Clients that keep writing through a Kubernetes Service, and record the acknowledged writes."""

import collections
import http.client
import itertools
import threading
import time

CLIENTS = 4


class Load:
    """address is the cluster IP of the Service. Half of the clients use keep-alive."""

    def __init__(self, address, token):
        self.headers = {"X-Consul-Token": token} if token else {}
        self.address, self.stopped, self.lock = address, threading.Event(), threading.Lock()
        self.acknowledged = set()
        self.reset_statistics()
        self.threads = [threading.Thread(target=self.write, args=(n,)) for n in range(CLIENTS)]
        for thread in self.threads:
            thread.start()

    def reset_statistics(self):
        with self.lock:
            self.last_write, self.outage_s, self.writes = time.monotonic(), 0.0, 0
            self.failures = collections.Counter()

    def summary(self):
        with self.lock:
            text = f"{max(self.outage_s, time.monotonic() - self.last_write):.2f} s without a write"
            if failed := self.failures.total():
                reasons = "; ".join(f"{n}x {why}" for why, n in self.failures.most_common(3))
                text += f" ({failed} of {self.writes + failed} writes failed: {reasons})"
            return text

    def write(self, client):
        connection = None
        for number in itertools.count(1):
            if self.stopped.wait(0.02):
                break
            key = f"load/{client}/{number}"
            try:
                if connection is None or connection.sock is None:
                    # The short timeout applies to the address of a pod that no longer exists.
                    connection = http.client.HTTPConnection(self.address, 8500, timeout=1)
                    connection.connect()
                    connection.sock.settimeout(10)
                connection.request("PUT", f"/v1/kv/{key}", str(number), self.headers)
                response = connection.getresponse()
                result = response.status, response.read()[:60]
                self.record(key, None if result == (200, b"true") else str(result))
                if client % 2:
                    connection.close()
            except (OSError, http.client.HTTPException) as error:
                self.record(key, repr(error))
                connection.close()
        if connection:
            connection.close()

    def record(self, key, failure):
        with self.lock:
            if failure:
                self.failures[failure] += 1
                return
            now = time.monotonic()
            self.acknowledged.add(key)
            self.writes += 1
            self.outage_s, self.last_write = max(self.outage_s, now - self.last_write), now

    def stop(self):
        self.stopped.set()
        for thread in self.threads:
            thread.join()

    def lost_keys(self, pod):
        """Return the acknowledged keys that a pod lacks. Call stop() first."""
        return self.acknowledged - set(pod.get("/v1/kv/load/?keys&consistent") or [])
