#!/usr/bin/python3
"""Two Boot applications with Spring Cloud Consul: one is probed over HTTP and has its settings in keys, the
other one reports signs of life and has them in one key of YAML. Maven fetches and builds them, in build/spring."""
import os
import shutil
import subprocess
import sys

from story import (
    Process,
    Registry,
    Story,
    equal,
    free_ports,
    get_json,
    put,
    skip,
    until,
)

HERE = os.path.dirname(os.path.abspath(__file__))
WORK = os.path.join(HERE, '..', '..', 'build', 'spring')
JAR = os.path.join(WORK, 'target', 'shop-1.jar')
START_S = 240       # two Java machines on a busy one


def build():
    if not shutil.which('mvn') or not shutil.which('java'):
        skip('spring', 'there is no Maven, or no Java: the packages maven and default-jdk-headless')
    shutil.copytree(os.path.join(HERE, 'spring'), WORK, dirs_exist_ok=True)
    ran = subprocess.run(['mvn', '-q', '-B', '-ntp', 'package'], cwd=WORK, check=False, capture_output=True, text=True)
    if 'Could not resolve' in ran.stdout or 'Non-resolvable' in ran.stdout:
        skip('spring', 'Maven cannot fetch the packages: ' + ran.stdout[:200])
    assert ran.returncode == 0, ran.stdout[-2000:]


class App(Process):
    def __init__(self, registry, name, **settings):
        (self.port,) = free_ports(1)
        consul = 'spring.cloud.consul.'
        every = {'server.port': self.port, 'spring.application.name': name, 'spring.config.import': 'consul:',
                 consul + 'host': '127.0.0.1', consul + 'port': registry.port, consul + 'config.watch.delay': 200,
                 consul + 'discovery.ip-address': '127.0.0.1', consul + 'discovery.prefer-ip-address': 'true',
                 consul + 'discovery.metadata.zone': name + '-zone'}
        more = {consul + key.replace('__', '.').replace('_', '-'): value for key, value in settings.items()}
        super().__init__('spring-' + name, ['java', '-XX:TieredStopAtLevel=1', '-Xshare:auto', '-jar', JAR,
                                            *(f'--{k}={v}' for k, v in {**every, **more}.items())])

    def says(self, what, path, expected, seconds=30.0):
        until(what, lambda: get_json(self.port, path) == expected, seconds)


class Test:
    def __init__(self, registry):
        self.registry = registry
        self.shop = App(registry, 'shop', discovery__health_check_interval='1s')
        self.till = App(registry, 'till', config__format='YAML', discovery__heartbeat__enabled='true',
                        discovery__heartbeat__ttl='10s', discovery__query_passing='true')

    def start(self):
        put(self.registry.port, '/v1/kv/config/shop/greeting', 'hello')
        put(self.registry.port, '/v1/kv/config/till/data', 'greeting: pay\n')
        for app in (self.shop, self.till):
            app.start()
        self.shop.says('settings of keys', '/greeting', ['hello'], START_S)
        self.till.says('settings of a file', '/greeting', ['pay'], START_S)

    def checks(self):
        for name, kind in (('shop', 'http'), ('till', 'ttl')):
            until(f'{name} passes', lambda name=name, kind=kind: [
                (c['Type'], c['Status']) for c in get_json(self.registry.port, '/v1/health/checks/' + name)] ==
                [(kind, 'passing')], 30)

    def discovers(self):
        for app, other in ((self.shop, self.till), (self.till, self.shop)):
            name = other.name.removeprefix('spring-')
            app.says('all services', '/services', ['consul', 'shop', 'till'])
            app.says('the other one', '/instances/' + name, [f'http://127.0.0.1:{other.port} {name}-zone'])
            equal(get_json(app.port, '/choose/' + name), [f'http://127.0.0.1:{other.port}'])

    def follows(self):
        put(self.registry.port, '/v1/kv/config/shop/greeting', 'bye')
        put(self.registry.port, '/v1/kv/config/till/data', 'greeting: paid\n')
        self.shop.says('the changed key', '/greeting', ['bye'])
        self.till.says('the changed file', '/greeting', ['paid'])

    def ends(self):
        self.till.stop(60)
        self.shop.says('one is gone', '/services', ['consul', 'shop'])


def main():
    build()
    story = Story('spring')
    with Registry(sys.argv[1], 'spring') as registry:
        story.step('the registry starts', registry.start, vital=True)
        t = Test(registry)
        try:
            for name, run in (('both start with settings of the registry', t.start), ('their checks pass', t.checks),
                              ('they find each other', t.discovers), ('changed settings arrive', t.follows),
                              ('one that ends is gone', t.ends)):
                story.step(name, run, vital=run == t.start)
        finally:
            t.till.kill()
            t.shop.kill()
    story.end()


main()
