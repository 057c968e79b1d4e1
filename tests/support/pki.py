"""Certificates for tests: made by `rollcall tls`, and those that are odd by openssl."""
import os
import subprocess
import threading
import time

NAMES = 'DNS:server.dc1.consul,DNS:localhost'


def day(n):
    return time.strftime('%Y%m%d%H%M%SZ', time.gmtime(time.time() + n * 86400))


class Pki:
    def __init__(self, binary, folder):
        self.binary, self.dir, self.lock = binary, folder, threading.Lock()
        os.makedirs(folder, exist_ok=True)
        self.make('ca', 'create')
        self.ca, self.ca_key = self.path('consul-agent-ca.pem'), self.path('consul-agent-ca-key.pem')
        self.believed = self.ca
        self.server = self.issue('-server')
        self.client = self.issue('-client')

    def path(self, name):
        return os.path.join(self.dir, name)

    @staticmethod
    def pair(prefix):
        return prefix + '.pem', prefix + '-key.pem'

    def make(self, *args, at=None):
        run = subprocess.run([self.binary, 'tls', *args], cwd=at or self.dir, capture_output=True, text=True)
        assert run.returncode == 0, run.stderr
        return run.stdout

    def issue(self, *args):
        """(certificate, key), signed by our authority."""
        with self.lock:  # two at a time might choose the same number
            lines = self.make('cert', 'create', *args).splitlines()
        saved = [line.split()[-1] for line in lines if line.startswith('==> Saved')]
        return tuple(self.path(name) for name in saved)

    def stanza(self, pair, **rules):
        return dict({'ca_file': self.believed, 'cert_file': pair[0], 'key_file': pair[1]}, **rules)


class OddPki(Pki):
    """... with certificates that must not hold, or only just."""

    def __init__(self, binary, folder):
        super().__init__(binary, folder)
        other = self.path('other')
        os.makedirs(other)
        self.make('ca', 'create', at=other)
        self.make('cert', 'create', '-server', at=other)
        self.stranger = self.pair(os.path.join(other, 'dc1-server-consul-0'))
        self.other_ca = os.path.join(other, 'consul-agent-ca.pem')
        self.expired = self.sign('expired', days=(-3, -1))
        self.early = self.sign('early', days=(1, 3))
        self.elsewhere = self.sign('elsewhere', 'DNS:server.dc2.consul')
        self.serves = self.sign('serves', more='extendedKeyUsage=serverAuth')
        self.calls = self.sign('calls', more='extendedKeyUsage=clientAuth')
        self.middle = self.sign('middle', more='basicConstraints=critical,CA:TRUE')
        self.below = self.sign('below', by=self.middle)  # its file holds the authority between, too
        with open(self.below[0], 'a') as chain, open(self.middle[0]) as middle:
            chain.write(middle.read())
        self.stolen = self.issue('-server')
        self.revoke(self.stolen[0])

    def openssl(self, *args):
        run = subprocess.run(['openssl', *args], capture_output=True, text=True, cwd=self.dir)
        assert run.returncode == 0, run.stderr

    def sign(self, name, names=NAMES, days=(-1, 9), more='', by=None):
        """(certificate, key), signed by openssl: it can do what `rollcall tls` does not."""
        cert, key = self.pair(self.path(name))
        by = by or (self.ca, self.ca_key)
        with open(self.path('ca.cnf'), 'w') as f:
            f.write('[ca]\ndefault_ca=x\n[x]\ndatabase=index\nnew_certs_dir=.\nrand_serial=yes\ndefault_md=sha256\n'
                    f'policy=p\nx509_extensions=e\n[p]\ncommonName=supplied\n[e]\nsubjectAltName={names}\n{more}\n')
        open(self.path('index'), 'a').close()
        self.openssl('req', '-new', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:prime256v1', '-nodes',
                     '-subj', '/CN=' + name, '-keyout', key, '-out', 'csr')
        self.openssl('ca', '-batch', '-notext', '-config', 'ca.cnf', '-cert', by[0], '-keyfile', by[1],
                     '-startdate', day(days[0]), '-enddate', day(days[1]), '-in', 'csr', '-out', cert)
        return cert, key

    def revoke(self, cert):
        """docs/guides/tls.md, "Revoke a certificate"; the list is past its date at once."""
        by = ['-config', 'ca.cnf', '-cert', self.ca, '-keyfile', self.ca_key]
        self.openssl('ca', *by, '-revoke', cert)
        self.openssl('ca', *by, '-gencrl', '-crlsec', '1', '-out', 'revoked.pem')
        self.believed = self.path('believed.pem')
        with open(self.believed, 'w') as to:
            for part in (self.ca, self.path('revoked.pem')):
                with open(part) as f:
                    to.write(f.read())
