#!/usr/bin/python3
"""Does the server answer as it says at /v1/openapi.json? Every GET that is described is asked, with
something to be found, and its status, headers, type and body are held against the description; of
the writes those that answer with a body, whose requests must be as described, too."""
import json
import re
import sys

from story import Registry, Story, equal, get, get_json, put

NEVER_ENDS = {'/v1/agent/monitor', '/v1/agent/metrics/stream', '/v1/x/feed'}


class Schema:
    """The part of JSON Schema that the document uses. A member that is not described is a fault."""

    TYPES = {'string': str, 'boolean': bool, 'object': dict, 'array': list, 'number': (int, float),
             'integer': int}

    def __init__(self, document):
        self.components = document['components']

    def follow(self, thing):
        while '$ref' in thing:
            _, _, kind, name = thing['$ref'].split('/')
            thing = self.components[kind][name]
        return thing

    def faults(self, value, schema, where='body'):
        schema = self.follow(schema)
        if 'oneOf' in schema:
            tried = [self.faults(value, s, where) for s in schema['oneOf']]
            return [] if [] in tried else min(tried, key=len)
        kind = schema.get('type')
        if kind is None or (value is None and schema.get('nullable')):
            return []
        if not isinstance(value, self.TYPES[kind]) or (
                isinstance(value, bool) and kind in ('integer', 'number')):
            return [f'{where} is {json.dumps(value)[:60]}, not of type {kind}']
        if 'enum' in schema and value not in schema['enum']:
            return [f'{where} is {value!r}']
        if kind == 'array':
            return [f for i, v in enumerate(value)
                    for f in self.faults(v, schema['items'], f'{where}[{i}]')]
        return self.members(value, schema, where) if kind == 'object' else []

    def members(self, value, schema, where):
        known, more = schema.get('properties', {}), schema.get('additionalProperties', True)
        faults = [f'{where} has no {n}' for n in schema.get('required', ()) if n not in value]
        for name, v in value.items():
            inner = known.get(name, more)
            if inner is False:
                faults.append(f'{where}.{name} is not described')
            elif inner is not True:
                faults += self.faults(v, inner, f'{where}.{name}')
        return faults


