"""`rollcall tls cert renew` on files. ../setup/test_renew_clusters.py runs it on clusters."""

import json
import os
import resource
import shutil
import signal
import struct
import subprocess
from datetime import timedelta
from pathlib import Path

import pytest
from cryptography import x509

from tests.support.clock_shim import Clocks
from tests.support.pki import ExtendedPki, Pki

DAY_S = 86400


def load(path):
    return x509.load_pem_x509_certificate(Path(path).read_bytes())


def period(path):
    """Return the start and the end of a certificate. Version 42 of the library renamed both."""
    cert = load(path)
    suffix = "_utc" if hasattr(cert, "not_valid_after_utc") else ""
    return getattr(cert, f"not_valid_before{suffix}"), getattr(cert, f"not_valid_after{suffix}")


def lifetime_days(path):
    start, end = period(path)
    return round((end - start) / timedelta(days=1))


def identity(path):
    """Return everything that a renewal must keep."""
    cert = load(path)
    extensions = {e.oid: (e.critical, e.value) for e in cert.extensions}
    extensions.pop(x509.AuthorityKeyIdentifier.oid, None)
    return cert.subject, cert.public_key().public_numbers(), extensions


def names(path):
    extension = load(path).extensions.get_extension_for_class(x509.SubjectAlternativeName)
    return [str(name.value) for name in extension.value]


class Ca(Pki):
    """A CA that has issued one server certificate, `cert`. flags are those of `tls ca create`."""

    sign, revoke, openssl_ca = ExtendedPki.sign, ExtendedPki.revoke, ExtendedPki.openssl_ca

    def __init__(self, binary, folder, *flags):
        self.flags, self.clocks = flags, None
        super().__init__(binary, folder)
        self.cert = Path(self.server[0])

    def run_tls(self, *args):
        return super().run_tls(*args, *(self.flags if args[0] == "ca" else ()))

    def go_to_day(self, day):
        self.clocks = self.clocks or Clocks(Path(self.dir))
        self.clocks.shift(round(day * DAY_S))

    def command(self, *flags):
        """Return a command line. Without -cert or -config-dir, it renews `cert`."""
        has_target = any(flag.startswith(("-cert", "-config-dir")) for flag in flags)
        target = [] if has_target else [f"-cert={self.cert}"]
        signer = [f"-ca={self.ca}", f"-key={self.ca_key}"]
        return [self.binary, "tls", "cert", "renew", *signer, *target, *flags]

    def attempt(self, *flags, **options):
        env = {**os.environ, **(self.clocks.env if self.clocks else {})}
        command = self.command(*flags)
        return subprocess.run(
            command, env=env, capture_output=True, text=True, check=False, **options
        )

    def renew(self, *flags):
        """Run a command that must succeed, and return both of its outputs."""
        result = self.attempt(*flags)
        assert result.returncode == 0, result.stderr
        return result.stdout + result.stderr

    def refusal(self, *flags):
        """Run a command that must fail and change no file, and return its error."""
        before = self.files()
        result = self.attempt(*flags)
        assert result.returncode == 1, result.stdout + result.stderr
        assert self.files() == before
        return result.stderr

    def files(self):
        return {path: path.read_bytes() for path in Path(self.dir).iterdir() if path.is_file()}

    def verify(self, path):
        self.run("openssl", "verify", "-CAfile", self.ca, "-untrusted", path, path)

    def configure(self, tls, **settings):
        """Write a configuration, and return its flag."""
        folder = Path(self.dir, "config")
        folder.mkdir(mode=0o755, exist_ok=True)
        config = {"server": True, "ports": {"https": 8501}, "tls": tls, **settings}
        (folder / "tls.json").write_text(json.dumps(config))
        return f"-config-dir={folder}"


@pytest.fixture
def ca(binary, tmp_path):
    return Ca(binary, tmp_path / "ca")


@pytest.fixture
def new_ca(binary, tmp_path):
    return Ca(binary, tmp_path / "new")


@pytest.mark.parametrize(("days", "last_quiet_day"), [(365, 274), (30, 22), (800, 709), (4, 1)])
def test_certificate_is_renewed_once_when_it_is_due(ca, days, last_quiet_day):
    ca.cert = Path(ca.issue("-server", f"-days={days}")[0])
    ca.go_to_day(last_quiet_day)
    before, end = ca.files(), period(ca.cert)[1]
    assert ca.renew() == "" and ca.files() == before
    assert "is due for renewal on" in ca.renew("-dry-run")

    ca.go_to_day(last_quiet_day + 1.5)
    assert ca.renew("-dry-run").startswith(f"Would renew {ca.cert} until ")
    assert period(ca.cert)[1] == end
    assert ca.renew().startswith(f"Renewed {ca.cert} until ")
    assert period(ca.cert)[1] > end and ca.renew() == ""
    assert lifetime_days(ca.cert) == days


