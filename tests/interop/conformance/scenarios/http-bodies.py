"""Numbers, nulls and options that few clients send."""
AREA = 'http'


def run(t):
    # the marks that Consul's clients put on semaphores and locks
    for flags in (0xe0f69a2baa414de0, 2 ** 64 - 1, 2 ** 64, -1):
        t.put('/v1/txn', [{'KV': {'Verb': 'set', 'Key': 'mark',
                                  'Value': 'dg==', 'Flags': flags}}])
        t.get('/v1/kv/mark')
    for q in ('wait=x', 'index=x', 'stale&consistent', 'max_stale=x'):
        t.put('/v1/kv/mark?' + q, 'v')
        t.delete('/v1/kv/mark?' + q)
        t.put('/v1/session/renew/x?' + q)
    t.get('/v1/kv/mark')
    for checks in (None, []):
        t.put('/v1/session/create', {'NodeChecks': checks},
              save={'s': 'json.ID'})
        t.get('/v1/session/info/{{s}}')
    t.node('a', '10.0.0.1', {'ID': 'w1', 'Service': 'web', 'Port': 80},
           'passing')
    for path in ('/v1/catalog/nodes', '/v1/catalog/service/web',
                 '/v1/catalog/node/a', '/v1/health/node/a'):
        for expr in ('PeerName == ""', 'PeerName != ""'):
            t.get(f'{path}?filter={expr}')
    t.get('/v1/health/node/a?node-meta=rack:none')
    t.get('/v1/health/checks/web?node-meta=rack:none')
    for expr in ('ServiceProxy.Mode == ""', 'ServiceConnect.Native == true',
                 'ServiceProxy.Upstreams is empty'):
        t.get('/v1/catalog/service/web?filter=' + expr)
    t.get('/v1/catalog/service/web?filter=ServiceID == "\\u0077\\061"')
    t.setup('POST', '/v1/query', {'Name': 'q', 'Service': {
        'Service': 'web'}}, save={'q': 'json.ID'})
    t.put('/v1/query/{{q}}', '')
    t.get('/v1/query/execute')
    t.put('/v1/event/fire/e?service=w', 'x')
    t.setup('PUT', '/v1/agent/service/register', {'Name': 'one',
                                                  'ID': 'by-id'})
    t.put('/v1/event/fire/e?service=by-id', 'x')
    t.get('/v1/event/list', pick=['*.ServiceFilter'], until=lambda r: r.json)
