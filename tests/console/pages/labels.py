"""Tests of the labels, counts, durations and optional columns that the console displays."""
import json
import re

from stand import Stand, Test, register

TESTS: list[Test] = []


def test(f: Test) -> Test:
    TESTS.append(f)
    return f


def column(s: Stand, table: str, title: str) -> list[str]:
    """Waits for the table with this accessible name, and returns the cells of one column."""
    return list(s.browser.wait(f'''(() => {{
        const table = document.querySelector({json.dumps(f'table[aria-label="{table}"]')});
        const all = (selector) => [...table?.querySelectorAll(selector) || []];
        const at = all('th').findIndex((h) => h.innerText.trim() === {json.dumps(title)});
        return at >= 0 && all('tr[aria-rowindex]').map((r) => r.cells[at].innerText.trim());
    }})()'''))


@test
def explain_heading(s: Stand) -> None:
    """the heading of Explain is a sentence with the query type, the tag filter and a count"""
    heading = '''[...document.querySelector('h1.question')?.childNodes || []]
        .map((n) => n instanceof Comment ? '' : (n.selectedOptions?.[0] || n).textContent)
        .join('')'''
    cases = (('web', 'An HTTP query without a tag filter returns 2 of 3 instances.'),
             ('mail?as=dns&tag=v1', 'A DNS query for the tag v1 returns 0 of 1 instance.'))
    for address, text in cases:
        s.fresh(f'#/explain/{address}')
        s.browser.wait(f'{heading} === {json.dumps(text)}')


@test
def lookup_rate(s: Stand) -> None:
    """the lookup rate of a consumer is rounded"""
    # A server reports a fractional rate only after a minute, so the test supplies the response.
    rows = [{'Reader': 'cart', 'PerMinute': 12.943}, {'Reader': 'cron', 'PerMinute': 0.2}]
    s.fresh()
    s.browser.run(f'''((real) => {{
        window.fetch = async (url, how) => url.includes('x/list/readers')
            ? Response.json({json.dumps({'Total': 2, 'Rows': rows})}) : real(url, how);
    }})(fetch)''')
    s.go('#/service/db')
    assert column(s, 'consumers', 'Lookups per minute') == ['13', '<1']


@test
def durations(s: Stand) -> None:
    """check intervals and session TTLs are shown without units that are zero"""
    intervals = ('1m', '1h', '1m30s', '10m', '1h5s')
    checks = [{'TCP': f'127.0.0.1:{s.server.http_port}', 'Interval': i} for i in intervals]
    s.call('PUT', 'agent/service/register', {'Name': 'timed', 'Port': 1, 'Checks': checks})
    session = s.call('PUT', 'session/create', {'TTL': '10m0s', 'NodeChecks': []})['ID']
    s.call('PUT', f'kv/timed?acquire={session}', b'')
    try:
        s.fresh('#/service/timed')
        s.sees('Interval:', '.detail')
        shown = re.findall(r'Interval: (.*)', s.browser.text('.detail'))
        assert sorted(shown) == sorted(intervals), shown
        s.go('#/keys')
        assert column(s, 'sessions', 'Session TTL') == ['10m']
    finally:
        s.call('PUT', f'session/destroy/{session}')
        s.call('DELETE', 'kv/timed')
        s.call('PUT', 'agent/service/deregister/timed')


@test
def event_sentences(s: Stand) -> None:
    """an event names its subject, and its count has a unit and a matching verb"""
    try:
        for status in ('critical', 'passing'):
            for number in (1, 2):
                register(s, 'geo-7', 'geo', number, status)
        s.fresh()
        s.sees('2 instances of geo: registered', '.events')
        s.sees('2 instances of geo are passing', '.events')
        register(s, 'geo-7', 'geo', 1, 'warning')
        s.sees('1 instance of geo has a warning', '.events')
        s.call('PUT', 'catalog/deregister', {'Node': 'geo-7', 'ServiceID': 'geo-2'})
        s.sees('1 instance of geo: deregistered', '.events')
        s.call('PUT', 'catalog/register', {'Node': 'geo-7', 'Address': '10.0.0.7', 'Check': {
            'CheckID': 'serfHealth', 'Status': 'critical'}})
        s.sees('Node geo-7 is unreachable', '.events')
    finally:
        s.call('PUT', 'catalog/deregister', {'Node': 'geo-7'})


@test
def line_counts(s: Stand) -> None:
    """the history of a key counts no line for a value that does not exist"""
    for value in (b'a', b'b', b'b\n', None, b'a\nb\n', b'a\nc\n', None):
        s.call('DELETE' if value is None else 'PUT', 'kv/counted', value)
    s.fresh('#/keys/counted')
    s.sees('History')
    counts = s.browser.run(
        '[...document.querySelectorAll(".tally")].map((e) => e.innerText).reverse()')
    assert counts == ['+1', '+1 \u22121', '+1', '\u22121', '+2', '+1 \u22121', '\u22122'], counts


@test
def metadata_columns(s: Stand) -> None:
    """the optional columns show the metadata that docs/guides/console.md names"""
    node = {'Node': 'meta-node', 'Address': '10.0.0.8',
            'NodeMeta': {'zone': 'z1', 'kind': 'large', 'version': '12.4'}}
    instances = ({'Meta': {'owner': 'payments', 'notes': 'runbooks/meta'}},
                 {'Meta': {'zone': 'z2'}},
                 {'Meta': {'zone': 'z2'}, 'Locality': {'Zone': 'z3'}})
    for number, fields in enumerate(instances, 1):
        service = {'Service': 'meta', 'ID': f'meta-{number}', **fields}
        s.call('PUT', 'catalog/register', {**node, 'Service': service})
    try:
        s.fresh('#/nodes?q=meta-node')
        for title, value in (('Zone', 'z1'), ('Kind', 'large'), ('Version', '12.4')):
            assert column(s, 'nodes', title) == [value], title
        s.fresh('#/services?q=meta')
        assert column(s, 'services', 'Owner') == ['payments']
        s.fresh('#/service/meta?sort=ID')
        assert column(s, 'instances', 'Zone') == ['z1', 'z2', 'z3']
        s.press('Runbook')
        s.browser.wait('location.hash === "#/keys/runbooks/meta"')
    finally:
        s.call('PUT', 'catalog/deregister', {'Node': 'meta-node'})