@pytest.mark.parametrize("days", [(-300, -1), (1, 300)], ids=["expired", "not-yet-valid"])
def test_invalid_certificate_is_replaced(ca, days):
    ca.cert = ca.sign("invalid", days=days)[0]
    assert "Renewed" in ca.renew()
    ca.verify(ca.cert)


def test_key_subject_names_and_usages_are_kept(ca):
    unusual = ca.sign(
        "unusual",
        "critical,URI:spiffe://example/web,email:a@example.com,IP:::1",
        extensions="extendedKeyUsage=clientAuth\nkeyUsage=digitalSignature",
    )
    for path, _ in (ca.server, ca.issue("-cli"), unusual):
        before, serial = identity(path), load(path).serial_number
        ca.renew(f"-cert={path}", "-force", "-days=100")
        assert identity(path) == before and load(path).serial_number != serial
        assert lifetime_days(path) == 100
        ca.verify(path)


def test_additional_names_are_added_once(ca):
    flags = ["-additional-ipaddress=fd00::9", "-additional-dnsname=a.example"]
    expected = [*names(ca.cert), "a.example", "fd00::9"]
    assert "Renewed" in ca.renew(*flags)
    assert ca.renew(*flags) == ""
    ca.renew("-force", *flags, "-additional-ipaddress=127.0.0.1")
    assert names(ca.cert) == expected


@pytest.mark.parametrize(
    "flag", ["-additional-dnsname=a,IP:10.0.0.1", "-additional-ipaddress=a", "-days=40000"]
)
def test_invalid_flag_is_refused(ca, flag):
    assert ca.refusal("-force", flag).startswith(flag.split("=")[0])


def test_name_outside_the_constraint_is_refused(binary, tmp_path):
    ca = Ca(binary, tmp_path, "-name-constraint", "-additional-name-constraint=example.com")
    permitted = "-additional-dnsname=a.example.com"
    error = ca.refusal(permitted, "-additional-dnsname=example.org")
    assert "name constraint does not permit DNS:example.org" in error
    ca.renew(permitted, "-additional-ipaddress=10.0.0.9")
    ca.verify(ca.cert)


def test_end_of_the_ca_limits_the_certificate(binary, tmp_path):
    ca = Ca(binary, tmp_path, "-days=500")
    ca.go_to_day(280)
    output = ca.renew()
    assert "Renewed" in output and "Rotate the CA" in output
    assert period(ca.cert)[1] == period(ca.ca)[1]
    last = ca.cert.read_text()

    ca.go_to_day(409)
    assert ca.renew() == ""
    for day in (411, 499):
        ca.go_to_day(day)
        assert ca.renew().startswith(f"Warning: the CA in {ca.ca} expires on")
    assert ca.cert.read_text() == last

    ca.go_to_day(501)
    assert "is valid only from" in ca.refusal()


def test_clock_before_the_ca_changes_nothing(ca):
    ca.go_to_day(-100)
    assert "this host's time" in ca.refusal()


# ---- the file ----


def test_chain_key_comments_and_mode_are_kept(ca):
    head = f"# comment\n{Path(ca.server[1]).read_text()}"
    tail = f"{Path(ca.ca).read_text()}# end"
    ca.cert.write_text(head + ca.cert.read_text() + tail)
    ca.cert.chmod(0o440)
    old = ca.cert.read_text()
    ca.renew(ca.configure({"defaults": ca.stanza((str(ca.cert), str(ca.cert)))}), "-force")
    new = ca.cert.read_text()
    assert new != old and new.startswith(head) and new.endswith(tail)
    assert new.count("BEGIN CERTIFICATE") == 2 and ca.cert.stat().st_mode & 0o7777 == 0o440


def test_access_control_list_is_kept(ca):
    entries = [(1, 6, -1), (2, 4, os.getuid()), (4, 0, -1), (16, 4, -1), (32, 0, -1)]
    acl = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)
    os.setxattr(ca.cert, "system.posix_acl_access", acl)
    ca.renew("-force")
    assert os.getxattr(ca.cert, "system.posix_acl_access") == acl


def test_symbolic_link_stays_and_its_target_is_renewed_once(ca, tmp_path):
    link, serial = tmp_path / "link.pem", load(ca.cert).serial_number
    link.symlink_to(ca.cert)
    assert ca.renew(f"-cert={link}", f"-cert={ca.cert}", "-force").count("Renewed") == 1
    assert link.is_symlink() and load(ca.cert).serial_number != serial


