#!/usr/bin/python3
"""VictoriaMetrics finds what it watches in this registry, and follows it.

It lists what it found, with the labels that it made of it, at /api/v1/targets. One of the services
is the registry itself: its metrics must be such that the scrape succeeds. (Debian's Prometheus is
built without Consul.)"""
import json
import os
import re
import shutil
import sys
import time

from story import DIR, Process, Registry, Story, equal, free_ports, get, get_json, put, skip, until

QUIET_S = 3         # how long nothing changes, to see that nothing is asked meanwhile
PORTS = {'web/1': 1, 'web2': 2, 'web3': 3, 'web4': 4}     # where nothing listens
ASKED_MOST = 6      # in that time: one parked request ends now and then, a storm is hundreds


class Scraper:
    def __init__(self, registry):
        (self.port,) = free_ports(1)
        config, data = os.path.join(DIR, 'scrape.yml'), os.path.join(DIR, 'data')
        sd = {'server': f'127.0.0.1:{registry.port}', 'token': 'unused', 'allow_stale': True}
        with open(config, 'w') as f:        # JSON is YAML
            json.dump({'global': {'scrape_interval': '1s', 'scrape_timeout': '1s'},
                       'scrape_configs': [
                {'job_name': 'all', 'consul_sd_configs': [sd],
                 'metrics_path': '/v1/agent/metrics', 'params': {'format': ['prometheus']},
                 'relabel_configs': [{'source_labels': ['__meta_consul_service'],
                                      'regex': 'consul', 'action': 'drop'}]},
                {'job_name': 'tagged', 'consul_sd_configs': [
                    {**sd, 'services': ['web'], 'tags': ['scrape']}],
                    'relabel_configs': [{'source_labels': ['__meta_consul_health'],
                                         'target_label': 'health'}]},
                {'job_name': 'rack', 'consul_sd_configs': [
                    {**sd, 'node_meta': {'rack': '7'}}]}]}, f)
        self.process = Process('victoria-metrics-scraper', [
            'victoria-metrics', f'-promscrape.config={config}', f'-storageDataPath={data}',
            f'-httpListenAddr=127.0.0.1:{self.port}', '-promscrape.consulSDCheckInterval=1s',
            '-memory.allowedBytes=64MB'], cwd=DIR)

    def targets(self, job):
        """{service id: target} of a job."""
        found = get_json(self.port, '/api/v1/targets')['data']['activeTargets']
        return {t['discoveredLabels']['__meta_consul_service_id']: t for t in found
                if t['labels']['job'] == job}

    def sees(self, job, *ids):
        until(f'{job} is {ids}', lambda: sorted(self.targets(job)) == sorted(ids), 30, 0.1)

    def label(self, job, service, name):
        """After relabelling: what was discovered is shown as it was when the target came."""
        return self.targets(job)[service]['labels'].get(name)


