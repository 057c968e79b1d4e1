"""What one can do on the page, by pointer and by keyboard."""
import base64
import json
import os
import shutil
import tempfile
from typing import Any
from urllib.parse import quote

from cluster import World, form, who_leads
from stand import ODD, Stand, Test

TESTS: list[Test] = []


def test(f: Test) -> Test:
    TESTS.append(f)
    return f


@test
def the_keyboard_does(s: Stand) -> None:
    """the keyboard alone: two keys from the alarm to the cause, and everything else"""
    s.fresh()
    s.browser.wait('document.querySelector(".needs [data-row]")')
    for key in ('j', 'Enter'):
        s.browser.key(key)
    s.sees('the queue is full', '.detail')
    where = 'decodeURIComponent(location.hash)'
    for keys, place in (('e', '#/explain/mail'), ('u', '#/service/mail'), ('u', '#/services'), ('gk', '#/keys'), ('gn', '#/nodes'),
                        ('gr', '#/routes'), ('ga', '#/access'), ('gv', '#/servers'), ('go', '#/'), ('gs', '#/services')):
        for key in keys:
            s.browser.key(key)
        s.browser.wait(f'{where} === {json.dumps(place)}')
    s.browser.settle()
    s.browser.key('f')
    s.browser.type('db')
    s.browser.wait(f'{where} === "#/services?q=db" && document.querySelectorAll("tbody tr[aria-rowindex]").length === 1')
    s.browser.key('Escape')
    s.browser.key('/')
    s.browser.type('web')
    s.sees('web', 'dialog')
    s.browser.key('Enter')
    s.browser.wait(f'{where} === "#/service/web"')
    s.browser.key('?')
    s.sees('Status icons', 'dialog')
    s.browser.key('Escape')
    s.browser.wait('!document.querySelector("dialog")')
    unseen = s.browser.run('''(() => {
        const all = [...document.querySelectorAll('a, button:enabled, input:enabled, [tabindex="0"]')].filter((e) => e.checkVisibility());
        return all.filter((e) => { e.focus(); return document.activeElement !== e; }).map((e) => e.outerHTML.slice(0, 80));
    })()''')
    assert unseen == [], unseen
    s.quiet()


@test
def maintenance(s: Stand) -> None:
    """maintenance says who loses an answer, begins, ends and is taken back"""
    def held() -> int:
        return len([x for x in s.call('GET', 'health/service/db') if any(c['Status'] != 'passing' for c in x['Checks'])])

    s.fresh('#/service/db')
    s.browser.wait('document.querySelector("[data-maintenance]")')
    s.browser.key('m')
    s.sees('3 → 0', 'dialog')
    s.browser.type('new disks')
    assert s.browser.run('document.querySelector("dialog .main").disabled'), 'it leaves nobody to answer'
    s.fill('dialog .preview + .field input', 'db')
    s.press('Start maintenance', 'dialog')
    s.sees('Maintenance started for all instances of db', '.notes')
    assert held() == 3
    s.sees('new disks')
    s.press('Undo', '.notes')
    s.browser.until(lambda: held() == 0, 'maintenance is taken back')
    s.quiet()


@test
def deregistration(s: Stand) -> None:
    """an instance is deregistered, and comes back as it was"""
    def those() -> list[Any]:
        return sorted((x['ServiceID'], x['Node'], x['ServicePort'], x['ServiceTags']) for x in s.call('GET', 'catalog/service/db'))

    before = those()
    s.fresh('#/service/db?i=db-2')
    s.opens('Deregister', '.detail')
    s.sees('3 → 2', 'dialog')
    s.press('Deregister', 'dialog footer')
    s.sees('Deregistered db-2.', '.notes')
    assert len(those()) == 2
    s.press('Undo', '.notes')
    s.browser.until(lambda: those() == before, 'it is back')
    s.quiet()


