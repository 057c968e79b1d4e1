"""Evaluates a route table of Envoy, to show where a request goes and what it needs there."""

import re
from dataclasses import dataclass, field

AUTH_BY = "authentication"
AUTHENTICATED = "authenticated"


@dataclass(frozen=True)
class Outcome:
    cluster: str | None  # None if Envoy responds itself
    needs: frozenset = frozenset()  # AUTHENTICATED and the scopes
    is_derived: bool = field(default=False, compare=False)  # such as a rule for other spellings


def text_matches(matcher, text):
    if "safe_regex" in matcher:
        return re.fullmatch(matcher["safe_regex"]["regex"], text) is not None
    if "prefix" in matcher:
        return text.startswith(matcher["prefix"])
    return text == matcher.get("exact", matcher.get("path"))


def needs_of(route):
    filters = route.get("typed_per_filter_config", {})
    if AUTH_BY in filters:
        return frozenset()
    mutations = filters.get("rollcall.scopes", {}).get("mutations", {}).get("request_mutations", [])
    scopes = [each["append"]["header"]["value"].replace(",", " ").split() for each in mutations]
    return frozenset([AUTHENTICATED]).union(*scopes)


def routes_for(table, host, path):
    hosts = {each["domains"][0]: each for each in table["virtual_hosts"]}
    chosen = hosts.get(host) or hosts.get("*." + host.partition(".")[2]) or hosts["*"]
    if "routes" in chosen:
        return chosen["routes"]
    lists = chosen["matcher"]["matcher_tree"]["prefix_match_map"]["map"]
    prefix = max((each for each in lists if path.startswith(each)), key=len, default=None)
    return lists.get(prefix, chosen["matcher"]["on_no_match"])["action"]["typed_config"]["routes"]


def evaluate(table, path, method="GET", host="example.org"):
    """The table must be rendered with auth_by=AUTH_BY."""
    headers = {":path": path, ":method": method, ":authority": host}
    for route in routes_for(table, host, path):
        match = route["match"]
        if text_matches(match, path) and all(
            text_matches(each["string_match"], headers[each["name"]])
            for each in match.get("headers", [])
        ):
            if "route" not in route:
                break
            return Outcome(route["route"]["cluster"], needs_of(route), ".-" in route["name"])
    return Outcome(None)
