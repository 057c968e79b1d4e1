"""A check resolves a host name as getaddrinfo() of this system's glibc does.

Each row of the table is a set of configuration files, and the expected address of some names. Both
resolvers see these files in a private mount namespace, and query the servers of name_servers.py in
a private network namespace. They must return the expected address and send the same queries.
"""

import http.server
import json
import os
import socket
import subprocess
import sys
from dataclasses import dataclass, field

import pytest

from tests.support.harness import until
from tests.system.health.name_servers import (
    BY_TCP,
    GOOD,
    IPV6,
    OTHER,
    SERVERS,
    name_servers,
    serving,
)

pytestmark = [pytest.mark.long, pytest.mark.release, pytest.mark.parallel(4)]

NOT_FOUND, FAILED = "no such host", "temporary failure"
TIMEOUT_S = 30
FIRST, SECOND, THIRD, FOURTH, BY_IPV6 = (f"nameserver {address}\n" for address in SERVERS)
CLOSED = "nameserver 127.0.53.9\n"
QUICK = "options timeout:1 attempts:1\n"
LONG_NAME = ".".join(["a" * 60] * 3)

GETADDRINFO = """
import json, socket, sys
from concurrent.futures import ThreadPoolExecutor

def resolve(name):
    try:
        return socket.getaddrinfo(name.encode(), 80, type=socket.SOCK_STREAM)[0][4][0]
    except socket.gaierror as error:
        return "temporary failure" if error.errno == socket.EAI_AGAIN else "no such host"

names = sys.argv[1:]
print(json.dumps(dict(zip(names, ThreadPoolExecutor(len(names)).map(resolve, names)))))
"""
ISOLATE = """
echo "$1" >/proc/sys/kernel/hostname
for file in resolv.conf hosts nsswitch.conf; do mount --bind "$0/$file" "/etc/$file"; done
shift
exec "$@"
"""


@dataclass
class Row:
    resolv_conf: str
    expected: dict
    hosts: str = ""
    nsswitch: str = "hosts: files dns\n"
    aliases: str = ""
    hostname: str = "machine"
    env: dict = field(default_factory=dict)
    same_queries: bool = True


def search(domains, expected, more="", **settings):
    return Row(f"search {domains}\n{more}", expected, **settings)


