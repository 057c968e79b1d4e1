"""The page of a server with ACLs: logging in, policies, tokens, roles."""
import base64
import json
import os
import subprocess
import time

from stand import Stand, Test

ROOT_TOKEN = '11111111-2222-3333-4444-555555555555'
ACLS = {'acl': {'enabled': True, 'default_policy': 'deny', 'tokens': {'initial_management': ROOT_TOKEN}}}
TESTS: list[Test] = []


def test(f: Test) -> Test:
    TESTS.append(f)
    return f


def log_in(s: Stand, secret: str = ROOT_TOKEN) -> None:
    s.fresh('#/login')
    s.fill('input[type=password]', secret)
    s.browser.key('Enter')
    s.sees('You are logged in as')


@test
def logging_in(s: Stand) -> None:
    """who may not see is told which rule is missing; a token is kept in memory alone, and a reload forgets it"""
    s.fresh('#/keys')
    s.sees('key_prefix "" { policy = "read" }')
    s.fill('.login input[type=password]', 'no-such-token')
    s.browser.key('Enter')
    s.sees('ACL not found')
    s.fill('.login input[type=password]', ROOT_TOKEN)
    s.browser.key('Enter')
    s.sees('No keys.')
    kept = s.browser.run('''[location.href, document.cookie, JSON.stringify(localStorage), JSON.stringify(sessionStorage),
                             document.documentElement.outerHTML].join()''')
    assert ROOT_TOKEN not in kept
    s.browser.send('Page.reload')
    s.sees('key_prefix "" { policy = "read" }')
    assert not [c for c in s.browser.complaints() if ROOT_TOKEN in c]


@test
def hidden_instances(s: Stand) -> None:
    """the maintenance dialog warns when it changes instances that the token cannot read"""
    for node in ('shown', 'hidden'):
        s.call('PUT', 'catalog/register', {'Node': node, 'Address': '10.0.0.1', 'Service': {'Service': 'split', 'Port': 1}})
    policy = s.call('PUT', 'acl/policy', {'Name': 'split', 'Rules': 'service "split" { policy = "write" } node "shown" { policy = "read" }'})
    token = s.call('PUT', 'acl/token', {'Policies': [{'Name': 'split'}]})
    s.fresh('#/login')
    s.fill('input[type=password]', token['SecretID'])
    s.browser.key('Enter')
    s.sees('You are logged in as')
    s.go('#/service/split', 'shown')
    s.browser.wait('document.querySelector("[data-maintenance]")')
    s.browser.key('m')
    s.sees('instances that your token cannot read', 'dialog')
    s.call('DELETE', f'acl/token/{token["AccessorID"]}')
    s.call('DELETE', f'acl/policy/{policy["ID"]}')
    for node in ('shown', 'hidden'):
        s.call('PUT', 'catalog/deregister', {'Node': node})


@test
def read_only_token(s: Stand) -> None:
    """a button is disabled, and names the missing permission, when the token cannot perform its action"""
    def button_is(label: str, state: str) -> None:
        s.browser.wait(f'''(() => {{
            const b = [...document.querySelectorAll('main button')].find((e) => e.innerText.startsWith({json.dumps(label)}));
            return b && (b.disabled ? b.dataset.tip : 'enabled') === {json.dumps(state)};
        }})()''')

    rules = ' '.join(f'{kind}_prefix "" {{ policy = "read" }}' for kind in ('key', 'service', 'node', 'session', 'agent'))
    rules += ' acl = "read" operator = "read" key_prefix "own/" { policy = "write" } key "own/fixed" { policy = "read" }'
    policy = s.call('PUT', 'acl/policy', {'Name': 'viewer', 'Rules': rules})
    token = s.call('PUT', 'acl/token', {'Policies': [{'Name': 'viewer'}]})
    session = s.call('PUT', 'session/create', {'NodeChecks': []})['ID']
    s.call('PUT', 'kv/own/a', b'1')
    s.call('PUT', f'kv/other/a?acquire={session}', b'1')
    buttons = (('#/keys/other/a', 'Delete', 'key'), ('#/keys/other/new', 'Review and save', 'key'), ('#/keys/other/', 'Revert', 'key'),
               ('#/keys/own/', 'Delete all', 'key'), ('#/keys', 'Invalidate', 'session'), ('#/service/consul', 'Maintenance', 'service'),
               ('#/service/consul', 'Deregister', 'service'), ('#/access', 'Create token', 'acl'), ('#/access', 'Edit', 'acl'),
               ('#/access?policy=viewer', 'Delete', 'acl'), ('#/servers', 'Save snapshot', 'acl'), ('#/servers', 'Join', 'agent'))
    try:
        log_in(s, token['SecretID'])
        for screen, label, resource in buttons:
            s.go(screen)
            button_is(label, f'Requires {resource}:write permission')
        for key, writable in (('other/a', False), ('own/a', True)):
            s.go(f'#/keys/{key}')
            s.browser.wait(f'document.querySelector("textarea")?.readOnly === {json.dumps(not writable)}')
        button_is('Delete', 'enabled')
        log_in(s)
        for screen, label, _ in buttons:
            s.go(screen)
            button_is(label, 'enabled')
        s.quiet()
    finally:
        for path in (f'acl/token/{token["AccessorID"]}', f'acl/policy/{policy["ID"]}', 'kv/own/a', 'kv/other/a'):
            s.call('DELETE', path)
        s.call('PUT', f'session/destroy/{session}')


