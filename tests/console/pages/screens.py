"""Every screen: it fits, shows what the API says, can be used by everybody, and text stays text."""
from urllib.parse import quote

from served import tool
from stand import ODD, Stand, Test

SCREENS = ['#/', '#/services', '#/service/web', '#/explain/web', '#/nodes', '#/node/host-1', '#/routes?url=/web/1', '#/keys',
           '#/keys/app/', '#/keys/app/web.json', '#/access', '#/servers', '#/login']
TESTS: list[Test] = []


def test(f: Test) -> Test:
    TESTS.append(f)
    return f


@test
def screens_in_all_sizes(s: Stand) -> None:
    """each screen fits from 390 to 1440 px, and no script fails"""
    s.fresh()
    for width in (390, 768, 1024, 1440):
        s.browser.size(width)
        for screen in SCREENS:
            s.go(screen)
            wide = s.browser.run('document.documentElement.scrollWidth')
            assert wide <= width, f'{screen} is {wide} px wide on a screen of {width}'
            assert 'could not be displayed' not in s.browser.text('main'), screen
            s.quiet()


@test
def everybody_can_use_it(s: Stand) -> None:
    """axe-core has no complaint about any screen, light and dark, wide and narrow"""
    with open(tool('AXE')) as f:
        axe = f.read()
    s.fresh()
    faults = []
    s.browser.run(axe + '; 0')
    for width, dark in ((1440, False), (1024, True), (390, False)):
        s.browser.size(width)
        s.browser.dark(dark)
        for screen in SCREENS:
            s.go(screen)
            found = s.browser.run('''axe.run(document, { runOnly: ['wcag2a', 'wcag2aa', 'wcag21a', 'wcag21aa', 'wcag22aa'] })
                .then((r) => r.violations.map((v) => v.id + ': ' + v.nodes.slice(0, 3).map((n) => n.html.slice(0, 160)).join(' | ')))''')
            faults += [f'{screen} {width}{" dark" if dark else ""}: {x}' for x in found]
    s.browser.size(1440)
    s.browser.dark(False)
    assert not faults, '\n'.join(faults[:20])


def rows(s: Stand, columns: int = 2) -> list[list[str]]:
    cells = f'Array.from(r.cells).slice(0, {columns}).map((c) => c.innerText.split("\\n")[0].trim())'
    return list(s.browser.run(f'Array.from(document.querySelectorAll("main .list tbody tr[aria-rowindex]")).map((r) => {cells})'))


@test
def numbers(s: Stand) -> None:
    """numbers on the page are those of the API"""
    s.fresh('#/services')
    s.browser.wait('document.querySelector("main tbody tr[aria-rowindex] .of")')
    seen = dict(rows(s))
    names = s.call('GET', 'catalog/services')
    assert sorted(seen) == sorted(names), (seen, names)
    for name in names:
        all_ = s.call('GET', f'health/service/{name}')
        good = [x for x in all_ if all(c['Status'] != 'critical' for c in x['Checks'])]
        assert seen[name] == f'{len(good)} of {len(all_)}', (name, seen[name], len(good), len(all_))
    needs = s.call('GET', 'x/overview')['NeedsTotal']
    s.go('#/', f'{needs} unhealthy service{"" if needs == 1 else "s"}')
    s.sees(f'{len(names)} services by severity')
    s.go('#/service/web', '2 of 3 instances healthy')
    s.go('#/explain/web', 'returns 2 of 3 instances')
    s.go('#/routes?url=GET%20/web/7', '2 of 3 instances healthy')
    s.quiet()


@test
def text_stays_text(s: Stand) -> None:
    """whatever people write in any field stays text"""
    short = ODD[:200]
    s.call('PUT', 'catalog/register', {
        'Node': 'odd-node', 'Address': '10.0.0.9', 'NodeMeta': {'zone': short, 'kind': short},
        'Service': {'Service': 'odd', 'ID': short, 'Port': 1, 'Tags': [ODD], 'Meta': {'owner': short, 'notes': short}},
        'Checks': [{'CheckID': short, 'Name': ODD, 'Status': 'critical', 'Output': ODD, 'Notes': ODD, 'ServiceID': short}]})
    session = s.call('PUT', 'session/create', {'Name': ODD, 'Node': 'odd-node', 'NodeChecks': []})['ID']
    s.call('PUT', f'kv/odd?acquire={session}', ODD.encode())
    s.fresh()
    name = quote(ODD, safe='')
    try:
        for screen in ('#/', '#/services', '#/service/odd', '#/explain/odd', '#/nodes', '#/node/odd-node', '#/keys', '#/keys/odd',
                       f'#/services?q={name}', f'#/{name}', f'#/service/{name}', f'#/routes?url={name}', f'#/keys?find={name}'):
            s.go(screen)
            assert s.browser.run('document.querySelectorAll("main img, main script").length') == 0, screen
            assert s.browser.run('document.title') != 'hurt', screen
            assert 'could not be displayed' not in s.browser.text('main'), screen
            wide = s.browser.run('document.documentElement.scrollWidth')
            assert wide <= 1440, f'{screen} is {wide} px wide'
        s.go('#/service/odd', '<img src=x')
        s.quiet()
    finally:
        s.call('PUT', 'catalog/deregister', {'Node': 'odd-node'})
        s.call('DELETE', 'kv/odd')