ROWS = {
    "responses": Row(
        FIRST,
        {
            "a.good.test": GOOD,
            "B.Good.TEST": GOOD,
            "_under_score.good.test": GOOD,
            "a.six.test": IPV6,
            "a.both.test": IPV6,
            "a.noroute6.test": GOOD,
            "a.noroute4.test": GOOD,
            "a.many.test": "127.0.2.1",
            "a.failaaaa.test": GOOD,
            "a.nxaaaa.test": GOOD,
            "a.cname.test": GOOD,
            "a.foreign.test": GOOD,
            "a.decoy.test": GOOD,
            "a.edns.test": OTHER,
            "a.truncated.test": BY_TCP,
            "a.tcponly.test": NOT_FOUND,
            "a.nxdomain.test": NOT_FOUND,
            "a.nodata.test": NOT_FOUND,
            "a.dangling.test": NOT_FOUND,
            "a.servfail.test": FAILED,
            "a.refused.test": FAILED,
            "a.bare.test": FAILED,
            "a.lame.test": FAILED,
            "a.good.onion": NOT_FOUND,
            "a..good.test": NOT_FOUND,
            f"{'a' * 64}.good.test": NOT_FOUND,
            "127.1": "127.0.0.1",
        },
    ),
    "search_order": search(
        "nxdomain.test nodata.test faila.test other.test good.test",
        {"a": OTHER, "b.good.test": GOOD, "c.x": OTHER, "d.": NOT_FOUND, "e.servfail.test": OTHER},
    ),
    "ndots": search(
        "other.test",
        {"a.good.test": OTHER, "b.c.good.test": GOOD, "d.good.test.": GOOD},
        "options ndots:3\n",
    ),
    "ndots_zero": search("good.test", {"tld": OTHER, "a": GOOD}, "options ndots:0\n"),
    "ndots_limit": search(
        "other.test",
        {"a." * 14 + "good.test": GOOD, "b." * 13 + "good.test": OTHER},
        "options ndots:99\n",
    ),
    "servfail_continues_the_search": search(
        "cluster.test servfail.test tcpfail.test",
        {"a.good.test": GOOD, "b": FAILED},
        "options ndots:5\n",
    ),
    "servfail_before_the_right_domain": search("servfail.test good.test", {"a": GOOD}),
    **{
        f"{behavior}_skips_the_other_domains": search(
            f"{behavior}.test other.test",
            {"a.good.test": GOOD, "b": NOT_FOUND},
            f"{QUICK}options ndots:5\n",
        )
        for behavior in ("refused", "notimp", "formerr", "lame", "drop")
    },
    "cname_without_address_ends_the_search": search("dangling.test good.test", {"tld": NOT_FOUND}),
    "root_last": search("cluster.test .", {"a.good.test": GOOD}, "options ndots:5\n"),
    "root_first": search(". good.test", {"a": GOOD, "tld": OTHER}),
    "dots_around_domains": search("cluster.test. .good.test.", {"a": GOOD}),
    "invalid_domain": search("a..test good.test", {"a": NOT_FOUND, "tld": OTHER}),
    "candidate_too_long": search(
        f"{'b' * 60}.{'c' * 20}.good.test other.test", {"a": GOOD, LONG_NAME: NOT_FOUND}
    ),
    "32_domains": search(" ".join(f"d{i}.test" for i in range(31)) + " good.test", {"a": GOOD}),
    "last_of_domain_and_search": search(
        "other.test", {"a": GOOD}, "domain cluster.test\nsearch good.test\nsearch \n"
    ),
    "domain_has_one_value": search(
        "other.test", {"a": NOT_FOUND}, "domain cluster.test good.test\n"
    ),
    "domain_of_the_host_name": Row(FIRST, {"a": GOOD}, hostname="machine.good.test"),
    "no_tld_query": search(
        "cluster.test", {"tld": NOT_FOUND, "a.good.test": GOOD}, "options no-tld-query ndots:5\n"
    ),
    "no_tld_query_without_search": Row("options no-tld-query\n", {"tld": OTHER}),
    "failover": Row(
        FIRST + SECOND + QUICK,
        {
            **{
                f"a.{behavior}-good.test": GOOD
                for behavior in ("servfail", "refused", "notimp", "lame", "bare", "drop")
            },
            "a.nxdomain-good.test": NOT_FOUND,
            "a.nodata-good.test": NOT_FOUND,
            "a.faila-good.test": NOT_FOUND,
            "a.tcpfail-good.test": FAILED,
            "a.drop-truncated.test": BY_TCP,
            "a.drop.test": FAILED,
        },
    ),
    "last_error_decides": search(
        "refused-servfail.test servfail-drop.test servfail-refused.test good.test",
        {"tld": OTHER},
        FIRST + SECOND + QUICK,
    ),
    "closed_port_then_ipv6": Row(CLOSED + BY_IPV6, {"a.other-good.test": GOOD}),
    "no_server_reachable": search("good.test", {"a": FAILED, "b.good.test": FAILED}, CLOSED),
    "three_servers_at_most": Row(SECOND + THIRD + CLOSED + FIRST, {"a.good-refused.test": FAILED}),
    "attempts": Row(FIRST + SECOND + "options attempts:9\n", {"a.servfail.test": FAILED}),
    "no_attempts": Row("options attempts:0\n", {"a.good.test": FAILED}),
    "timeout_zero": Row(FIRST + FOURTH + "options timeout:0\n", {"a.drop-good.test": GOOD}),
    "rotate": Row(
        FIRST + SECOND + "options rotate\n",
        {"a.refused-good.test": GOOD, "a.good-refused.test": GOOD},
        same_queries=False,  # the first server is arbitrary
    ),
    "aaaa_dropped": Row(
        QUICK,
        {"a.dropaaaa.test": GOOD, "a.nxdropaaaa.test": NOT_FOUND},
        same_queries=False,  # glibc repeats both queries twice
    ),
    "no_aaaa": Row(
        "options no-aaaa\n", {"a.dropaaaa.test": GOOD, "a.both.test": GOOD, "a.six.test": NOT_FOUND}
    ),
    "single_request": Row(
        FIRST + SECOND + "options single-request-reopen edns0 trust-ad\n",
        {"a.both.test": IPV6, "a.faila-good.test": GOOD, "a.edns.test": GOOD},
    ),
    "use_vc": Row(
        CLOSED + FIRST + SECOND + "options use-vc\n",
        {"a.tcponly.test": BY_TCP, "a.both.test": IPV6, "a.servfail-good.test": FAILED},
    ),
    "hosts": search(
        "good.test",
        {
            "a.good.test": OTHER,
            "ALIAS": OTHER,
            "six": IPV6,
            "comment": GOOD,
            "invalid": GOOD,
            "a": GOOD,
            "b.good.test.": GOOD,
        },
        hosts=f" {OTHER}\ta.good.test alias b.good.test#comment\n::1 six\r\n1.2.3 invalid\n",
    ),
    "dns_before_hosts": Row(
        FIRST,
        {"a.good.test": GOOD, "a.servfail.test": OTHER, "b": OTHER},
        hosts=f"{OTHER} a.good.test a.servfail.test b",
        nsswitch="# hosts: files\nhosts:\tdns files\n",
    ),
    "hosts_only": Row(FIRST, {"a.good.test": NOT_FOUND}, nsswitch="hosts: files\n"),
    "environment": search(
        "other.test",
        {"a": GOOD, "b.other.test": GOOD, "short": GOOD, "absolute": OTHER},
        "options ndots:1\n",
        env={"LOCALDOMAIN": "cluster.test good.test", "RES_OPTIONS": "ndots:3"},
        aliases="short c.other.test\nabsolute d.other.test.\n",
    ),
    "empty_localdomain": search("good.test", {"a": NOT_FOUND}, env={"LOCALDOMAIN": ""}),
    "comments_and_odd_syntax": Row(
        f"#{FIRST};{FIRST} {FIRST}{FIRST.upper()}nameserver\nnameserver host.test\n"
        "nameserver 127.0.0.1:53\nnameserver 127.0.0.1#x\nnameserver 127.0.0.1\r\n"
        f"nameserver\t{SERVERS[1]} # comment\nsortlist 10.0.0.0/8\nunknown line\n"
        "search\tcluster.test,other.test.x  # other-good.test\n search other.test\n"
        "options unknown ndots:3x ndots attempts=0",
        {"a": GOOD, "b.other.test": GOOD},
    ),
}


