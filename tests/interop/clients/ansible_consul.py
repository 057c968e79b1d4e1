#!/usr/bin/python3
"""Ansible's modules for Consul (community.general), played as a playbook plays them: what is there is left
alone, what differs is changed, what is to be absent goes. They come from PyPI, once, into build/ansible."""
import contextlib
import importlib
import io
import json
import os
import subprocess
import sys
import uuid
import zipfile
from pathlib import Path

from story import DIR, Registry, Story, equal, get, skip, until

ROOT = os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'build', 'ansible')
CORE, COLLECTIONS = 'ansible-core==2.19.15', 'ansible==12.3.0'
PLUGINS = 'ansible_collections/community/general/plugins/'
TOKEN = '22eaeed1-bdbd-4651-724e-42ae6c43e387'
ACL = {'acl': {'enabled': True, 'default_policy': 'deny'}}


def install():
    """The wheel of all collections is long, and these need a few files of it."""
    done = Path(ROOT, f'{CORE} {COLLECTIONS}')
    if done.exists():
        return
    pip = [sys.executable, '-m', 'pip', '-q', '--disable-pip-version-check', 'download', '--no-deps', '-d', DIR]
    ran = subprocess.run([*pip, CORE, COLLECTIONS], check=False, capture_output=True, text=True, timeout=100)
    if ran.returncode != 0:
        skip('ansible', 'pip has no ' + COLLECTIONS + ': ' + ' '.join(ran.stderr.split())[-200:])
    for name in os.listdir(DIR):
        if name.endswith('.whl'):
            with zipfile.ZipFile(os.path.join(DIR, name)) as wheel:
                wheel.extractall(ROOT, [n for n in wheel.namelist() if n.startswith('ansible/') or
                                        n.startswith(PLUGINS) and 'consul' in n])
    done.touch()


def module(port, name, /, **args):
    """What the module says as a task of a playbook."""
    task = importlib.import_module('ansible.module_utils.testing').patch_module_args
    run = importlib.import_module(PLUGINS.replace('/', '.') + 'modules.consul_' + name).main
    said = io.StringIO()
    token = {} if name == 'acl_bootstrap' else {'token': TOKEN}
    with (task({'host': '127.0.0.1', 'port': port, **token, **args}),
          contextlib.redirect_stdout(said), contextlib.suppress(SystemExit)):
        run()
    result = json.loads(said.getvalue())
    assert not result.get('failed'), (name, args, result)
    return result


