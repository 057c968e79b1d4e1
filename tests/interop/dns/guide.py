"""The configurations of docs/guides/dns-forwarding.md, as shell scripts for a Debian host."""

import json
import shlex

from tests.support.harness import ROOT
from tests.system.docs.page import parse

BLOCKS = parse((ROOT / "docs/guides/dns-forwarding.md").read_text())
SERVERS = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]
UPSTREAM = "10.0.0.4"  # the site's regular DNS server, which serves the domain "example"


def block(kind, text):
    """Return the only block of this language that contains the text."""
    (found,) = (each for each in BLOCKS if each.kind == kind and text in each.text)
    return found


def agent_settings(name):
    """Return the first agent configuration that has this setting."""
    return json.loads(next(b.text for b in BLOCKS if b.kind == "json" and name in b.text))


def replaced(text, old, new):
    assert old in text, f"the guide no longer has {old!r}"
    return text.replace(old, new)


def write(path, text):
    return f"mkdir -p $(dirname {path}); echo {shlex.quote(text)} >{path}\n"


def unbound(stub=False, server_settings="", caches=False):
    forward = block("unbound", "forward-zone:")
    server, keyword, zone = forward.text.partition("forward-zone:")
    zone = block("unbound", "stub-zone:").text if stub else keyword + zone
    zone = replaced(zone, "no-cache: yes", "no-cache: no") if caches else zone
    site = f"""server:
    domain-insecure: "example"
    {server_settings}
forward-zone:
    name: "example"
    forward-addr: {UPSTREAM}"""
    return (
        write(forward.path, server + zone)
        + write("/etc/unbound/unbound.conf.d/site.conf", site)
        + "systemctl start unbound"
    )


def dnsmasq():
    config = block("ini", "server=/consul/")
    site = f"no-resolv\nserver={UPSTREAM}\nstop-dns-rebind\nrebind-domain-ok=/example/"
    return (
        write(config.path, config.text)
        + write("/etc/dnsmasq.d/site.conf", site)
        + "systemctl start dnsmasq"
    )


def bind():
    zone = block("named", 'zone "consul"')
    options = block("named", "validate-except")
    site = f'zone "example" {{ type forward; forward only; forwarders {{ {UPSTREAM}; }}; }};'
    return (
        write(zone.path, f"{zone.text}\n{site}")
        + write(options.path, replaced(options.text, '"consul";', '"consul"; "example";'))
        + "systemctl start named"
    )


def resolved():
    config = block("ini", "Domains=~consul")
    return (
        write(config.path, config.text)
        + f"systemctl start dbus systemd-resolved; resolvectl dns eth0 {UPSTREAM}"
    )


# For each resolver: its address, and the script that configures and starts it.
RESOLVERS = {
    "unbound-forward": ("127.0.0.1", unbound()),
    "unbound-stub": ("127.0.0.1", unbound(stub=True)),
    "unbound-strict": ("127.0.0.1", unbound(True, "qname-minimisation-strict: yes")),
    "dnsmasq": ("127.0.0.1", dnsmasq()),
    "bind": ("127.0.0.1", bind()),
    "systemd-resolved": ("127.0.0.53", resolved()),
}
# The configuration that Consul's users commonly have. The guide describes its limits.
CACHING_STUB = "unbound-caching-stub"
ALL_RESOLVERS = RESOLVERS | {CACHING_STUB: ("127.0.0.1", unbound(stub=True, caches=True))}
UNITS = "unbound dnsmasq named systemd-resolved"
