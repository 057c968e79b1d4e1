"""The certificate and token files of the processes in the lifecycle test."""

import itertools
import shutil
import ssl
from pathlib import Path

from tests.support.pki import ExtendedPki

CA_FILES = ("consul-agent-ca.pem", "consul-agent-ca-key.pem")


def replace_file(path, text):
    temporary = path.with_suffix(".new")
    temporary.touch(0o600)
    temporary.write_text(text)
    temporary.replace(path)


class Identity:
    """The files of one process, under their names in the guides.

    flags are those of `rollcall tls cert create`, or None if the process has no certificate.
    """

    def __init__(self, folder, name, flags=None):
        folder.mkdir(parents=True, exist_ok=True)
        self.folder, self.flags = folder, flags
        self.ca, self.token = folder / CA_FILES[0], folder / f"{name}.token"
        self.certificate = self.key = None
        if flags:
            self.certificate, self.key = folder / f"{name}.pem", folder / f"{name}-key.pem"

    def install(self, pair):
        replace_file(self.key, Path(pair[1]).read_text())
        replace_file(self.certificate, Path(pair[0]).read_text())

    def context(self):
        context = ssl.create_default_context(cafile=self.ca)
        if self.certificate:
            context.load_cert_chain(self.certificate, self.key)
        return context

    def environment(self, nodes):
        """Return the whole environment of a command that is a client of these servers."""
        variables = {
            "PATH": "/usr/sbin:/usr/bin:/sbin:/bin",
            "CONSUL_HTTP_ADDR": ",".join(f"https://{node.host}:8501" for node in nodes),
            "CONSUL_HTTP_TOKEN_FILE": str(self.token),
            "CONSUL_CACERT": str(self.ca),
        }
        if self.certificate:
            variables["CONSUL_CLIENT_CERT"] = str(self.certificate)
            variables["CONSUL_CLIENT_KEY"] = str(self.key)
        return variables


class Authority:
    """The current CA, and the identities that trust it."""

    def __init__(self, program, folder):
        self.program, self.folder, self.numbers = program, folder, itertools.count(1)
        self.identities = {}  # the owner's name -> Identity
        self.replace_ca()

    def replace_ca(self, source=None):
        """Sign with a new CA, or the one in the folder source. No process trusts it yet."""
        self.pki = ExtendedPki(self.program, self.folder / f"ca-{next(self.numbers)}")
        for name in CA_FILES if source else ():
            shutil.copy(source / name, self.pki.dir)
        self.ca_text = Path(self.pki.ca).read_text()

    def add(self, owner, name, flags=("-client",)):
        identity = self.identities[owner] = Identity(self.folder / owner, name, flags)
        identity.ca.write_text(self.ca_text)
        self.renew(identity)
        return identity

    def renew(self, identity):
        if identity.flags:
            identity.install(self.pki.issue(*identity.flags))

    def trust(self, text):
        for identity in self.identities.values():
            replace_file(identity.ca, text)
