"""The limits and names that all callers share. README.md describes their interface."""

import itertools

TIMEOUT_S = 2.0  # of one lookup
EXIT_WITH_THREAD = ("setpriv", "--pdeathsig=KILL")

_numbers = itertools.count(1)


def unique_name(kind):
    """Return a name for the log and the files of a new caller."""
    return f"{kind}-{next(_numbers)}"
