"""Every kind of answer, read by four parsers that others wrote."""
import json
import os
import re
import subprocess

import dns.edns
import dns.flags
import dns.message
import dns.query
import dns.rcode
import dns.rdatatype

import upstream
from catalog import instance
from server import Server, free_ports

TYPES = ('A', 'AAAA', 'SRV', 'TXT', 'ANY', 'SOA', 'NS', 'CNAME', 'PTR', 'MX')
NAMES = ('web.service.consul', 'WEB.service.DC1.consul', 'v1.web.service.consul',
         '_web._tcp.service.consul', '_web._v1.service.alt', 'own.service.consul',
         'six.service.consul', 'alias.service.consul', 'outside.service.consul',
         'big.service.consul', 'none.service.consul', 'n1.node.consul', 'n1.node.dc1.alt',
         'Dotted.Name.node.consul', 'none.node.consul', '0a000007.addr.dc1.consul',
         '20010db8000000000000000000000009.addr.consul', 'every.query.consul', 'consul', 'alt',
         'web.service.dc9.consul', '1.0.0.10.in-addr.arpa', '7.0.0.10.in-addr.arpa',
         'www.example.test', 'none.example.test', 'refused.test')
# How to ask: name, options of dig and kdig, options of drill, what dnspython is told.
WAYS = (('udp', ['+noedns', '+ignore'], ['-u'], {}),
        ('udp, EDNS', ['+bufsize=1232', '+nsid', '+nocookie', '+ignore'], ['-u', '-b', '1232'],
         {'payload': 1232, 'options': [dns.edns.GenericOption(3, b'')]}),
        ('tcp', ['+noedns', '+tcp'], ['-t'], {'tcp': True}))
BAD = re.compile(r'warning|malformed|bad packet|error|mismatch|extra bytes|parse', re.I)


def populate(s):
    meta = {'rack': 'a=b', 'rfc1035-note': 'free text', 'long': 'x' * 400}
    instance(s, 'n1', '10.0.0.1', {'Service': 'web', 'Port': 80, 'Tags': ['v1']}, meta=meta)
    instance(s, 'Dotted.Name', '10.0.0.2', {'Service': 'web', 'Port': 81}, 'warning')
    instance(s, 'n3', '10.0.0.3', {'Service': 'web', 'Port': 82}, 'critical')
    instance(s, 'n1', '10.0.0.1', {'Service': 'own', 'Port': 1, 'Address': '10.0.0.7'})
    instance(s, 'n6', '2001:db8::6', {'Service': 'six', 'Port': 6, 'Address': '2001:db8::9'})
    instance(s, 'n1', '10.0.0.1', {'Service': 'alias', 'Port': 1,
                                   'Address': 'web.service.consul'})
    instance(s, 'n2', '10.0.0.8', {'Service': 'outside', 'Port': 1,
                                   'Address': 'www.example.test'})
    wan = {'lan_ipv6': {'Address': '2001:db8::77', 'Port': 82},
           'wan': {'Address': '198.51.100.1', 'Port': 99},
           'wan_ipv4': {'Address': '198.51.100.1', 'Port': 99},
           'wan_ipv6': {'Address': '2001:db8::99', 'Port': 99}}
    instance(s, 'n2', '10.0.0.8', {'Service': 'tagged', 'Port': 82, 'Address': '10.9.9.9',
                                   'TaggedAddresses': wan})
    for i in range(200):
        instance(s, f'big-{i:03}', f'10.1.0.{i}', {'Service': 'big', 'Port': 1000 + i})
    s.call('POST', '/v1/query', {'Name': 'every', 'Service': {'Service': 'web'}})


def by_tool(tool, port, name, kind, options):
    """(rcode, number of answers) as the tool prints them; what it says against the answer."""
    where = ['-p', str(port)]
    if tool == 'dig' and '+tcp' not in options:
        options = [*options, '+notcp']  # else it asks for ANY over TCP
    if tool == 'drill':
        argv = ['drill', *options, *where, '@127.0.0.1', name, kind]
    else:
        argv = [tool, '@127.0.0.1', *where, '+time=5', '+tries=1' if tool == 'dig' else '+retry=0',
                *options, '-q', name, '-t', kind]
    p = subprocess.run(argv, capture_output=True, text=True, timeout=30)
    out = p.stdout + p.stderr
    status = re.search(r'(?:status|rcode): (\w+)', out)
    # kdig has a semicolon where the others have a comma.
    count = re.search(r'ANSWER: (\d+)', out)
    # Not bad: the header's line, and drill's remark that TC is set, as it must be.
    head = [x for x in out.splitlines() if x.startswith(';') and BAD.search(x)
            and 'GLOBAL' not in x.upper()
            and not re.search(r'rcode|->>|QUESTION|^;; IN|was truncated', x)]
    if p.returncode != 0 or status is None or count is None:
        return None, f'status {p.returncode}: {out[:400]}'
    # The name is ours to choose, so what it says against "error" is not.
    return (status[1], int(count[1])), '; '.join(x for x in head if name not in x)


def by_dnspython(port, name, kind, payload=None, options=None, tcp=False):
    q = dns.message.make_query(name, kind, use_edns=0 if payload else -1, payload=payload or 0,
                               options=options)
    ask = dns.query.tcp if tcp else dns.query.udp
    r = ask(q, '127.0.0.1', port=port, timeout=5)  # raises for trailing bytes and what not
    again = dns.message.from_wire(r.to_wire(max_size=65535))
    if r != again:
        return None, 'it is another message when written again'
    if payload and r.edns < 0:
        return None, 'no OPT record'
    n = sum(len(rrset) for rrset in r.answer)
    return (dns.rcode.to_text(r.rcode()), n), ''


