"""Certificates for tests. A pair is a tuple of paths: (certificate, key)."""

import os
import ssl
import subprocess
import threading
import time
from pathlib import Path

SERVER_NAMES = "DNS:server.dc1.consul,DNS:localhost"
OPENSSL_CA_CONFIG = """\
[ca]
default_ca=x
[x]
database=index
new_certs_dir=.
rand_serial=yes
unique_subject=no
default_md=sha256
policy=p
x509_extensions=e
[p]
commonName=supplied
[e]
subjectAltName={names}
{extensions}
"""


def days_from_now(days):
    return time.strftime("%Y%m%d%H%M%SZ", time.gmtime(time.time() + days * 86400))


class Pki:
    """A CA with a server pair and a client pair, created in folder by `rollcall tls`."""

    def __init__(self, binary, folder):
        self.binary, self.dir, self.lock = str(binary), str(folder), threading.Lock()
        os.makedirs(folder, exist_ok=True)
        self.run_tls("ca", "create")
        self.ca, self.ca_key = self.pair(self.path("consul-agent-ca"))
        self.trusted = self.ca  # the ca_file of servers
        self.server = self.issue("-server")
        self.client = self.issue("-client")

    def path(self, name):
        return os.path.join(self.dir, name)

    @staticmethod
    def pair(prefix):
        return f"{prefix}.pem", f"{prefix}-key.pem"

    def run(self, *command):
        result = subprocess.run(command, cwd=self.dir, capture_output=True, text=True, check=False)
        assert result.returncode == 0, result.stderr
        return result.stdout

    def run_tls(self, *args):
        return self.run(self.binary, "tls", *args)

    def issue(self, *args):
        """Return a new pair. args are flags of `rollcall tls cert create`."""
        with self.lock:  # concurrent commands could choose the same file name
            lines = self.run_tls("cert", "create", *args).splitlines()
        return tuple(self.path(line.split()[-1]) for line in lines if line.startswith("==> Saved"))

    def stanza(self, pair, **settings):
        """Return a value for tls.https or tls.internal_rpc in a server's configuration."""
        return {"ca_file": self.trusted, "cert_file": pair[0], "key_file": pair[1], **settings}

    def context(self, pair=None):
        """Return a client's SSLContext that trusts the CA and presents the pair."""
        context = ssl.create_default_context(cafile=self.ca)
        if pair:
            context.load_cert_chain(*pair)
        return context


class ExtendedPki(Pki):
    """A Pki that also has invalid and unusual certificates, most of them signed by openssl."""

    def __init__(self, binary, folder):
        super().__init__(binary, folder)
        other = Pki(binary, self.path("other"))
        self.other_ca, self.of_other_ca = other.ca, other.server
        self.expired = self.sign("expired", days=(-3, -1))
        self.not_yet_valid = self.sign("not-yet-valid", days=(1, 3))
        self.other_datacenter = self.sign("other-datacenter", "DNS:server.dc2.consul")
        self.server_auth_only = self.sign("server-auth", extensions="extendedKeyUsage=serverAuth")
        self.client_auth_only = self.sign("client-auth", extensions="extendedKeyUsage=clientAuth")
        intermediate = self.sign("intermediate", extensions="basicConstraints=critical,CA:TRUE")
        self.chained = self.sign("chained", issuer=intermediate)
        with open(self.chained[0], "a") as chain:
            chain.write(Path(intermediate[0]).read_text())
        self.revoked = self.issue("-server")
        self.revoke(self.revoked[0])

    def openssl_ca(self, issuer, *args):
        self.run(
            "openssl", "ca", "-config", "ca.cnf", "-cert", issuer[0], "-keyfile", issuer[1], *args
        )

    def sign(self, name, names=SERVER_NAMES, days=(-1, 9), extensions="", issuer=None):
        """Return a new pair. days is the period of validity, relative to now."""
        certificate, key = self.pair(self.path(name))
        config = OPENSSL_CA_CONFIG.format(names=names, extensions=extensions)
        Path(self.dir, "ca.cnf").write_text(config)
        Path(self.dir, "index").touch()
        request = "openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes"
        self.run(*request.split(), "-subj", f"/CN={name}", "-keyout", key, "-out", "csr")
        period = ["-startdate", days_from_now(days[0]), "-enddate", days_from_now(days[1])]
        issuer = issuer or (self.ca, self.ca_key)
        self.openssl_ca(issuer, "-batch", "-notext", *period, "-in", "csr", "-out", certificate)
        return certificate, key

    def revoke(self, certificate):
        """Follow "Revoke a certificate" in docs/guides/tls.md. The CRL expires after a second."""
        issuer, crl = (self.ca, self.ca_key), Path(self.dir, "revoked.pem")
        self.openssl_ca(issuer, "-revoke", certificate)
        self.openssl_ca(issuer, "-gencrl", "-crlsec", "1", "-out", crl)
        self.trusted = self.path("trusted.pem")
        Path(self.trusted).write_text(Path(self.ca).read_text() + crl.read_text())
