"""Pods as processes: each has a network namespace with an address of its own, which changes with each life, a
volume that stays, the user, arguments, environment and probes of the manifest, and a cluster's DNS."""
import http.client
import json
import os
import re
import shutil
import signal
import socket
import struct
import subprocess
import threading
import time

SUBNET, GATEWAY, BRIDGE = '10.78', '10.78.0.1', 'podbr0'
ZONE = '.default.svc.cluster.local'
LAG_S = 1.0  # until DNS and the Service know of a change
BACKOFF_S = 5  # before a container that ended is started again


def sh(*command):
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE)


def connect(host, port, timeout):
    return http.client.HTTPConnection(host, port, timeout=timeout)


def ask(host, method, path, body=None, timeout=5.0, port=8500):
    """(status, body), or (0, the error) without an answer."""
    conn = connect(host, port, timeout)
    try:
        conn.request(method, path, body)
        answer = conn.getresponse()
        return answer.status, answer.read().decode()
    except (OSError, http.client.HTTPException) as e:
        return 0, str(e)
    finally:
        conn.close()


class Late:
    """A value that others learn LAG_S later."""

    def __init__(self, value):
        self.lock, self.past = threading.Lock(), [(0.0, value)]

    def set(self, value):
        with self.lock:
            if self.past[-1][1] != value:
                self.past.append((time.monotonic(), value))

    def get(self):
        with self.lock:
            known = time.monotonic() - LAG_S
            while len(self.past) > 1 and self.past[1][0] <= known:
                self.past.pop(0)
            return self.past[0][1]


class ClusterDNS:
    """Answers A for the names of headless services and their pods; `names()` gives {name: addresses}."""

    def __init__(self, names):
        self.names, self.silent = names, False
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.socket.bind((GATEWAY, 53))
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self):
        while True:
            query, peer = self.socket.recvfrom(512)
            if not self.silent:
                self.socket.sendto(self.answer(query), peer)

    def answer(self, query):
        at, labels = 12, []
        while query[at]:
            labels.append(query[at + 1:at + 1 + query[at]].decode().lower())
            at += 1 + query[at]
        name, (kind,) = '.'.join(labels), struct.unpack('!H', query[at + 1:at + 3])
        found = self.names().get(name.removesuffix(ZONE)) if name.endswith(ZONE) else None
        addresses = (found or []) if kind == 1 else []
        head = struct.pack('!HHHHHH', *struct.unpack('!H', query[:2]), 0x8580 if found else 0x8583, 1, len(addresses), 0, 0)
        return head + query[12:at + 5] + b''.join(
            struct.pack('!HHHIH', 0xc00c, 1, 1, 5, 4) + socket.inet_aton(a) for a in addresses)


class Template:
    """What the StatefulSet says of its pods, with the configuration that is mounted."""

    def __init__(self, documents, secret=None, config=None, servers=None, files=None):
        found = {d['kind']: d for d in documents}
        self.spec = found['StatefulSet']['spec']
        self.name = found['StatefulSet']['metadata']['name']
        self.service = self.spec['serviceName']
        self.pod = self.spec['template']['spec']
        self.container = self.pod['containers'][0]
        data = found['ConfigMap']['data']
        self.servers = str(servers or data['servers'])
        self.config = {**json.loads(data['rollcall.json']), 'ports': {'grpc': -1}, **(config or {})}
        self.secret, self.files, self.binary = secret, files or {}, None

    def but(self, **changes):
        """A copy with some fields changed."""
        other = object.__new__(Template)
        other.__dict__.update(self.__dict__, **changes)
        return other

    def environment(self, name, address):
        given = {'metadata.name': name, 'status.podIP': address}
        env = {}
        for e in self.container['env']:
            source = e.get('valueFrom', {})
            env[e['name']] = (e.get('value') or given.get(source.get('fieldRef', {}).get('fieldPath')) or
                              (self.servers if 'configMapKeyRef' in source else None) or
                              (self.secret if 'secretKeyRef' in source else None))
        return {k: v for k, v in env.items() if v is not None}

    def probe(self, which):
        p = self.container[which]
        ports = {q['name']: q['containerPort'] for q in self.container['ports']}
        port = p['httpGet']['port']
        return (ports.get(port, port), p['httpGet']['path'], p.get('periodSeconds', 10), p.get('timeoutSeconds', 1),
                p.get('failureThreshold', 3))