def check_one(port, name, kind, way):
    _, dig, drill, python = way
    seen = {'dig': by_tool('dig', port, name, kind, dig),
            'kdig': by_tool('kdig', port, name, kind,
                            [x for x in dig if x != '+nocookie']),
            'drill': by_tool('drill', port, name, kind, drill),
            'dnspython': by_dnspython(port, name, kind, **python)}
    problems = [f'{who}: {why}' for who, (_, why) in seen.items() if why]
    if not problems and len({said for said, _ in seen.values()}) != 1:
        problems.append(f'they disagree: { {k: v[0] for k, v in seen.items()} }')
    return problems


def check_answers(port, tally):
    for way in WAYS:
        for name in NAMES:
            # Every type for some names, the common ones for all.
            full = name in ('web.service.consul', 'n1.node.consul')
            kinds = TYPES if full else ('A', 'SRV', 'ANY')
            problems = []
            for kind in kinds:
                problems += [f'{kind}: {p}' for p in check_one(port, name, kind, way)]
            tally.ok(f'four parsers read {name} over {way[0]}', not problems,
                     '\n     '.join(problems[:3]))


def check_chase(port, tally):
    r = dns.query.udp(dns.message.make_query('outside.service.consul', 'A'), '127.0.0.1',
                      port=port, timeout=5)
    texts = [str(x) for rrset in r.answer for x in rrset]
    tally.ok('what an alias leads to is looked up', texts == ['www.example.test.', '203.0.113.7'],
             str(texts))


def check_translation(port, tally):
    """translate_wan_addrs is on, but this is the service's own datacenter: it is reached inside."""
    said = []
    for kind in ('A', 'AAAA', 'SRV'):
        q = dns.message.make_query('tagged.service.consul', kind)
        r = dns.query.udp(q, '127.0.0.1', port=port, timeout=5)
        said.append(str(r.answer[0][0]))
    want = ['10.9.9.9', '2001:db8::77', '1 1 82 0a090909.addr.dc1.consul.']
    tally.ok('addresses for other datacenters are not given in this one', said == want, str(said))


def check_pipeline(port, tally):
    """Many queries on one connection, before any answer is read."""
    import socket
    import struct
    with socket.create_connection(('127.0.0.1', port), timeout=10) as c:
        asked = {}
        for i in range(60):
            name = ('big.service.consul', 'www.example.test', 'none.node.consul')[i % 3]
            q = dns.message.make_query(name, 'SRV' if i % 3 == 0 else 'A')
            q.id = 1000 + i
            asked[q.id] = name
            wire = q.to_wire()
            c.sendall(struct.pack('>H', len(wire)) + wire)
        c.shutdown(socket.SHUT_WR)
        f = c.makefile('rb')
        while asked:
            head = f.read(2)
            if len(head) < 2:
                break
            r = dns.message.from_wire(f.read(struct.unpack('>H', head)[0]))
            if str(r.question[0].name) != asked.pop(r.id, '') + '.':
                break
    tally.ok('60 queries on one connection are all answered', not asked, f'left: {len(asked)}')


def check_self(binary, tally):
    port = free_ports(1)[0]
    s = Server(binary, {'recursors': [f'127.0.0.1:{port}']})
    s.config['ports']['dns'] = port
    try:
        s.start()
        tally.ok('a server that is its own recursor is refused', False, 'it started')
    except RuntimeError as e:
        tally.ok('a server that is its own recursor is refused', 'own DNS address' in str(e),
                 str(e)[-300:])
    finally:
        s.__exit__()


def check_reload(binary, tally, recursor):
    """Other TTLs, and the first recursor, while the server runs; then one that is the server itself."""
    with Server(binary, {'dns_config': {'node_ttl': '7s'}}) as s:
        def asked(name):
            args = ['dig', '@127.0.0.1', '-p', str(s.dns_port), name, '+noall', '+answer', '+comments']
            return subprocess.run(args, capture_output=True, text=True, check=False).stdout

        def reload(**settings):
            s.config.update(settings)
            with open(os.path.join(s.dir, 'agent.json'), 'w') as f:
                json.dump(s.config, f)
            return s.call('PUT', '/v1/agent/reload')[0]

        before = asked('node1.node.consul'), asked('www.example.test')
        status = reload(dns_config={'node_ttl': '9s'}, recursors=[recursor])
        after = asked('node1.node.consul'), asked('www.example.test')
        tally.ok('a reload changes what DNS answers',
                 status == 200 and '\t7\t' in before[0] and 'REFUSED' in before[1]
                 and '\t9\t' in after[0] and '203.0.113.7' in after[1], f'{status} {before} {after}')
        status = reload(recursors=[f'127.0.0.1:{s.dns_port}'])
        tally.ok('a reload refuses the server as its own recursor',
                 status == 500 and '203.0.113.7' in asked('www.example.test'), str(status))


def run(binary, tally):
    with upstream.Upstream() as up:
        config = {'alt_domain': 'alt', 'recursors': [f'127.0.0.1:{up.port}'],
                  'translate_wan_addrs': True, 'dns_config': {'enable_truncate': True}}
        with Server(binary, config) as s:
            populate(s)
            check_answers(s.dns_port, tally)
            check_chase(s.dns_port, tally)
            check_translation(s.dns_port, tally)
            check_pipeline(s.dns_port, tally)
            status = s.stop()
            tally.ok('the server ends well', status == 0, f'status {status}: {s.log()[-2000:]}')
        check_reload(binary, tally, f'127.0.0.1:{up.port}')
    check_self(binary, tally)
