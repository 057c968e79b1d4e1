"""A minimal container runtime: runs the image's entrypoint in new namespaces. It needs root."""

import os
import shlex
import shutil
import signal
import subprocess
from pathlib import Path

from tests.packaging.deploy.shipped import DEPLOY
from tests.support.harness import TIMEOUT_S, until

UNSHARE = ["unshare", "--mount", "--net", "--pid", "--uts", "--ipc", "--fork", "--kill-child"]


def install_programs(binary, folder):
    folder.mkdir()
    shutil.copy(binary, folder / "rollcall")
    shutil.copy(DEPLOY / "container/entrypoint", folder)
    (folder / "entrypoint").chmod(0o755)
    (folder / "consul").symlink_to("rollcall")
    (folder / "docker-entrypoint.sh").symlink_to("entrypoint")
    (folder / "wget").symlink_to("/usr/bin/busybox")


def write_cgroup_files(folder, memory, cpu):
    """Write the files in which a Docker container sees its limits."""
    (folder / "group").mkdir(parents=True)
    (folder / "group/memory.max").write_text(f"{memory}\n")
    (folder / "group/cpu.max").write_text(f"{cpu}\n")
    (folder / "cgroup").write_text("0::/\n")
    (folder / "mountinfo").write_text("30 23 0:29 / /limits rw - cgroup2 cgroup2 rw\n")


class Container:
    """volumes maps a path to the names and contents of its files. The script box describes mode."""

    def __init__(
        self, binary, directory, command, env=None, user="0:0", mode="4", volumes=None, limits=None
    ):
        (directory / "root").mkdir()
        (directory / "volumes").mkdir()
        install_programs(binary, directory / "programs")
        for path, files in (volumes or {}).items():
            volume = directory / "volumes" / path.lstrip("/")
            volume.mkdir(parents=True)
            os.chown(volume, *map(int, user.split(":")))
            for name, text in files.items():
                (volume / name).parent.mkdir(exist_ok=True)
                (volume / name).write_text(text)
        if limits:
            write_cgroup_files(directory / "limits", **limits)
        self.env = {"PATH": "/usr/local/bin:/usr/bin:/bin:/usr/sbin:/sbin", **(env or {})}
        self.log_path = directory / "log"
        box = [Path(__file__).with_name("box"), directory / "root", directory / "programs"]
        with self.log_path.open("wb") as log:
            self.process = subprocess.Popen(
                [*UNSHARE, *box, user, mode, "entrypoint", *shlex.split(command)],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env=self.env,
            )

    def log(self):
        return self.log_path.read_text()

    def init_pid(self):
        """Return the host's ID of the first process as a string. It is empty before the start."""
        pid = self.process.pid
        return Path(f"/proc/{pid}/task/{pid}/children").read_text().strip()

    def run(self, command):
        """Run a command, like `docker exec`."""
        pid = self.init_pid()
        enter = ["nsenter", "-t", pid, "-a", "-r", "-w"] if pid else ["false"]
        words = [*enter, *shlex.split(command)]
        return subprocess.run(words, capture_output=True, text=True, env=self.env, check=False)

    def wait_healthy(self, command):
        def passes():
            assert self.process.poll() is None, f"the container exited: {self.log()}"
            # Until the script box has changed the root, a command would run on the host.
            root = Path(f"/proc/{self.init_pid() or 'self'}/root")
            return not root.samefile("/") and self.run(command).returncode == 0

        until(f"`{command}` to succeed", passes)

    def wait_exit(self):
        return self.process.wait(TIMEOUT_S)

    def close(self):
        # --kill-child does not reach a process that has changed its user.
        if self.process.poll() is None and (pid := self.init_pid()):
            os.kill(int(pid), signal.SIGKILL)
        self.process.kill()
        self.process.wait()
