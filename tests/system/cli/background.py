"""Commands that keep running while a test observes them."""

import contextlib
import os
import signal
import subprocess


@contextlib.contextmanager
def background_command(node, *args, env=None, **options):
    """Start a command against a server, and yield its Popen. Kill its process group afterwards."""
    env = {**node.cli_env(), **(env or {})}
    with subprocess.Popen(
        [node.binary, *args], env=env, start_new_session=True, **options
    ) as child:
        try:
            yield child
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(child.pid, signal.SIGKILL)