def test_links_do_not_lead_to_writes_of_other_files(ca):
    other, link = Path(ca.dir, "other"), Path(ca.dir, "link.pem")
    other.write_text("precious\n")
    link.symlink_to(other)
    assert "contains no valid certificate" in ca.refusal(f"-cert={link}", "-force")
    ca.cert.with_name(f".{ca.cert.name}.renew-tmp").symlink_to(other)
    ca.renew("-force")
    assert other.read_text() == "precious\n" and not ca.cert.is_symlink()


def test_special_and_missing_files_are_refused(ca, tmp_path):
    os.mkfifo(tmp_path / "pipe")
    for path in (tmp_path / "pipe", tmp_path):
        assert f"{path}: it is not a regular file" in ca.refusal(f"-cert={path}")
    assert "missing: No such file" in ca.refusal(f"-cert={tmp_path}/missing")


@pytest.mark.parametrize("killed", [True, False], ids=["killed", "write-error"])
def test_interrupted_write_keeps_the_old_file(ca, killed):
    def limit_file_size():
        signal.signal(signal.SIGXFSZ, signal.SIG_DFL if killed else signal.SIG_IGN)
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        resource.setrlimit(resource.RLIMIT_FSIZE, (100, 100))

    before = ca.files()
    result = ca.attempt("-force", preexec_fn=limit_file_size)
    assert result.returncode == (-signal.SIGXFSZ if killed else 1), result.stderr
    assert ca.cert.read_bytes() == before[ca.cert]
    assert len(ca.files()) == len(before) + killed
    ca.renew("-force")
    ca.verify(ca.cert)
    assert ca.files().keys() == before.keys()


def test_concurrent_runs_lose_no_name(ca):
    addresses = [f"10.0.0.{number}" for number in range(1, 9)]
    runs = [subprocess.Popen(ca.command(f"-additional-ipaddress={ip}")) for ip in addresses]
    assert [run.wait() for run in runs] == [0] * len(runs)
    assert set(addresses) < set(names(ca.cert))


# ---- what is never signed ----


def test_ca_certificates_are_refused(ca):
    intermediate = ca.sign("intermediate", extensions="basicConstraints=critical,CA:TRUE")[0]
    for path in (ca.ca, intermediate):
        assert "is a CA" in ca.refusal(f"-cert={path}", "-force")


def test_certificate_of_another_ca_with_the_same_name_is_refused(binary, tmp_path):
    ca, other = (Ca(binary, tmp_path / name, "-common-name=CA") for name in ("ca", "other"))
    shutil.copy(other.cert, ca.cert)
    error = ca.refusal("-force")
    assert f"Cannot renew {ca.cert}: the CA in {ca.ca} did not sign it" in error
    assert "-old-ca" in error


@pytest.mark.parametrize("place", ["-ca", "ca_file", "ca_path"])
def test_revoked_certificate_is_refused(ca, tmp_path, place):
    ca.cert, key = ca.sign("stolen")
    ca.revoke(ca.cert)
    (tmp_path / "cas").mkdir()
    shutil.copy(ca.trusted, tmp_path / "cas")
    (tmp_path / "cas/.DS_Store").write_bytes(b"\0\0\0\1Bud1")
    if place == "-ca":
        flag = f"-ca={ca.trusted}"
    else:
        path = ca.trusted if place == "ca_file" else str(tmp_path / "cas")
        flag = ca.configure({"https": {place: path, "cert_file": ca.cert, "key_file": key}})
    assert "a CRL revokes it" in ca.refusal(flag, "-force")
    assert "Renewed" in ca.attempt(flag, f"-cert={ca.server[0]}", "-force").stdout


def test_damaged_crl_is_an_error(ca):
    with open(ca.ca, "a") as file:
        file.write("-----BEGIN X509 CRL-----\nAAAA\n-----END X509 CRL-----\n")
    assert "has a damaged certificate or CRL" in ca.refusal("-force")


def test_faults_of_the_ca_are_reported_before_a_renewal_is_due(ca, new_ca):
    assert "has no CA certificate for the key" in ca.refusal(f"-key={new_ca.ca_key}")
    assert "has no CA certificate" in ca.refusal(f"-ca={ca.cert}", f"-key={ca.server[1]}")
    assert "must contain the CA's private key" in ca.refusal(f"-key={ca.ca}")
    os.chmod(ca.ca_key, 0o644)
    assert f"chmod 600 {ca.ca_key}" in ca.renew()
    os.remove(ca.ca_key)
    error = ca.refusal()
    assert ca.ca_key in error and "install -d -m 700 /etc/rollcall/ca" in error


