"""Registrations and queries for the tests of zone-aware results."""

ZONE_AWARE = {"zone-aware": "true"}


def register(node, name, service="web", *, status="passing", host=None, meta=None, **fields):
    """Register an instance on a node of its own. The ID "a1" is in zone "a" and at 10.0.97.1.

    host adds fields to the node. meta replaces the metadata, and fields go to the service.
    """
    number = int(name[1:])
    address = f"10.{number // 256}.{ord(name[0])}.{number % 256}"
    if meta is None:
        meta = {"zone": name[0], "route-main": f"GET /{service}/*", **ZONE_AWARE}
    instance = {"Service": service, "ID": name, "Port": 80, "Address": address, "Meta": meta}
    node.put(
        "/v1/catalog/register",
        {
            "Node": f"{service}-{name}",
            "Address": address,
            "Service": {**instance, **fields},
            "Check": {"CheckID": "c", "Name": "c", "Status": status, "ServiceID": name},
            **(host or {}),
        },
    )


def register_all(node, names, service="web", **options):
    for name in names.split():
        register(node, name, service, **options)


def ids(rows):
    """Return the IDs in a response of /v1/health/service, in their order."""
    return " ".join(row["Service"]["ID"] for row in rows)


def health(node, query="passing", service="web", **options):
    return ids(node.get(f"/v1/health/service/{service}?{query}", **options))


def id_of(address):
    """Return the ID that register() gave this IPv4 address."""
    _, high, zone, low = map(int, address.split("."))
    return f"{chr(zone)}{high * 256 + low}"
