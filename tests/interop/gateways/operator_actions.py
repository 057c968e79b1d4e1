"""Routine work on a gateway's host. The gateway must serve its routes again after each action."""

import signal
import subprocess

from tests.support.harness import TIMEOUT_S

RELOAD_SIGNALS = {"nginx": signal.SIGHUP, "haproxy": signal.SIGUSR2}


def restart(gateway, position, log):
    process = gateway.procs[position]
    process.terminate()
    process.wait(TIMEOUT_S)
    gateway.spawn(process.args, log)
    gateway.procs[position] = gateway.procs.pop()


def restart_gateway(gateway):
    restart(gateway, 0, f"{gateway.name}.log")


def restart_updater(gateway):
    restart(gateway, 1, "watch.log")


def reload_own_configuration(gateway):
    if gateway.name in RELOAD_SIGNALS:
        gateway.procs[0].send_signal(RELOAD_SIGNALS[gateway.name])
    else:
        command = [gateway.program, "reload", "--config", gateway.path("caddy.json")]
        subprocess.run(command, env=gateway.environment(), check=True, timeout=TIMEOUT_S)


def actions_for(gateway):
    """Return the actions that the gateway's driver supports."""
    if gateway.name in ("caddy", *RELOAD_SIGNALS):
        return [restart_gateway, restart_updater, reload_own_configuration]
    return [restart_gateway] if gateway.name == "envoy" else []