class Test:
    def __init__(self, registry):
        self.registry = registry

    def play(self, name, changed=True, /, **args):
        result = module(self.registry.port, name, **args)
        equal((name, args, result['changed']), (name, args, changed))
        return result

    def kept(self, name, /, **args):
        """Twice: the second time nothing is to be done."""
        first = self.play(name, **args)
        self.play(name, False, **args)
        return first

    def gone(self, name, /, **args):
        self.play(name, state='absent', **args)
        self.play(name, False, state='absent', **args)

    def bootstrap(self):
        until('the first token', lambda: self.play('acl_bootstrap', bootstrap_secret=TOKEN))
        self.play('acl_bootstrap', False, bootstrap_secret=TOKEN)

    def services(self):
        self.kept('agent_service', name='nginx', service_port=80)
        self.kept('agent_service', name='nginx', service_port=80, address='10.1.5.23')
        self.kept('agent_service', name='nginx', service_port=80, tags=['prod', 'webservers'])
        said = self.kept('agent_service', name='nginx', service_port=80, meta={'nginx_version': '1.25.3'})
        equal(said['service']['Meta'], {'nginx_version': '1.25.3'})
        self.kept('agent_service', name='celery-worker', tags=['prod', 'worker'])

    def checks(self):
        for probe in ({'tcp': '127.0.0.1:9'}, {'http': 'http://127.0.0.1:9/status'}):
            said = self.play('agent_check', name='nginx_check', service_id='nginx', interval='60s', notes='Nginx', **probe)
            equal((said['check']['Interval'], said['check']['Notes']), ('1m0s', 'Nginx'))
            self.gone('agent_check', id='nginx_check')
        self.play('agent_check', name='alive', ttl='30s')
        self.gone('agent_service', name='nginx')

    def policies(self):
        rules = 'key "foo" {\n    policy = "read"\n}\n'
        made = self.kept('policy', name='foo-access', rules=rules)['policy']
        self.kept('policy', name='foo-access', description='Testing', rules=rules + 'event "bbq" {\n    policy = "write"\n}\n')
        self.kept('policy', name='policy-1', rules=rules)
        self.kept('role', name='foo-role-2', service_identities=[{'name': 'web', 'datacenters': ['dc1']}])
        self.kept('role', name='foo-role-3', node_identities=[{'name': 'node-1', 'datacenter': 'dc2'}])
        said = self.play('role', name='foo-role', policies=[{'id': made['ID']}, {'name': 'policy-1'}])
        equal([p['Name'] for p in said['role']['Policies']], ['foo-access', 'policy-1'])

    def tokens(self):
        one = {'accessor_id': str(uuid.uuid4()), 'roles': [{'name': 'foo-role'}, {'name': 'foo-role-2'}],
               'service_identities': [{'service_name': 'service1', 'datacenters': ['dc1', 'dc2']}],
               'node_identities': [{'node_name': 'node1', 'datacenter': 'dc1'}], 'expiration_ttl': '50m'}
        said = self.kept('token', **one)
        secret = said['token']['SecretID']
        self.kept('token', accessor_id=one['accessor_id'], description='changed', policies=[{'name': 'policy-1'}])
        status, body, _ = get(self.registry.port, '/v1/acl/token/self', headers={'X-Consul-Token': secret})
        equal((status, json.loads(body)['Description']), (200, 'changed'))
        self.gone('token', accessor_id=one['accessor_id'])

    def logins(self):
        openssl = subprocess.run('openssl genrsa 2048 | openssl rsa -pubout', check=True, shell=True,
                                 capture_output=True, text=True)
        self.kept('auth_method', name='test', type='jwt', config={'jwt_validation_pubkeys': [openssl.stdout]})
        rule = {'name': 'my_name', 'auth_method': 'test'}
        self.play('binding_rule', **rule, description='example rule', bind_type='service', bind_name='web')
        said = self.play('binding_rule', **rule, bind_type='templated-policy', bind_name='builtin/service',
                         bind_vars={'name': 'web'})
        equal(said['binding_rule']['Description'], 'my_name: example rule')
        self.gone('binding_rule', **rule)
        self.gone('auth_method', name='test')

    def sessions(self):
        made = self.play('session', name='session1', delay=20, ttl=600)['session_id']
        (seen,) = self.play('session', state='info', id=made)['sessions']
        equal((seen['Name'], seen['LockDelay'], seen['TTL']), ('session1', 20 * 10**9, '600s'))
        node = self.play('session', state='node', name='-', node=seen['Node'])['sessions']
        equal([s['ID'] for s in node], [made])
        self.play('session', state='absent', id=made)

    def tidy(self):
        for name in ('foo-role', 'foo-role-2', 'foo-role-3'):
            self.gone('role', name=name)
        for name in ('foo-access', 'policy-1'):
            self.gone('policy', name=name)


def main():
    install()
    sys.path.insert(0, ROOT)
    story = Story('ansible')
    with Registry(sys.argv[1], 'ansible', config=ACL) as registry:
        story.step('the registry starts', registry.start, vital=True)
        t = Test(registry)
        story.step('ACLs are bootstrapped once', t.bootstrap, vital=True)
        for name, run in (('services', t.services), ('checks', t.checks), ('policies and roles', t.policies),
                          ('tokens', t.tokens), ('auth methods and binding rules', t.logins), ('sessions', t.sessions),
                          ('what is to be absent goes', t.tidy)):
            story.step(name, run)
    story.end()


main()