@test
def keys_are_written(s: Stand) -> None:
    """a key is made, compared, saved, taken back and deleted; line ends and flags stay"""
    s.call('PUT', 'kv/app/web.json?flags=7', b'{"workers": 3}\r\n')
    s.fresh('#/keys/app/web.json')
    b = s.browser
    s.fill('textarea', '{"workers": 4}\n')
    b.key('s', ctrl=True)
    s.sees('{"workers": 3}')
    b.type('more work')
    b.key('Enter', ctrl=True)
    s.sees('Saved.', '.notes')
    entry = s.call('GET', 'kv/app/web.json')[0]
    assert (base64.b64decode(entry['Value']), entry['Flags']) == (b'{"workers": 4}\r\n', 7), entry
    s.press('Undo', '.notes')
    s.sees('Reverted to the previous value.', '.notes')
    assert base64.b64decode(s.call('GET', 'kv/app/web.json')[0]['Value']) == b'{"workers": 3}\r\n'

    s.go('#/keys/app/new', 'This key does not exist.')
    s.fill('textarea', 'x')
    s.press('Review and save')
    s.press('Save')
    s.sees('Saved.', '.notes')
    assert s.value('app/new') == b'x'
    s.sees('History')  # this column moves the buttons when it appears
    s.press('Delete')
    s.fill('dialog input', 'app/new')
    s.press('Delete', 'dialog footer')
    s.sees('Deleted app/new.', '.notes')
    assert s.call('GET', 'kv/app/?keys') == ['app/binary', 'app/web.json']
    s.quiet()


@test
def two_write_one_key(s: Stand) -> None:
    """who is slower is told, and loses nothing"""
    s.fresh('#/keys/app/web.json')
    s.fill('textarea', 'mine')
    s.call('PUT', 'kv/app/web.json', b'theirs')
    s.browser.key('s', ctrl=True)
    s.browser.key('Enter', ctrl=True)
    s.sees('while you were editing')
    assert s.value('app/web.json') == b'theirs'
    s.press('Compare with my draft')
    s.sees('theirs')
    s.press('Save')
    s.sees('Saved.', '.notes')
    assert s.value('app/web.json') == b'mine'
    s.call('PUT', 'kv/app/web.json', b'{"workers": 3}\r\n')
    s.quiet()


@test
def a_folder_comes_back(s: Stand) -> None:
    """what was in a folder comes back in one step, after one has seen it"""
    s.call('PUT', 'kv/young/a', b'old')
    then = s.call('GET', 'x/kv-history/young/a')[0]['Time']
    s.call('PUT', 'kv/young/a', b'new')
    s.call('PUT', 'kv/young/b', b'new')
    s.fresh('#/keys/young/')
    s.fill('.pane div.inline input', then)
    s.opens('Revert', '.pane')
    s.sees('young/b', 'dialog')
    s.press('Revert', 'dialog')
    s.sees('Reverted 2 keys.', '.notes')
    assert s.value('young/a') == b'old' and s.call('GET', 'kv/young/?keys') == ['young/a']
    s.call('DELETE', 'kv/young/a')
    s.quiet()


@test
def odd_keys(s: Stand) -> None:
    """keys of any name are found and changed, and bytes that are no text are left alone"""
    for name in ('odd/a b?c#d%25é', 'odd//x/', 'odd/' + ''.join(c for c in ODD[:180] if c.isprintable())):
        path = 'kv/' + quote(name, safe='')
        s.call('PUT', path, b'one')
        s.fresh('#/keys/odd/')
        s.press(name[4:].split('/')[0] or '/', '.tree nav ul ul')
        if name.endswith('/'):
            s.sees('odd//', '.pane')
        else:
            s.browser.wait('document.querySelector("textarea")?.value === "one"')
            s.fill('textarea', 'two')
            s.press('Review and save')
            s.press('Save')
            s.sees('Saved.', '.notes')
            assert s.value(name) == b'two', name
        s.quiet()
        s.call('DELETE', path)
    s.fresh('#/keys/app/binary')
    s.sees('Binary value: 256 bytes.')