class AddressHandler(http.server.BaseHTTPRequestHandler):
    """Responds with the address at which the client reached it."""

    def do_GET(self):
        address = self.connection.getsockname()[0].removeprefix("::ffff:")
        self.wfile.write(f"HTTP/1.0 200 OK\r\n\r\naddress={address}".encode())


class DualStackServer(http.server.ThreadingHTTPServer):
    address_family = socket.AF_INET6
    request_queue_size = 64

    def server_bind(self):
        self.socket.bind(self.server_address)  # without the lookup of the host's name


@pytest.fixture
def queries(network):
    """Start the name servers and the target of the checks. Return the list of DNS queries."""
    try:
        socket.create_server((IPV6, 0), family=socket.AF_INET6).close()
    except OSError:
        pytest.skip("no IPv6")
    with name_servers() as received, serving(DualStackServer(("::", 80), AddressHandler)):
        yield received


def isolate(row, directory):
    """Write the row's files. Return the command prefix and the environment that apply them."""
    files = {"resolv.conf": row.resolv_conf, "hosts": row.hosts, "nsswitch.conf": row.nsswitch}
    for name, text in {**files, "aliases": row.aliases}.items():
        (directory / name).write_text(text)
    prefix = ["unshare", "--mount", "--uts", "sh", "-ec", ISOLATE, str(directory), row.hostname]
    return prefix, {"HOSTALIASES": str(directory / "aliases"), "no_proxy": "*", **row.env}


