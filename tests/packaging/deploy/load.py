"""Clients that write all the time through a Service, and note what was acknowledged."""
import collections
import http.client
import json
import random
import threading
import time

from kubelet import ask, connect

CLIENTS = 4


class Load:
    """`endpoints()` gives the addresses that the Service has. Half of the clients keep their connections."""

    def __init__(self, endpoints):
        self.endpoints, self.stop, self.lock = endpoints, False, threading.Lock()
        self.acknowledged, self.failures = set(), collections.Counter()
        self.mark()
        self.threads = [threading.Thread(target=self.write, args=(i,), daemon=True) for i in range(CLIENTS)]
        for t in self.threads:
            t.start()

    def mark(self):
        """Count anew."""
        with self.lock:
            self.last, self.gap, self.writes = time.monotonic(), 0.0, 0
            self.failures.clear()

    def told(self):
        with self.lock:
            gap = max(self.gap, time.monotonic() - self.last)
            failed = sum(self.failures.values())
            why = '; '.join(f'{n}x {text}' for text, n in self.failures.most_common(3))
            return gap, self.writes, failed, why

    def reach(self, host):
        """A connection, or None: one that does not come about within a second goes to an address that nobody has any more."""
        conn = connect(host, 8500, 1)
        try:
            conn.connect()
            conn.sock.settimeout(10)
            return conn
        except OSError as e:
            self.note('', f'{type(e).__name__} {e}')
            conn.close()
            time.sleep(0.005)
            return None

    def write(self, me):
        conn, i = None, 0
        while not self.stop:
            if conn is None:
                known = self.endpoints()
                if not known:
                    time.sleep(0.02)
                    continue
                conn = self.reach(random.choice(known))
                if conn is None:
                    continue
            i += 1
            key, why = f'load/{me}/{i}', None
            try:
                conn.request('PUT', '/v1/kv/' + key, str(i))
                answer = conn.getresponse()
                body = answer.read()
                if (answer.status, body) != (200, b'true'):
                    why = f'{answer.status} {body[:60].decode(errors="replace")}'
                if answer.getheader('Connection') == 'close' or me % 2:
                    conn.close()
                    conn = None
            except (OSError, http.client.HTTPException) as e:
                why = f'{type(e).__name__} {e}'
                conn.close()
                conn = None
            self.note(key, why)
            time.sleep(0.005)

    def note(self, key, why):
        now = time.monotonic()
        with self.lock:
            if why is not None:
                self.failures[why] += 1
                return
            self.acknowledged.add(key)
            self.writes += 1
            self.gap, self.last = max(self.gap, now - self.last), now

    def end(self):
        self.stop = True
        for t in self.threads:
            t.join()

    def lost(self, host):
        """Acknowledged keys that the server at `host` has not."""
        with self.lock:
            had = set(self.acknowledged)
        status, body = ask(host, 'GET', '/v1/kv/load/?keys&consistent', timeout=20)
        assert status == 200, (host, status, body[:200])
        return had - set(json.loads(body))