class Test:
    def __init__(self, registry):
        self.registry, self.port = registry, registry.port

    def fill(self):
        """Something in every list."""
        def made(method, path, body):
            status, text, _ = get(self.port, path, method, body)
            equal(status, 200)
            return json.loads(text)['ID'] if text else None
        self.document = get_json(self.port, '/v1/openapi.json')
        self.schema = Schema(self.document)
        put(self.port, '/v1/agent/service/register', {
            'ID': 'web/1', 'Name': 'web', 'Port': 80, 'Tags': ['a'], 'Meta': {'k': 'v', 'route-x': 'GET /x', 'route-y': 'y'},
            'TaggedAddresses': {'wan': {'Address': '192.0.2.1', 'Port': 1}},
            'Checks': [{'TTL': '10m', 'Status': 'passing'}, {
                'HTTP': 'http://127.0.0.1:1/', 'Interval': '1h', 'Header': {'X': ['y']},
                'DeregisterCriticalServiceAfter': '90m'}]})
        put(self.port, '/v1/agent/check/register', {'Name': 'disk', 'TTL': '10m'})
        put(self.port, '/v1/catalog/register', {
            'Node': 'outside', 'Address': '192.0.2.1', 'NodeMeta': {'a': 'b'}, 'Service': {
                'Service': 'db', 'Port': 1}, 'Check': {
                'Name': 'x', 'Status': 'warning', 'Definition': {'TCP': '192.0.2.1:1'}}})
        put(self.port, '/v1/coordinate/update', {
            'Node': 'outside', 'Coord': {'Vec': [0.0] * 8, 'Error': 1.5, 'Adjustment': 0,
                                         'Height': 0.001}})
        put(self.port, '/v1/event/fire/deploy?service=web', 'v1')
        session = made('PUT', '/v1/session/create', {'TTL': '10m', 'Checks': []})
        put(self.port, f'/v1/kv/dir/a?acquire={session}', 'value')
        put(self.port, '/v1/kv/dir/b?flags=18446744073709551615', '')
        query = made('POST', '/v1/query', {'Name': 'q', 'Service': {'Service': 'web'}})
        made('POST', '/v1/query', {'Name': 'tmpl', 'Template': {'Type': 'name_prefix_match'},
                                   'Service': {'Service': '${name.suffix}'}})
        self.values = {'service': 'web', 'node': 'r1', 'state': 'any', 'key': 'dir/a',
                       'id': {'session': session, 'query': query}, 'service_id': 'web/1',
                       'gateway': 'none', 'name': 'x', 'check_id': 'disk', 'type': 'agent',
                       'format': 'nginx', 'kind': 'services'}

    def target(self, path):
        def value(match):
            found = self.values[match[1]]
            if isinstance(found, dict):
                found = found.get(path.split('/')[2], 'x')
            if path.endswith('/explain'):
                found = 'tmplweb'
            if path == '/v1/coordinate/node/{node}':
                found = 'outside'
            if path == '/v1/routes/service/{service}/{id}' and match[1] == 'id':
                found = 'x'
            return found
        return re.sub(r'\{(\w+)\}', value, path)

    def described(self, target):
        """The path that begins with most of it, as in the server; then the longest."""
        path = max((p for p in self.document['paths'] if re.fullmatch(
            re.sub(r'\{\w+\}', '.*', p), target.partition('?')[0])),
                   key=lambda p: (len(p.partition('{')[0]), len(p)))
        return self.document['paths'][path]

    def judge(self, operation, target, method='GET', sent=None):
        status, body, headers = get(self.port, target, method, sent)
        described = operation['responses'].get(str(status))
        if described is None:
            return [f'{status} is not described']
        described = self.schema.follow(described)
        faults = [f'no {h}' for h in described.get('headers', {}) if h not in headers]
        kind = (headers.get('Content-Type') or '').partition(';')[0]
        content = described.get('content', {})
        if not content:
            return faults + (['a body that is not described'] if body else [])
        if kind not in content:
            return faults + [f'{status} of type {kind!r}']
        if kind == 'application/json':
            faults += self.schema.faults(json.loads(body), content[kind]['schema'])
        return faults

    def every_get(self):
        wrong, asked = [], 0
        for path, item in self.document['paths'].items():
            if 'get' not in item or path in NEVER_ENDS:
                continue
            target, asked = self.target(path), asked + 1
            wrong += [f'{target}: {f}' for f in self.judge(item['get'], target)]
        assert asked > 50, asked
        if wrong:
            raise AssertionError(f'{len(wrong)} faults: ' + '; '.join(wrong[:12]))

    def variants(self):
        wrong = []
        for target in ('/v1/kv/dir/?recurse', '/v1/kv/dir/?keys', '/v1/kv/dir/a?raw', '/v1/kv/none',
                       '/v1/kv/?index=x', '/v1/health/service/web?passing=x', '/v1/agent/metrics'
                       '?format=prometheus', '/v1/agent/service/none', '/v1/session/info/none',
                       '/v1/catalog/node/none', '/v1/agent/health/service/id/none',
                       '/v1/agent/health/service/name/web?format=text', '/v1/query/none',
                       '/v1/health/state/warning', '/v1/catalog/services?dc=none',
                       '/v1/catalog/services?filter=x', '/v1/event/list?name=deploy',
                       '/v1/health/service/db', '/v1/catalog/service/db?near=outside',
                       '/v1/routes?since=1', '/v1/routes?auth=x', '/v1/routes/match?path=/x',
                       '/v1/routes/render/apisix-yaml', '/v1/routes/render/kong',
                       '/v1/routes/render/none', '/v1/routes/service/web/none',
                       '/v1/x/service/none', '/v1/x/change?dir=-1', '/v1/x/tape?n=0',
                       '/v1/x/list/instances?service=web&from=2026-01-01T00:00:00Z', '/v1/x/search?q=e',
                       '/v1/x/list/none', '/v1/x/list/nodes?sort=x',
                       *(f'/v1/x/list/{kind}' for kind in ('instances', 'nodes', 'routes', 'sessions', 'tokens'))):
            wrong += [f'{target}: {f}' for f in self.judge(self.described(target)['get'], target)]
        equal(wrong, [])

    def writes(self):
        wrong = []
        node = {'Node': 'outside', 'Address': '192.0.2.1'}
        for method, target, sent in (
                ('PUT', '/v1/txn', [{'KV': {'Verb': 'set', 'Key': 't', 'Value': 'eA==', 'Flags': 1}},
                                    {'KV': {'Verb': 'get', 'Key': 't'}, 'Node': None},
                                    {'Node': {'Verb': 'set', 'Node': node}},
                                    {'Node': {'Verb': 'get', 'Node': node}},
                                    {'Service': {'Verb': 'get', 'Node': 'outside',
                                                 'Service': {'ID': 'db'}}},
                                    {'Check': {'Verb': 'get', 'Check': {
                                        'Node': 'outside', 'CheckID': 'x'}}}]),
                ('PUT', '/v1/txn', [{'KV': {'Verb': 'check-not-exists', 'Key': 'dir/a'}}]),
                ('PUT', '/v1/session/create', {'TTL': '10m', 'LockDelay': 10**9}),
                ('PUT', '/v1/session/create', {'TTL': '1s'}),
                ('PUT', f'/v1/session/renew/{self.values["id"]["session"]}', None),
                ('PUT', '/v1/session/renew/none', None),
                ('PUT', '/v1/session/destroy/none', None),
                ('PUT', '/v1/kv/x?cas=5', None), ('PUT', '/v1/kv/x?cas=1&acquire=2', None),
                ('DELETE', '/v1/kv/x', None), ('PUT', '/v1/event/fire/e', None),
                ('POST', '/v1/query', {'Name': 'q', 'Service': {'Service': 'web'}}),
                ('POST', '/v1/query', {'Name': 'q9', 'Service': {'Service': 'web'}}),
                ('PUT', '/v1/catalog/register', {**node, 'Check': {'Name': 'y'}}),
                ('PUT', '/v1/catalog/deregister', {'Node': 'outside'}),
                ('PUT', '/v1/agent/service/register', {'Name': ''}),
                ('PUT', '/v1/agent/service/deregister/none', None),
                ('PUT', '/v1/agent/check/pass/none', None),
                ('PUT', '/v1/agent/service/maintenance/web/1?enable=maybe', None),
                ('PUT', '/v1/routes/service/web/r', {'Path': '/r', 'Methods': ['GET']}),
                ('PUT', '/v1/routes/gateways/edge', {'Format': 'nginx', 'Index': 7, 'Refused': {
                    'Index': 9, 'Error': 'no'}}),
                ('PUT', '/v1/routes/gateways/a%20b', {'Format': 'nginx'}),
                ('PUT', '/v1/routes/service/web/r', {'Path': 'r'}),
                ('DELETE', '/v1/routes/service/web/r?cas=1', None),
                ('POST', '/v3/discovery:routes', {'node': {'id': 'x'}}),
                ('PUT', '/v1/acl/bootstrap', None), ('PUT', '/v1/agent/token/agent', {})):
            operation = self.described(target)[method.lower()]
            if sent is not None and 'requestBody' in operation:
                schema = operation['requestBody']['content']['application/json']['schema']
                wrong += [f'{target}: {f}' for f in self.schema.faults(sent, schema, 'request')]
            wrong += [f'{method} {target}: {f}'
                      for f in self.judge(operation, target, method, sent)]
        equal(wrong, [])

    def finds_faults(self):
        """The judge itself: what is not described must not pass."""
        node = {'type': 'object', 'properties': {'A': {'type': 'array', 'items': {
            'type': 'integer'}}}, 'required': ['A'], 'additionalProperties': False}
        for value, n in (({'A': [1]}, 0), ({}, 1), ({'A': [1, 'x', True]}, 2),
                         ({'A': [], 'B': 1}, 1), ([], 1), (None, 1)):
            equal((value, len(self.schema.faults(value, node))), (value, n))


def main():
    story = Story('openapi')
    with Registry(sys.argv[1], 'openapi') as registry:
        t = Test(registry)
        story.step('the registry starts', registry.start, vital=True)
        story.step('the document is served; something is registered', t.fill, vital=True)
        story.step('the judge finds what is planted', t.finds_faults)
        story.step('every GET answers as described', t.every_get)
        story.step('... also with parameters, and when there is nothing', t.variants)
        story.step('writes are taken and answered as described', t.writes)
    story.end()


main()
