"""Replaces the certificate files of running servers."""

from pathlib import Path

from tests.support.harness import until

STRICT = {"verify_incoming": True, "verify_outgoing": True, "verify_server_hostname": True}


def wait_verified(node):
    until("a verified cluster", lambda: node.cli("ready", "-settled").returncode == 0)


def trust(node, *pkis):
    temporary = node.directory / "ca.new"
    temporary.write_text("".join(Path(pki.ca).read_text() for pki in pkis))
    temporary.rename(node.directory / "ca.pem")


def install(node, pki):
    """Replace the certificate and its key, which are in one file."""
    temporary = node.directory / "own.new"
    temporary.write_text("".join(Path(path).read_text() for path in pki.server))
    temporary.rename(node.directory / "own.pem")


def use_tls_files(servers, pki):
    for node in servers:
        trust(node, pki)
        install(node, pki)
        ca, own = (str(node.directory / name) for name in ("ca.pem", "own.pem"))
        files = {"ca_file": ca, "cert_file": own, "key_file": own}
        node.config["tls"] = {"internal_rpc": files | STRICT}
