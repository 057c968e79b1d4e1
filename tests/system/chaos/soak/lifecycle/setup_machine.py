"""A host on which `rollcall setup` can write to /etc, /var and /root."""

import datetime
import json
import os
import shlex
import shutil
import subprocess
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from tests.support.harness import TIMEOUT_S
from tests.support.mounts import mounted, tmpfs
from tests.system.chaos.soak.lifecycle.credentials import CA_FILES, replace_file
from tests.system.chaos.soak.lifecycle.production import Machine

PRIVATE_FOLDERS = ("etc", "var", "root")
FILES_MIB = 512
CA_FOLDER, TLS_FOLDER = "/etc/rollcall/ca", "/etc/rollcall/tls"


def merge(settings, changes):
    """Change settings recursively. A value of None removes a setting."""
    for name, value in changes.items():
        if value is None:
            settings.pop(name, None)
        elif isinstance(value, dict):
            merge(settings.setdefault(name, {}), value)
        else:
            settings[name] = value


class SetupMachine(Machine):
    """Its processes see overlays of these folders, so the real ones do not change."""

    def __init__(self, site, dc, node, unit):
        self.unit, self.root = unit, node.directory / "files"
        super().__init__(site, dc, node)

    def _create_config_dir(self, site):
        node, data_dir = self.node, f"/var/lib/{self.unit}"
        site.mounts.enter_context(tmpfs(self.root, FILES_MIB))
        for name in PRIVATE_FOLDERS:
            folders = [self.root / f"{name}{suffix}" for suffix in ("", ".upper", ".work")]
            for folder in folders:
                folder.mkdir(0o755)
            options = f"lowerdir=/{name},upperdir={folders[1]},workdir={folders[2]}"
            site.mounts.enter_context(mounted("none", folders[0], "-t", "overlay", "-o", options))
        self.remove_configuration()  # that of a real installation on this machine
        self.path(data_dir).mkdir(exist_ok=True)
        binds = [(node.data_dir, self.path(data_dir))]
        binds += [(self.root / name, f"/{name}") for name in PRIVATE_FOLDERS]
        script = "".join(f"mount --rbind {shlex.join(map(str, bind))}\n" for bind in binds)
        node.prefix = [*self.prefix, "unshare", "--mount", "sh", "-ec"]
        node.prefix += [f'{script}cd /root\nexec "$@"', "sh"]
        node.args.append(f"-config-dir=/etc/{self.unit}.d")
        return self.path(f"/etc/{self.unit}.d")

    def path(self, name):
        """Return the path under which the test reaches a file of the host."""
        return self.root / Path("/root", name).relative_to("/")

    def remove_configuration(self):
        for name in ("rollcall", "rollcall.d", "rollcall-agent.d"):
            shutil.rmtree(self.path(f"/etc/{name}"), ignore_errors=True)

    def run(self, *command, stdin="", allowed_error=None):
        """Run a command as root in /root, and return its output. Other errors fail the test."""
        done = subprocess.run(
            [*self.node.prefix, *command],
            env={"PATH": os.environ["PATH"], **self.clocks.env},
            input=stdin,
            capture_output=True,
            text=True,
            timeout=3 * TIMEOUT_S,
            check=False,
        )
        output = done.stdout + done.stderr
        is_allowed = done.returncode == 0 or (allowed_error and allowed_error in done.stderr)
        assert is_allowed, f"{self.node.name}: {shlex.join(command)}: {output}"
        return output

    def rollcall(self, *arguments, **options):
        return self.run(self.node.binary, *arguments, **options)

    def read(self, name):
        return json.loads((self.config_dir / name).read_text())

    def edit(self, name, changes):
        """Change or create a JSON file in the configuration directory."""
        path = self.config_dir / name
        settings = self.read(name) if path.exists() else {}
        merge(settings, changes)
        replace_file(path, json.dumps(settings, indent=4))

    def age_certificate(self, days):
        """Replace the server's certificate as if it had been issued that much earlier."""
        path, age = self.path(f"{TLS_FOLDER}/server.pem"), datetime.timedelta(days)
        old = x509.load_pem_x509_certificate(path.read_bytes())
        key = self.path(f"{CA_FOLDER}/{CA_FILES[1]}").read_bytes()
        aged = x509.CertificateBuilder(
            old.issuer,
            old.subject,
            old.public_key(),
            x509.random_serial_number(),
            old.not_valid_before - age,
            old.not_valid_after - age,
            list(old.extensions),
        ).sign(serialization.load_pem_private_key(key, None), hashes.SHA256())
        replace_file(path, aged.public_bytes(serialization.Encoding.PEM).decode())
        return aged
