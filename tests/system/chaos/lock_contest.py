"""Processes that compete for locks during one fault: `rollcall lock` and the C library."""

import contextlib
import subprocess
import threading
from pathlib import Path

from tests.support.harness import ROOT
from tests.system.chaos.deployment import HTTP_PORT
from tests.system.chaos.environment import BALANCER
from tests.system.chaos.invariants import Hold

SHORT_HOLD_MS, WHOLE_FAULT_MS = 1500, 600_000
RESTART_PAUSE_S = 1.0
LIBRARIES = ["-lhttp_parser", "-ljansson", "-lssl", "-lcrypto", "-pthread"]


def compile_holder(library, directory):
    program = Path(directory, "lock_holder")
    source = Path(__file__).with_name("lock_holder.c")
    flags = ["-std=c11", "-D_GNU_SOURCE", f"-I{ROOT}/client"]
    subprocess.run(["gcc", *flags, "-o", program, source, library, *LIBRARIES], check=True)
    return program


class LockHolders:
    """Processes that compete for the locks below a prefix. Each starts again after it exits."""

    def __init__(self, directory, binary, program, prefix):
        self.directory, self.binary, self.program, self.prefix = directory, binary, program, prefix
        self.stop_file = Path(directory, "stop-holders")
        self.stop_file.unlink(missing_ok=True)
        self.stopping, self.mutex = threading.Event(), threading.Lock()
        self.threads, self.processes, self.holds = [], set(), []
        self.acquired = set()  # the locks that have had a holder

    def stop(self):
        """Stop all holders and return their holds."""
        self.stop_file.touch()
        with self.mutex:
            self.stopping.set()
            processes = list(self.processes)
        for process in processes:
            process.terminate()
        for process in processes:
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(10)
            process.kill()
        for thread in self.threads:
            thread.join()
        return self.holds

    def start(self, lock, client, addresses, hold_ms, env=None):
        """Add a holder. client is "command" or "library"."""
        key = self.prefix + lock
        command = [self.program, str(hold_ms), self.stop_file]
        if client == "command":
            options = ["-shell=false", f"-http-addr={addresses}"]
            command = [self.binary, "lock", *options, key, *command]
        else:
            command += [addresses, f"{key}/.lock"]
        arguments = (lock, f"the {client} at {addresses}", command, env)
        self.threads.append(threading.Thread(target=self._compete, args=arguments, daemon=True))
        self.threads[-1].start()

    def _compete(self, lock, holder, command, env):
        while True:
            with self.mutex, open(Path(self.directory, "holders.log"), "ab") as log:
                if self.stopping.is_set():
                    return
                process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, env=env)
                self.processes.add(process)
            times = []
            with process:
                for line in process.stdout:
                    if line.startswith(b"held "):
                        times[1:] = [int(line.split()[1]) / 1e9]
                        self.acquired.add(lock)
            with self.mutex:
                self.processes.remove(process)
                if times:
                    self.holds.append(Hold(self.prefix + lock, holder, times[0], times[-1]))
            self.stopping.wait(RESTART_PAUSE_S)


class LockContest(LockHolders):
    """Three locks with new keys, and their holders.

    The locks "command" and "library" are held through the target of the fault for as long as
    possible, while a second holder waits behind the balancer. The lock "busy" changes its holder
    every few seconds.
    """

    def __init__(self, deployment, program, number):
        binary, self.hosts = deployment.servers[0].binary, deployment.hosts
        super().__init__(deployment.directory, binary, program, f"locks/{number}/")

    def start_first_holders(self, target):
        self._start("command", "command", [target.host], WHOLE_FAULT_MS)
        self._start("library", "library", [target.host], WHOLE_FAULT_MS)
        self._start("busy", "command", self.hosts, SHORT_HOLD_MS)

    def all_acquired(self):
        return len(self.acquired) == 3

    def start_competitors(self):
        self._start("command", "command", [BALANCER], WHOLE_FAULT_MS)
        self._start("library", "library", [BALANCER], WHOLE_FAULT_MS)
        self._start("busy", "command", [BALANCER], SHORT_HOLD_MS)
        self._start("busy", "library", self.hosts[::-1], SHORT_HOLD_MS)

    def _start(self, lock, client, hosts, hold_ms):
        self.start(lock, client, ",".join(f"{host}:{HTTP_PORT}" for host in hosts), hold_ms)
