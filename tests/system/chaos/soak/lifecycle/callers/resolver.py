"""Unbound with the configuration of docs/guides/dns-forwarding.md, and a client of SRV records."""

import re
import time

import dns.exception
import dns.message
import dns.query
import dns.rcode
import dns.rdatatype

from tests.interop.dns.guide import block
from tests.interop.dns.programs import Unbound
from tests.support.harness import until
from tests.support.network import CLIENT
from tests.support.programs import require
from tests.system.chaos.soak.lifecycle.callers.common import unique_name
from tests.system.chaos.soak.services import spawn

DNS_PORT = 8600
TIMEOUT_S = 5  # as in glibc. Unbound can try a silent server several times for one query.
REPEAT_S = 1  # after a missing target; the next query can reach a server that still lists it
# Names outside the domain are refused, so that no query goes to the root servers.
ONLY_CONSUL = '    local-zone: "." refuse\n    local-zone: "consul." transparent\n'


class LookupFailedError(Exception):
    pass


class MissingTargetError(LookupFailedError):
    """The node of an SRV record can leave before the query for its address."""


class DocumentedUnbound(Unbound):
    outgoing_address = CLIENT

    def __init__(self, directory, nodes):
        super().__init__(directory, DNS_PORT)
        self.nodes = nodes

    def zone_config(self):
        servers = "".join(f"    forward-addr: {node.host}@{DNS_PORT}\n" for node in self.nodes)
        text, count = re.subn(
            r"( +forward-addr: .*\n)+", servers, block("unbound", "forward-zone:").text
        )
        assert count == 1, "the guide no longer has one list of forward-addr"
        return f"{ONLY_CONSUL}{text}\n"


class Resolver:
    """The nodes' DNS token must be able to read the services."""

    def __init__(self, site, nodes, _services):
        require("unbound")
        name = unique_name("unbound")
        self.unbound = DocumentedUnbound(site.directory / name, nodes)
        self.process = spawn(site, name, self.unbound.command())
        self.constant_targets = {}  # the name HEX.addr.DC.consul -> its address
        until("Unbound to listen", self._listens)

    def look_up(self, service):
        started = time.monotonic()
        while True:
            try:
                return self._endpoints(service, started + TIMEOUT_S)
            except MissingTargetError as error:
                if time.monotonic() > started + REPEAT_S:
                    return str(error)
            except LookupFailedError as error:
                return str(error)

    def _endpoints(self, service, deadline):
        records = self._resolve(f"{service}.service.consul", dns.rdatatype.SRV, deadline)
        targets = {record.target.to_text() for record in records}
        addresses = {target: self._address_of(target, deadline) for target in targets}
        return {f"{addresses[record.target.to_text()]}:{record.port}" for record in records}

    def close(self):
        self.process.kill()
        self.process.wait()

    def _listens(self):
        try:
            return self._query("localhost", dns.rdatatype.A, timeout_s=0.1) is not None
        except dns.exception.Timeout:
            return False

    def _query(self, name, kind, timeout_s):
        query = dns.message.make_query(name, kind, use_edns=0, payload=4096)
        address, port = self.unbound.address, self.unbound.port
        return dns.query.udp_with_fallback(query, address, timeout_s, port)[0]

    def _resolve(self, name, kind, deadline):
        """Return the records of this type. NXDOMAIN has none."""
        try:
            response = self._query(name, kind, max(deadline - time.monotonic(), 0.01))
        except (dns.exception.Timeout, OSError) as error:
            raise LookupFailedError(f"no response for {name}") from error
        if response.rcode() not in (dns.rcode.NOERROR, dns.rcode.NXDOMAIN):
            raise LookupFailedError(f"{dns.rcode.to_text(response.rcode())} for {name}")
        return [record for each in response.answer if each.rdtype == kind for record in each]

    def _address_of(self, target, deadline):
        """Resolve the target of an SRV record, because Unbound omits the additional section."""
        if target in self.constant_targets:
            return self.constant_targets[target]
        records = self._resolve(target, dns.rdatatype.A, deadline)
        if not records:
            raise MissingTargetError(f"the SRV target {target} has no address")
        if re.match(r"[0-9a-f]{8}\.addr\.", target):
            self.constant_targets[target] = records[0].address
        return records[0].address