@test
def snapshots(s: Stand) -> None:
    """a snapshot is saved, and brings back what was"""
    folder = tempfile.mkdtemp(prefix='browser-')
    try:
        s.browser.send('Browser.setDownloadBehavior', behavior='allow', downloadPath=folder)
        s.fresh('#/servers')
        s.press('Save snapshot')
        s.browser.until(lambda: [f for f in os.listdir(folder) if f.endswith('.tgz')], 'the snapshot is there')
        path = os.path.join(folder, os.listdir(folder)[0])
        s.call('PUT', 'kv/later', b'x')
        s.browser.send('DOM.enable')
        root = s.browser.send('DOM.getDocument')['root']['nodeId']
        field = s.browser.send('DOM.querySelector', nodeId=root, selector='input[type=file]')['nodeId']
        s.browser.send('DOM.setFileInputFiles', files=[path], nodeId=field)
        s.fill('dialog input', 'restore')
        s.press('Restore', 'dialog footer')
        s.sees('Snapshot restored.', '.notes')
        assert 'later' not in s.call('GET', 'kv/?keys')
        s.quiet()
    finally:
        shutil.rmtree(folder, ignore_errors=True)


@test
def leadership_transfer(s: Stand) -> None:
    """the Servers screen transfers leadership to a follower"""
    world = World(s.server.binary)
    try:
        agents = form(world, ['a', 'b'], '-ui')
        leader = who_leads(agents)
        follower = next(a for a in agents if a is not leader)
        s.browser.open(f'http://{leader.ip}:8500/ui/#/servers')
        s.opens('Make leader')
        s.fill('dialog input', follower.name)
        s.press('Transfer leadership', 'dialog footer')
        s.sees(f'Transferred leadership to {follower.name}.', '.notes')
        s.browser.until(lambda: leader.leader() == follower.ip, 'the follower is the leader')
    finally:
        s.browser.open('about:blank')
        world.close()


@test
def one_name_on_two_nodes(s: Stand) -> None:
    """what is done to one instance spares its namesake on another node"""
    for node in ('host-1', 'host-2'):
        s.call('PUT', 'catalog/register', {'Node': node, 'Address': '10.0.0.1', 'SkipNodeUpdate': True,
                                           'Service': {'Service': 'twin', 'ID': 'twin', 'Port': 1}})
    s.fresh('#/service/twin?i=host-2/twin')
    s.opens('Maintenance', '.detail')
    s.sees('2 → 1', 'dialog')
    s.browser.type('new disk')
    s.press('Start maintenance', 'dialog')
    s.sees('Maintenance started for twin', '.notes')
    held = [x['Node']['Node'] for x in s.call('GET', 'health/service/twin') if any(c['Status'] != 'passing' for c in x['Checks'])]
    assert held == ['host-2'], held
    s.opens('Deregister', '.detail')
    s.press('Deregister', 'dialog footer')
    s.sees('Deregistered twin.', '.notes')
    assert [x['Node'] for x in s.call('GET', 'catalog/service/twin')] == ['host-1']
    s.call('PUT', 'catalog/deregister', {'Node': 'host-1', 'ServiceID': 'twin'})
    s.quiet()


@test
def the_server_is_silent(s: Stand) -> None:
    """when the server is killed the page says so and keeps what it had; when it is back, so is the page"""
    s.fresh('#/keys/app/web.json')
    s.browser.wait('document.querySelector("textarea")')
    s.server.kill()
    s.sees('The server is not responding.', 'body')
    assert s.browser.run('document.querySelector("textarea").value').startswith('{"workers"')
    s.server.start()
    s.browser.wait('!document.body.innerText.includes("is not responding")')
    s.call('PUT', 'kv/app/web.json', b'{"workers": 9}\r\n')
    s.browser.wait('document.querySelector("textarea").value.includes("9")')
    s.call('PUT', 'kv/app/web.json', b'{"workers": 3}\r\n')
    assert not [c for c in s.browser.complaints() if 'Error' in c and 'ERR_CONNECTION' not in c]
