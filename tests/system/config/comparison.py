"""Compares the output of print-config with Consul's DebugConfig."""

import re

from tests.system.config.settings import SETTINGS

UNITS_NS = {"ms": 10**6, "s": 10**9, "m": 60 * 10**9, "h": 3600 * 10**9}
DURATION_PART = r"([\d.]+)(ms|s|m|h)"

# Consul's value and Rollcall's, if no source gives the setting.
UNSET = {
    "acl.default_policy": ("allow", None),
    "acl.down_policy": ("extend-cache", None),
    "dns_config.recursor_strategy": ("sequential", None),
    "limits.http_max_conns_per_client": (200, None),
    "performance.leave_drain_time": ("5s", None),
    "raft_snapshot_threshold": (16384, 32768),
    "reconnect_timeout": (None, "72h"),
    "session_ttl_min": (None, "10s"),
}
# The differences of docs/reference/differences.md: the value, and the warning that must be given.
INTENDED = {
    r"acl\.default_policy": r'acl.default_policy = "deny" .* overrides acl_',
    r"acl\.down_policy": r'acl.down_policy = "deny" .* overrides acl_',
    r"acl\.enable_key_list_policy": r"acl.enable_key_list_policy = true .* overrides acl_",
    r"acl\.enabled": r"acl_datacenter .* overrides acl.enabled",
    r"\w+\.Verify\w+": r"tls\.\S+ = true .* overrides verify_",
    r"\w+\.TLSMinVersion": r'"TLSv1_3" .* overrides tls_min_version',
    r"primary_datacenter": r"primary_datacenter .* overrides acl_datacenter",
    r"advertise_addr\w*": r"Consul sets only a tagged address",
    r"dns_config\.soa\.\w+": r"dns_config.soa is merged",
    r"locality\.\w+": r"locality is merged",
    r"enable_local_script_checks": r"overrides enable_local_script_checks",
}


def normalized(value):
    """Convert durations to nanoseconds, and empty values to None."""
    if isinstance(value, dict):
        value = {key: normalized(item) for key, item in value.items() if normalized(item)}
    elif isinstance(value, str) and re.fullmatch(f"({DURATION_PART})+", value):
        parts = re.findall(DURATION_PART, value)
        value = sum(round(float(number) * UNITS_NS[unit]) for number, unit in parts)
    return value or None


def lookup(value, path):
    for key in path.split("."):
        value = value[key] if isinstance(value, dict) else value
    return value


def setting_values(consul, rollcall):
    consul = consul | {
        "TxnMaxReqLen": max(consul["TxnMaxReqLen"], consul["KVMaxValueSize"]),  # as it is applied
        **{key: sorted(consul[key]) for key in ("RetryJoinLAN", "RetryJoinWAN")},
        **{x: consul[x].rstrip(".") + "." for x in ("DNSDomain", "DNSAltDomain") if consul[x]},
    }
    defaults = {
        "primary_datacenter": rollcall["datacenter"],
        "advertise_addr_wan": rollcall["advertise_addr"],
        "node_id": consul["NodeID"],
    }
    derived = {
        "retry_join": sorted(rollcall["retry_join"] + rollcall["start_join"]),
        "retry_join_wan": sorted(rollcall["retry_join_wan"] + rollcall["start_join_wan"]),
        "bootstrap_expect": 0 if rollcall["bootstrap"] else rollcall["bootstrap_expect"],
        "enable_local_script_checks": rollcall["enable_local_script_checks"]
        or rollcall["enable_script_checks"],
    }
    rollcall = defaults | rollcall | derived
    for names, path, _ in SETTINGS:
        if path:
            name = names.split()[0]
            yield name, lookup(consul, path), rollcall.get(name)
    for key, value in rollcall["rpc"].items():
        yield f"rpc.{key}", consul["TLS"]["InternalRPC"][key], value
        if rollcall["ports.https"] > 0 and key not in ("VerifyOutgoing", "VerifyServerHostname"):
            yield f"https.{key}", consul["TLS"]["HTTPS"][key], rollcall["https"][key]


def check_values(name, consul, rollcall):
    yield f"{name}.count", len(consul), len(rollcall)
    for theirs, ours in zip(consul, rollcall, strict=False):
        defaults = {
            "OutputMaxSize": 4096,
            "ScriptArgs": ours.get("Args"),
            "FailuresBeforeWarning": ours.get("FailuresBeforeCritical"),
        }
        for key, value in theirs.items():
            yield f"{name}.{key}", value, (defaults | ours).get(key)


def service_values(consul, rollcall):
    yield "services.count", len(consul), len(rollcall)
    for theirs, ours in zip(consul, rollcall, strict=False):
        checks = ours.get("Checks", []) + ([ours["Check"]] if "Check" in ours else [])
        yield from check_values("services.checks", theirs["Checks"], checks)
        tagged = {
            tag: {key.title(): value for key, value in address.items()}
            for tag, address in ours.get("TaggedAddresses", {}).items()
        }
        fields = {"Weights": {"Passing": 1, "Warning": 1}} | ours | {"TaggedAddresses": tagged}
        for key in theirs.keys() - {"Check", "Checks", "Connect", "Proxy"}:
            yield f"services.{key}", theirs[key], fields.get(key)


def is_intended(name, warnings):
    return any(
        re.fullmatch(names, name) and re.search(warning, "\n".join(warnings))
        for names, warning in INTENDED.items()
    )


def compare(consul, rollcall, counts):
    """Return the unintended differences as (name, Consul's value, Rollcall's). Update counts."""
    values = [
        *setting_values(consul, rollcall),
        *service_values(consul["Services"], rollcall["services"]),
        *check_values("checks", consul["Checks"], rollcall["checks"]),
        ("watches.count", len(consul["Watches"] or []), rollcall["watches"]),
    ]
    differences = []
    for name, theirs, ours in values:
        pair = normalized(theirs), normalized(ours)
        if theirs == "hidden" or pair == tuple(map(normalized, UNSET.get(name, ()))):
            continue
        counts["values"] += 1
        if pair[0] == pair[1]:
            continue
        if is_intended(name, rollcall["warnings"]):
            counts[f"intended: {name}"] += 1
        else:
            differences.append((name, theirs, ours))
    return differences