class Pod:
    """One life of a pod, from its creation to the end of its process."""
    count = 0

    def __init__(self, world, ordinal, template):
        Pod.count += 1
        self.world, self.ordinal, self.template = world, ordinal, template
        self.name = f'{template.name}-{ordinal}'
        self.ip, self.ns = f'{SUBNET}.{1 + Pod.count // 250}.{1 + Pod.count % 250}', f'pod{Pod.count}'
        self.ready, self.terminating, self.gone, self.restarts = False, False, False, 0
        self.volume = os.path.join(world.dir, 'volumes', self.name)
        self.log = os.path.join(world.dir, self.name + '.log')
        self.proc = None
        self.attach()
        self.keeper = threading.Thread(target=self.keep, daemon=True)
        self.keeper.start()

    def attach(self):
        link = f'v{Pod.count}'
        sh('ip', 'netns', 'add', self.ns)
        sh('ip', 'link', 'add', link, 'type', 'veth', 'peer', 'name', 'eth0', 'netns', self.ns)
        sh('ip', 'link', 'set', link, 'master', BRIDGE, 'up')
        for command in ('link set lo up', f'addr add {self.ip}/16 dev eth0', 'link set eth0 up',
                        f'route add default via {GATEWAY}'):
            sh('ip', '-n', self.ns, *command.split())

    def prepare(self):
        """Volume, mounted files; returns the program's arguments."""
        user = self.template.pod['securityContext']['runAsUser']
        etc = os.path.join(self.world.dir, f'{self.ns}.etc')
        os.makedirs(etc, exist_ok=True)
        files = {'rollcall.json': json.dumps(self.template.config).replace('/MOUNTED', etc), **self.template.files}
        for name, text in files.items():
            with open(os.path.join(etc, name), 'w', encoding='utf-8') as f:
                f.write(text)
        if not os.path.isdir(self.volume):
            os.makedirs(self.volume)
            os.chown(self.volume, user, user)
        env = self.template.environment(self.name, self.ip)
        paths = {'/var/lib/rollcall': self.volume, '/etc/rollcall.d': os.path.join(etc, 'rollcall.json')}
        args = []
        for arg in self.template.container['args']:
            arg = re.sub(r'\$\((\w+)\)', lambda m: env[m.group(1)], arg).replace('-config-dir=', '-config-file=')
            flag, equals, value = arg.partition('=')
            args.append(flag + equals + paths.get(value, value))
        return user, env, args

    def start(self):
        user, env, args = self.prepare()
        inside = ('mount --bind "$1" /etc/resolv.conf && shift && exec setpriv --reuid "$0" --regid "$0" --clear-groups '
                  '--no-new-privs --bounding-set=-all "$@"')
        with open(self.log, 'ab') as log:
            log.write(f'---- {self.ns} {self.ip} {time.monotonic():.2f}\n'.encode())
            log.flush()
            self.proc = subprocess.Popen(
                ['nsenter', f'--net=/run/netns/{self.ns}', 'unshare', '--mount', 'sh', '-c', inside, str(user),
                 self.world.resolv, self.template.binary or self.world.binary, *args], stdout=log, stderr=log, stdin=subprocess.DEVNULL,
                env={'PATH': os.environ['PATH'], **env})

    def keep(self):
        """Start it, ask the probes, start it again when it ends, until it is deleted."""
        probes = {w: [*self.template.probe(w), 0.0, 0] for w in ('readinessProbe', 'livenessProbe')}
        self.start()
        while not self.terminating:
            if self.proc.poll() is not None:
                self.ready = False
                if not self.pause(BACKOFF_S if self.restarts else 0.5):
                    break
                self.restarts += 1
                self.start()
            for which, p in probes.items():
                port, path, period, timeout, threshold, due, failed = p
                if time.monotonic() < due or self.terminating:
                    continue
                good = 200 <= ask(self.ip, 'GET', path, timeout=timeout, port=port)[0] < 400
                p[5], p[6] = time.monotonic() + period, 0 if good else failed + 1
                if which == 'readinessProbe' and (good or p[6] >= threshold):
                    self.ready = good
                elif which == 'livenessProbe' and p[6] >= threshold:
                    self.proc.kill()
                    p[6] = 0
            time.sleep(0.05)

    def pause(self, seconds):
        end = time.monotonic() + seconds
        while time.monotonic() < end and not self.terminating:
            time.sleep(0.02)
        return not self.terminating

    def delete(self, grace=None):
        """TERM, and KILL after the grace period, on a thread of its own; `gone` when that is over."""
        grace = self.template.pod['terminationGracePeriodSeconds'] if grace is None else grace
        self.terminating, self.ready = True, False

        def end():
            self.keeper.join()
            self.proc.send_signal(signal.SIGTERM if grace > 0 else signal.SIGKILL)
            try:
                self.proc.wait(grace if grace > 0 else None)
            except subprocess.TimeoutExpired:
                self.world.complaints.append(f'{self.name} did not end within its grace period')
                self.proc.kill()
                self.proc.wait()
            sh('ip', 'netns', 'del', self.ns)
            self.gone = True
        threading.Thread(target=end, daemon=True).start()

    def get(self, path, timeout=5.0):
        status, body = ask(self.ip, 'GET', path, timeout=timeout)
        return json.loads(body) if status == 200 else None

    def said(self, *words):
        with open(self.log, encoding='utf-8', errors='replace') as log:
            return any(all(w in line for w in words) for line in log)


class World:
    """The bridge, the DNS and the folder that all pods share. Call it inside of sandbox.enter()."""

    def __init__(self, binary, folder):
        self.dir, self.complaints = folder, []
        os.chmod(folder, 0o755)
        self.binary = shutil.copy(binary, os.path.join(folder, 'rollcall'))
        self.resolv = os.path.join(folder, 'resolv.conf')
        with open(self.resolv, 'w', encoding='utf-8') as f:
            f.write(f'nameserver {GATEWAY}\nsearch {ZONE[1:]} svc.cluster.local cluster.local\noptions ndots:5\n')
        # With an address of its own: else it has that of a port, and all lose it for seconds when that pod goes.
        sh('ip', 'link', 'add', BRIDGE, 'address', '0a:58:0a:4e:00:01', 'type', 'bridge')
        sh('ip', 'addr', 'add', GATEWAY + '/16', 'dev', BRIDGE)
        sh('ip', 'link', 'set', BRIDGE, 'up')
        self.names = Late({})
        self.dns = ClusterDNS(self.names.get)
