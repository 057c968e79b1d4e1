"""The names of the files in build/dist."""

import platform
import re

from tests.support.harness import ROOT

VERSION = re.search(r'ROLLCALL_VERSION "(.*)"', (ROOT / "base/version.h").read_text())[1]
CPUS = {"amd64": "x86_64", "arm64": "aarch64"}
NATIVE = next((arch for arch, cpu in CPUS.items() if cpu == platform.machine()), None)


def file_names(arch=NATIVE):
    stem = f"rollcall_{VERSION}_linux_{arch}"
    return {
        "program": stem,
        "notices": f"{stem}.notices.txt",
        "tar": f"{stem}.tar.gz",
        "image": f"{stem}.image.tar",
        "deb": f"rollcall_{VERSION}+static_{arch}.deb",
        "rpm": f"rollcall-{VERSION}-1.{CPUS[arch]}.rpm",
    }
