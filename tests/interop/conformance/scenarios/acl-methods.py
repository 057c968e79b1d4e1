"""Auth methods that are written again, and binding rules."""
AREA = 'acl'
TOKEN = '7c0e4a1e-1111-4222-8333-444455556666'
CONFIG = {'acl': {'enabled': True, 'default_policy': 'deny',
                  'tokens': {'master': TOKEN, 'agent': TOKEN}}}
KEY = """-----BEGIN PUBLIC KEY-----
MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAE/09Pqt9IQXcHvbeOnv+VMZn7M0/C
8aZijvIANZZqci1W/eS+cOQQ/FAd6V8E9rAvoHwnHtVKqJX5nhiguNr5Kw==
-----END PUBLIC KEY-----"""
METHOD = {'Name': 'j', 'Type': 'jwt', 'Config': {
    'JWTValidationPubKeys': [KEY], 'ClaimMappings': {'sub': 'name'},
    'ListClaimMappings': {'groups': 'groups'}}}


def run(t):
    m = {'token': TOKEN}
    t.put('/v1/acl/auth-method', METHOD, **m)
    t.put('/v1/acl/auth-method', dict(METHOD, Description='again'), **m)
    t.put('/v1/acl/auth-method', dict(METHOD, Type='kubernetes'), **m)
    t.put('/v1/acl/auth-method/j', dict(METHOD, Type='kubernetes'), **m)
    t.put('/v1/acl/auth-method/j', dict(METHOD, Type=''), **m)
    t.get('/v1/acl/auth-method/j', **m)
    t.get('/v1/acl/auth-methods', **m)
    rule = {'AuthMethod': 'j', 'BindType': 'service', 'BindName': 'x'}
    for more in ({}, {'BindName': '${value.name}'}, {'BindName': '${name}'},
                 {'BindName': '${value.none}'}, {'BindName': ''},
                 {'BindName': '${list.groups}'}, {'BindType': 'odd'},
                 {'Selector': 'value.name == a'},
                 {'Selector': 'a in list.groups'},
                 {'Selector': 'value.none == a'}, {'Selector': '('},
                 {'AuthMethod': 'none'}, {'AuthMethod': ''}):
        t.put('/v1/acl/binding-rule', dict(rule, **more), **m)
    t.setup('PUT', '/v1/acl/binding-rule', rule, save={'r': 'json.ID'}, **m)
    path = '/v1/acl/binding-rule/{{r}}'
    t.put(path, {'BindType': 'role', 'BindName': 'y'}, **m)
    t.put(path, dict(rule, AuthMethod='none'), **m)
    t.get(path, **m)
    t.delete(path, **m)
    t.get(path, **m)
