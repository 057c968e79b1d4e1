"""Checks accept the certificates that Consul's checks accept. Other connections stay strict."""

import datetime
from types import SimpleNamespace

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from tests.system.health.probe_helpers import http1, result, targets

PEM = serialization.Encoding.PEM
NOW, DAY = datetime.datetime.now(datetime.UTC), datetime.timedelta(days=1)
HOST = "order_api.consul"
PATH = "/v1/catalog/datacenters"
HANDLER = http1({PATH: b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n[]"})
IS_CA = x509.BasicConstraints(ca=True, path_length=None)
ANY_USAGE = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE])
CLIENT_USAGE = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH])
DATA_USAGE = x509.KeyUsage(*[bit == 3 for bit in range(9)])  # only dataEncipherment
OLD_ISSUER = x509.AuthorityKeyIdentifier(b"old", None, None)


def issue(subject, issuer, *extensions, host=HOST, key=None, days=1):
    """Return a key with its chain. Without an issuer, the certificate is self-signed."""
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, subject)])
    key = key or ec.generate_private_key(ec.SECP256R1())
    new = SimpleNamespace(name=name, key=key, serial=x509.random_serial_number(), chain=b"")
    issuer = issuer or new
    builder = x509.CertificateBuilder(issuer.name, name, key.public_key(), new.serial)
    builder = builder.not_valid_before(NOW - 2 * DAY).not_valid_after(NOW + days * DAY)
    identifier = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    for extension in (*extensions, identifier, x509.SubjectAlternativeName([x509.DNSName(host)])):
        builder = builder.add_extension(extension, critical=False)
    new.chain = builder.sign(issuer.key, hashes.SHA256()).public_bytes(PEM) + issuer.chain
    return new


def accepted_certificates(ca):
    return {
        "ordinary": issue("leaf", ca),
        "wildcard": issue("leaf", ca, host="*.Consul"),
        "subject of the CA": issue("ca", ca),
        "subject of the intermediate": issue("sub", issue("sub", ca, IS_CA)),
        "reissued CA": issue("leaf", ca, OLD_ISSUER),
        "any usage": issue("leaf", ca, ANY_USAGE),
        "any usage in the intermediate": issue("leaf", issue("sub", ca, IS_CA, ANY_USAGE)),
        "unsuitable key usage": issue("leaf", ca, DATA_USAGE),
        "RSA-1024": issue("leaf", ca, key=rsa.generate_private_key(65537, 1024)),
        "combined": issue("ca", ca, ANY_USAGE, host="*.consul"),
    }


def rejected_certificates(ca):
    elsewhere = x509.NameConstraints([x509.DNSName("example")], None)
    issuers = {
        "unknown CA": issue("ca", None, IS_CA),
        "intermediate of an unknown CA": issue("sub", issue("ca", None, IS_CA), IS_CA),
        "issuer is a leaf": issue("sub", ca, ANY_USAGE),
        "issuer cannot sign": issue("sub", ca, IS_CA, DATA_USAGE),
        "issuer for clients": issue("sub", ca, IS_CA, CLIENT_USAGE),
        "issuer for other names": issue("sub", ca, IS_CA, elsewhere),
        "expired issuer": issue("sub", ca, IS_CA, days=-1),
    }
    cases = {"self-signed": issue("ca", None)}
    for attempt, extensions in ("first", []), ("second", [OLD_ISSUER]):
        for name, issuer in issuers.items():
            cases[f"{name}, {attempt}"] = issue("leaf", issuer, *extensions)
        for host in "other.consul", "*", "*.example", "order*.consul", f"*.{HOST}":
            cases[f"{host}, {attempt}"] = issue(HOST, ca, *extensions, host=host)
        cases[f"expired, {attempt}"] = issue("leaf", ca, *extensions, days=-1)
        cases[f"client, {attempt}"] = issue("leaf", ca, *extensions, CLIENT_USAGE)
    return cases


@pytest.fixture
def ca(tmp_path):
    root = issue("ca", None, IS_CA, host="ca")
    root.file = tmp_path / "ca.pem"
    root.file.write_bytes(root.chain)
    return root


@pytest.fixture
def serve(tmp_path):
    """A function that starts an HTTPS server with a certificate, and returns its URL."""
    path = tmp_path / "target.pem"
    key_format = PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    with targets() as start:

        def function(certificate):
            path.write_bytes(certificate.chain + certificate.key.private_bytes(*key_format))
            return f"https://{start(HANDLER, path, ['http/1.1']).address}"

        yield function


def assert_results(node, serve, accepted, rejected):
    cases = accepted | rejected
    checks = [
        {"CheckID": name, "HTTP": serve(each) + PATH, "TLSServerName": HOST, "Interval": "2s"}
        for name, each in cases.items()
    ]
    node.put("/v1/agent/service/register", {"Name": "web", "Checks": checks})
    results = {name: result(node, name) for name in cases}
    assert not {name: results[name] for name in accepted if results[name][0] != "passing"}
    assert not {name: results[name] for name in rejected if "x509" not in results[name][1]}


@pytest.mark.ci
def test_system_cas(server, ca, serve):
    node = server(env={"SSL_CERT_FILE": str(ca.file)})
    assert_results(node, serve, accepted_certificates(ca), rejected_certificates(ca))


@pytest.mark.ci
def test_agent_cas_with_a_crl(server, ca, serve):
    revoked = {"revoked": issue("leaf", ca), "revoked, subject of the CA": issue("ca", ca)}
    crl = x509.CertificateRevocationListBuilder().issuer_name(ca.name)
    for certificate in revoked.values():
        entry = x509.RevokedCertificateBuilder(certificate.serial).revocation_date(NOW - DAY)
        crl = crl.add_revoked_certificate(entry.build())
    crl = crl.last_update(NOW - DAY).next_update(NOW + DAY).sign(ca.key, hashes.SHA256())
    ca.file.write_bytes(ca.chain + crl.public_bytes(PEM))
    tls = {"defaults": {"ca_file": str(ca.file)}}
    node = server(config={"enable_agent_tls_for_checks": True, "tls": tls})
    assert_results(node, serve, accepted_certificates(ca), rejected_certificates(ca) | revoked)


def test_commands_stay_strict(server, ca, serve):
    node, certificates = server(), accepted_certificates(ca)
    command = ["catalog", "datacenters", f"-ca-file={ca.file}", f"-tls-server-name={HOST}"]
    for name, status in ("ordinary", 0), ("wildcard", 1), ("any usage", 1), ("reissued CA", 1):
        node.output(*command, f"-http-addr={serve(certificates[name])}", status=status)