@test
def policies(s: Stand) -> None:
    """a policy is written with suggestions, compared, saved and taken back"""
    log_in(s)
    s.go('#/access?make=1', 'New policy')
    s.fill('.detail input', 'team')
    s.browser.click('.code textarea')
    s.browser.type('key_p')
    s.sees('keys by prefix', '.hints')
    s.browser.key('Enter')
    s.browser.type('app/')
    assert s.browser.run('document.querySelector(".code textarea").value') == 'key_prefix "app/" { policy = "read" }'
    s.sees('keys app/…', '.may')
    s.press('Create', '.detail')
    s.sees('Created policy team.', '.notes')
    assert s.call('GET', 'acl/policy/name/team')['Rules'] == 'key_prefix "app/" { policy = "read" }'
    s.fill('.code textarea', 'key_prefix "app/" { policy = "write" }')
    s.press('Review and save')
    s.sees('policy = "read"', 'dialog')
    s.press('Save', 'dialog footer')
    s.sees('Saved policy team.', '.notes')
    assert 'write' in s.call('GET', 'acl/policy/name/team')['Rules']
    s.press('Undo', '.notes')
    s.browser.until(lambda: 'read' in s.call('GET', 'acl/policy/name/team')['Rules'], 'the former rules are back')
    s.quiet()


@test
def tokens(s: Stand) -> None:
    """tokens and roles are made, changed and deleted; a secret is shown once; a question is answered"""
    s.call('PUT', 'acl/policy', {'Name': 'readers', 'Rules': 'key_prefix "" { policy = "read" }'})
    log_in(s)
    s.go('#/access', 'Create token')
    s.sees('Policies and roles')
    s.opens('Create token')
    for label in ('Create token', 'Description', 'Service identities', 'Expiration TTL'):
        s.sees(label, 'dialog')
    s.browser.type('deploy pipeline')
    s.fill('#in-all-Policies', 'readers')
    s.browser.key('Enter')
    s.sees('readers', 'dialog .chips')
    s.press('Create', 'dialog')
    s.sees('The console does not show it again', 'dialog')
    secret = s.browser.text('dialog pre').strip()
    made = next(t for t in s.call('GET', 'acl/tokens') if t['Description'] == 'deploy pipeline')
    assert [p['Name'] for p in made['Policies']] == ['readers']
    assert s.call('GET', f'acl/token/{made["AccessorID"]}')['SecretID'] == secret
    s.press('Done', 'dialog')
    s.go(f'#/access/{made["AccessorID"]}?res=key&may=write&name=app/a', 'Denied')
    s.sees('key "app/a" { policy = "write" }')
    s.opens('Edit', '.detail')
    s.fill('dialog input', 'new name')
    s.press('Save', 'dialog')
    s.sees('new name', '.detail')
    assert s.call('GET', f'acl/token/{made["AccessorID"]}')['SecretID'] == secret
    s.press('Delete', '.detail')
    s.fill('dialog input', 'new name')
    s.press('Delete', 'dialog footer')
    s.sees('Deleted token new name.', '.notes')

    s.go('#/access?role=%20', 'Create role')
    s.press('Create role')
    s.sees('Create role', 'dialog')
    s.browser.type('ops')
    s.fill('#in-all-Policies', 'readers')
    s.browser.key('Enter')
    s.press('Create', 'dialog')
    s.sees('Created role ops.', '.notes')
    assert s.call('GET', 'acl/role/name/ops')['Policies'][0]['Name'] == 'readers'
    s.quiet()


def b64(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b'=').decode()


@test
def by_an_issuer(s: Stand) -> None:
    """a token of another issuer logs in, and logging out ends what it was given"""
    key = os.path.join(s.server.dir, 'key')
    subprocess.run(['openssl', 'genrsa', '-out', key, '2048'], check=True, capture_output=True)
    public = subprocess.run(['openssl', 'rsa', '-in', key, '-pubout'], check=True, capture_output=True, text=True).stdout
    s.call('PUT', 'acl/auth-method', {'Name': 'ci', 'Type': 'jwt', 'MaxTokenTTL': '1h', 'Config': {
        'JWTValidationPubKeys': [public], 'BoundIssuer': 'ci', 'BoundAudiences': ['us']}})
    s.call('PUT', 'acl/binding-rule', {'AuthMethod': 'ci', 'BindType': 'service', 'BindName': 'web'})
    claims = {'iss': 'ci', 'aud': 'us', 'exp': int(time.time()) + 600}
    text = f'{b64(json.dumps({"alg": "RS256"}).encode())}.{b64(json.dumps(claims).encode())}'
    signed = subprocess.run(['openssl', 'dgst', '-sha256', '-sign', key], input=text.encode(), capture_output=True, check=True).stdout
    s.fresh('#/login')
    s.fill('form:not(.login) input', 'ci')
    s.fill('form:not(.login) textarea', f'{text}.{b64(signed)}')
    s.press('Log in', 'form:not(.login)')
    s.browser.wait('document.querySelector(".person").innerText !== "Log in"')
    assert len(s.call('GET', 'acl/tokens?authmethod=ci')) == 1
    s.go('#/login', 'You are logged in')
    s.press('Log out', 'main')
    s.sees('You are logged out.', '.notes')
    assert s.call('GET', 'acl/tokens?authmethod=ci') == []
    s.quiet()