class Test:
    def __init__(self, registry, scraper):
        self.registry, self.scraper = registry, scraper

    def register(self, service, **more):
        put(self.registry.port, '/v1/agent/service/register', {
            'ID': service, 'Name': 'web', 'Address': '127.0.0.1', 'Port': PORTS.get(service, 9),
            'Check': {'TTL': '10m', 'Status': 'passing'}, **more})

    def first(self):
        self.register('web/1', Tags=['scrape', 'v:2'], Meta={'version': '2'})
        self.register('web2')
        self.register('self', Name='registry', Port=self.registry.port)
        put(self.registry.port, '/v1/catalog/register', {
            'Node': 'outside', 'Address': '127.0.0.2', 'NodeMeta': {'rack': '7'},
            'TaggedAddresses': {'wan': '192.0.2.7'}, 'Service': {'Service': 'db', 'Port': 2}})
        self.scraper.process.start()
        self.scraper.sees('all', 'web/1', 'web2', 'self', 'db')
        self.scraper.sees('tagged', 'web/1')
        self.scraper.sees('rack', 'db')

    def labels(self):
        target = self.scraper.targets('all')
        for service, name, value in (
                ('web/1', 'service', 'web'), ('web/1', 'service_address', '127.0.0.1'),
                ('web/1', 'service_port', '1'), ('web/1', 'tags', ',scrape,v:2,'),
                ('web/1', 'service_metadata_version', '2'), ('web/1', 'dc', 'dc1'),
                ('web/1', 'node', 'r1'), ('web/1', 'health', 'passing'),
                ('web2', 'tags', ',,'), ('db', 'node', 'outside'), ('db', 'address', '127.0.0.2'),
                ('db', 'metadata_rack', '7'), ('db', 'tagged_address_wan', '192.0.2.7')):
            got = target[service]['discoveredLabels'].get('__meta_consul_' + name)
            assert got == value, f'{service}: {name} is {got!r}, not {value!r}'
        equal(target['db']['discoveredLabels']['__address__'], '127.0.0.2:2')

    def scraped(self):
        until('the registry is scraped', lambda: self.scraper.targets('all')['self']['health'] ==
              'up', 30, 0.2)

    def follows(self):
        self.register('web3', Tags=['scrape'])
        self.scraper.sees('tagged', 'web/1', 'web3')
        put(self.registry.port, '/v1/agent/check/fail/service:web3')
        until('it is critical', lambda: self.scraper.label('tagged', 'web3', 'health') ==
              'critical', 30, 0.1)
        put(self.registry.port, '/v1/agent/check/pass/service:web3')
        until('it is passing', lambda: self.scraper.label('tagged', 'web3', 'health') ==
              'passing', 30, 0.1)
        self.register('web2', Tags=['scrape'])
        self.scraper.sees('tagged', 'web/1', 'web2', 'web3')
        put(self.registry.port, '/v1/agent/service/deregister/web3')
        self.scraper.sees('tagged', 'web/1', 'web2')
        put(self.registry.port, '/v1/agent/service/deregister/self')     # a whole service goes
        self.scraper.sees('all', 'web/1', 'web2', 'db')

    def asked(self):
        """How many answers the registry has given about services, ever."""
        text = get(self.registry.port, '/v1/agent/metrics?format=prometheus')[1].decode()
        counts = re.findall(
            r'^\w*api_http_count\{[^}]*path="v1_(?:health_service_|catalog_services)"[^}]*\} (\S+)',
            text, re.M)
        assert counts, 'no such metric'
        return sum(float(n) for n in counts)

    def quiet(self):
        """Nothing changes, so requests stay parked."""
        before = self.asked()
        get(self.registry.port, '/v1/health/service/web')
        before, last = self.asked(), before
        assert before > last, 'a request was not counted'
        time.sleep(QUIET_S)
        asked = self.asked() - before
        assert asked <= ASKED_MOST, f'{asked:.0f} requests in {QUIET_S} s'

    def restart(self):
        server = self.registry.servers[0]
        server.kill()
        server.start()
        self.registry.wait_leader()
        self.register('web4', Tags=['scrape'])
        self.scraper.sees('tagged', 'web/1', 'web2', 'web4')


def main():
    if not shutil.which('victoria-metrics'):
        skip('victoria-metrics', 'the package victoria-metrics is not installed')
    story = Story('victoria-metrics')
    with Registry(sys.argv[1], 'victoria-metrics') as registry:
        story.step('the registry starts', registry.start, vital=True)
        scraper = Scraper(registry)
        t = Test(registry, scraper)
        try:
            story.step('it finds services, by tag and by metadata of nodes', t.first, vital=True)
            story.step('labels', t.labels)
            story.step('the metrics of the registry can be scraped', t.scraped)
            story.step('it follows what comes, changes and goes', t.follows)
            story.step('while nothing changes it asks for nothing', t.quiet)
            story.step('it goes on after the registry was killed and started again', t.restart)
        finally:
            scraper.process.stop()
            scraper.process.kill()
    story.end()


main()
