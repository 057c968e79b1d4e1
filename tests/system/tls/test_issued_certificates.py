"""The `tls` commands issue no certificate that a common client rejects."""

import subprocess
from pathlib import Path

import pytest
from cryptography import x509

from tests.system.tls.test_renew import Ca, load, names

MALFORMED = [".example.com", "a..example.com", "example.com.", "a.*.example.com", "*", "a" * 64]


@pytest.fixture
def ca(binary, tmp_path):
    flags = ["-name-constraint", "-additional-name-constraint=example.com"]
    return Ca(binary, tmp_path / "ca", *flags)


def refusal(ca, *args):
    """Run a `tls` command that must fail and write no file, and return its error."""
    before = ca.files()
    result = subprocess.run(
        [ca.binary, "tls", *args], cwd=ca.dir, capture_output=True, text=True, check=False
    )
    assert result.returncode == 1 and ca.files() == before, args
    return result.stderr


def can_encipher(path):
    return load(path).extensions.get_extension_for_class(x509.KeyUsage).value.key_encipherment


def test_malformed_names_are_refused(ca):
    for name in MALFORMED:
        assert "valid DNS name" in ca.refusal(f"-additional-dnsname={name}")
        for flag in ("additional-dnsname", "dc", "node", "domain"):
            assert "valid" in refusal(ca, "cert", "create", "-server", f"-{flag}={name}")
    for name in (*MALFORMED, "*.example.com"):
        flags = ["-domain=other", "-name-constraint", f"-additional-name-constraint={name}"]
        assert "valid DNS name" in refusal(ca, "ca", "create", *flags)
    ca.renew("-additional-dnsname=*.example.com", "-additional-dnsname=A_b.example.com")
    ca.verify(ca.cert)


def test_names_outside_the_constraint_and_other_signers_are_refused(ca):
    create = ["cert", "create", "-server"]
    error = refusal(ca, *create, "-additional-dnsname=a.example.org")
    assert "does not permit DNS:a.example.org" in error
    assert "not that of a CA" in refusal(ca, *create, f"-ca={ca.cert}", f"-key={ca.server[1]}")


def test_renewal_corrects_an_earlier_certificate(ca):
    assert not can_encipher(ca.cert)
    usage = "keyUsage=critical,digitalSignature,keyEncipherment"
    ca.cert = ca.sign("earlier", "DNS:.example.com,DNS:a.example.com", extensions=usage)[0]
    ca.renew("-force")
    assert names(ca.cert) == ["a.example.com"] and not can_encipher(ca.cert)
    ca.verify(ca.cert)


def test_ed25519_ca_issues_and_renews(ca):
    request = "openssl req -x509 -newkey ed25519 -nodes -subj /CN=ca -days 800"
    ca.run(*request.split(), "-keyout", ca.ca_key, "-out", ca.ca)
    ca.cert = Path(ca.issue("-server")[0])
    ca.verify(ca.cert)
    ca.renew("-force")
    ca.verify(ca.cert)
