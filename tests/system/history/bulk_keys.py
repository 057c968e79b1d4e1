"""Writes many keys quickly."""

TRANSACTION_SIZE = 64


def put_keys(server, prefix, count, value="eA=="):
    """Write the keys PREFIX0 to PREFIX(count-1). The value is in base64."""
    for first in range(0, count, TRANSACTION_SIZE):
        numbers = range(first, min(count, first + TRANSACTION_SIZE))
        writes = [{"KV": {"Verb": "set", "Key": f"{prefix}{n}", "Value": value}} for n in numbers]
        server.put("/v1/txn", writes)