def resolve_with_glibc(names, prefix, env):
    command = [*prefix, sys.executable, "-IS", "-c", GETADDRINFO, *names]
    return json.loads(subprocess.check_output(command, env=os.environ | env, timeout=TIMEOUT_S))


def result_of(check):
    output = check["Output"]
    if check["Status"] == "passing":
        return output.rpartition("address=")[2]
    if "dial tcp: lookup" not in output:
        return output
    return NOT_FOUND if NOT_FOUND in output else FAILED


def resolve_with_checks(node, names, timeout=f"{TIMEOUT_S}s"):
    """Return the result of a probe of each name, and deregister the checks."""
    for name in names:
        check = {"Name": name, "HTTP": f"http://{name}/", "Interval": "1s", "Timeout": timeout}
        node.put("/v1/agent/check/register", check)

    def probed():
        checks = node.get("/v1/agent/checks")
        return all(checks[name]["Output"] for name in names) and checks

    checks = until("the first probes", probed, TIMEOUT_S)
    for name in names:
        node.put(f"/v1/agent/check/deregister/{name}")
    return {name: result_of(checks[name]) for name in names}


def first_transmissions(queries):
    """Return the destinations of the first query for each question, which a check repeats."""
    first_ids, destinations = {}, {}
    for question, query_id, destination in list(queries):
        if first_ids.setdefault(question, query_id) == query_id:
            destinations.setdefault(question, []).append(destination)
    # Different threads record UDP and TCP queries, so only the order within each is known.
    return {key: sorted(value, key=lambda to: to[:3]) for key, value in destinations.items()}


@pytest.mark.parametrize("row", ROWS.values(), ids=ROWS)
def test_check_resolves_names_as_glibc_does(server, queries, tmp_path, row):
    prefix, env = isolate(row, tmp_path)
    assert resolve_with_glibc(row.expected, prefix, env) == row.expected
    glibc_queries = first_transmissions(queries)
    node = server(prefix=prefix, env=env)
    queries.clear()
    assert resolve_with_checks(node, row.expected) == row.expected
    if row.same_queries:
        assert first_transmissions(queries) == glibc_queries


def test_one_dropped_family_does_not_use_up_the_check_timeout(server, queries, tmp_path):
    expected = {"a": GOOD, "b.dropa.test": IPV6}
    row = search("nxdropaaaa.test dropaaaa.test", expected, "options timeout:30\n")
    prefix, env = isolate(row, tmp_path)
    assert resolve_with_checks(server(prefix=prefix, env=env), expected, "10s") == expected


def test_unanswered_query_is_repeated_within_a_long_timeout(server, queries, tmp_path):
    prefix, env = isolate(Row("options timeout:30 no-aaaa\n", {}), tmp_path)
    check = {"Name": "a", "TCP": "a.drop.test:80", "Interval": "1s", "Timeout": "1m"}
    server(prefix=prefix, env=env).put("/v1/agent/check/register", check)
    until("a second query", lambda: len(queries) == 2, 20)


def test_changed_resolv_conf_restarts_a_lookup_in_progress(server, queries, tmp_path):
    prefix, env = isolate(Row(FIRST + "options timeout:30\n", {}), tmp_path)
    node = server(prefix=prefix, env=env)
    check = {"Name": "waiting", "TCP": "a.drop-good.test:80", "Interval": "1s", "Timeout": "1m"}
    node.put("/v1/agent/check/register", check)
    until("a query", lambda: queries)
    (tmp_path / "resolv.conf").write_text(SECOND)
    assert resolve_with_checks(node, ["a.other-good.test"]) == {"a.other-good.test": GOOD}
    until("a passing check", lambda: node.get("/v1/agent/checks")["waiting"]["Status"] == "passing")


def test_changed_hosts_file_overrides_the_builtin_localhost(server, queries, tmp_path):
    prefix, env = isolate(Row(FIRST, {}), tmp_path)
    node = server(prefix=prefix, env=env)
    assert resolve_with_checks(node, ["localhost"]) == {"localhost": IPV6}
    (tmp_path / "hosts").write_text(f"{OTHER} localhost\n")
    assert resolve_with_checks(node, ["localhost"]) == {"localhost": OTHER}
    assert not queries
