"""The environment variables that both chaos tests read. README.md describes them."""

import os


def duration_s():
    return float(os.environ.get("CHAOS_SECONDS") or 120)


def named_faults():
    return os.environ.get("CHAOS_FAULTS", "").replace(",", " ").split()


def selected_faults(table):
    """Return the names in CHAOS_FAULTS, or all names in a table of faults."""
    names = named_faults() or list(table)
    unknown = [name for name in names if name not in table]
    assert not unknown, f"CHAOS_FAULTS has unknown faults {unknown}; choose from {list(table)}"
    return names