# ---- the configuration ----


def test_each_configured_certificate_is_renewed_once(ca):
    def renewed(tls):
        return [line.split()[1] for line in ca.renew(ca.configure(tls), "-force").splitlines()]

    defaults = {"defaults": ca.stanza(ca.server)}
    assert renewed(defaults) == [ca.server[0]]
    assert renewed({**defaults, "https": ca.stanza(ca.client)}) == [ca.server[0], ca.client[0]]
    assert renewed({"internal_rpc": ca.stanza(ca.client)}) == [ca.client[0]]


def test_one_failure_does_not_stop_the_other_renewals(ca, new_ca):
    tls = {"internal_rpc": ca.stanza(new_ca.server), "https": ca.stanza(ca.server)}
    result = ca.attempt(ca.configure(tls), "-force")
    assert result.returncode == 1 and new_ca.server[0] in result.stderr
    assert result.stdout.startswith(f"Renewed {ca.cert}")


def test_key_file_must_match_if_it_exists(ca):
    flag = ca.configure({"defaults": ca.stanza((ca.server[0], ca.client[1]))})
    assert f"{ca.client[1]} is not its key" in ca.refusal(flag)
    os.remove(ca.client[1])
    assert "Renewed" in ca.renew(flag, "-force")


def test_configuration_without_a_certificate_is_an_error(ca):
    assert "nothing to renew" in ca.refusal(ca.configure({}))
    assert "nothing to renew" in ca.refusal(
        ca.configure({}, server=False, auto_encrypt={"tls": True})
    )
    assert "Cannot load the configuration" in ca.refusal(ca.configure({}, no_such_setting=1))


# ---- other CAs ----


def test_old_ca_moves_a_certificate_once_the_new_ca_is_trusted(ca, new_ca):
    flags = [ca.configure({"defaults": ca.stanza(ca.server)}), f"-old-ca={ca.ca}"]
    before = identity(ca.cert)
    assert "trusts only the old CA" in new_ca.refusal(*flags)
    with open(ca.ca, "a") as trusted:
        trusted.write(Path(new_ca.ca).read_text())
    assert "Renewed" in new_ca.renew(*flags)
    new_ca.verify(ca.cert)
    assert identity(ca.cert) == before and new_ca.renew(*flags) == ""


def test_certificate_that_the_host_does_not_trust_is_reported(ca, new_ca):
    flag = ca.configure({"defaults": ca.stanza(ca.server) | {"ca_file": new_ca.ca}})
    output = ca.renew(flag, "-dry-run")
    assert "CA files lack the CA" in output and "is valid" not in output


def test_old_ca_does_not_admit_revoked_or_unrelated_certificates(ca, new_ca):
    revoked = ca.sign("stolen")[0]
    ca.revoke(revoked)
    assert "a CRL revokes it" in new_ca.refusal(f"-cert={revoked}", f"-old-ca={ca.trusted}")
    assert "did not sign it" in new_ca.refusal(f"-cert={revoked}", f"-old-ca={new_ca.ca}")


def test_certificate_that_the_old_ca_shortened_gets_a_full_year(binary, tmp_path, new_ca):
    ca = Ca(binary, tmp_path / "old", "-days=20")
    ca.renew("-force")
    new_ca.renew(f"-cert={ca.cert}", f"-old-ca={ca.ca}")
    assert lifetime_days(ca.cert) == 365


def test_intermediate_ca_is_added_to_the_chain_once(ca):
    pair = ca.sign("intermediate", days=(-1, 900), extensions="basicConstraints=critical,CA:TRUE")
    for _ in range(2):
        ca.renew(f"-ca={pair[0]}", f"-key={pair[1]}", f"-old-ca={ca.ca}", "-force")
        assert ca.cert.read_text().count("BEGIN CERTIFICATE") == 2
        ca.verify(ca.cert)


@pytest.mark.parametrize("algorithm", ["rsa:2048", "ed25519"])
def test_ca_from_openssl_can_sign(ca, algorithm):
    old, (ca.ca, ca.ca_key) = ca.ca, ca.pair(ca.path("openssl"))
    request = f"openssl req -x509 -newkey {algorithm} -nodes -subj /CN=openssl -days 900"
    ca.run(*request.split(), "-out", ca.ca, "-keyout", ca.ca_key)
    ca.renew(f"-old-ca={old}")
    ca.verify(ca.cert)
