"""No endpoint shows a token a name or value that catalog/*, health/* and kv/* hide from it.

The endpoints come from the server's OpenAPI document, which test_api_openapi compares with the
endpoint table. docs/reference/acl-rules.md lists the exceptions that allowed_markers()
implements.
"""

import itertools
import json
import random
import re
from collections import defaultdict
from urllib.parse import unquote

import pytest

from tests.system.acl.acl_dns import questions, resolve, response_text, set_dns_token
from tests.system.acl.acl_feed import Feed
from tests.system.acl.acl_requests import Requests
from tests.system.acl.acl_state import SERVER_NAME, State, markers_in

pytestmark = pytest.mark.ci

RESOURCES = ("service", "node", "key", "session", "query", "event")
WRITE_ALL = " ".join(f'{resource}_prefix "" {{ policy = "write" }}' for resource in RESOURCES)
PRIVILEGED = re.compile(r"lacks permission '(acl|agent|operator|keyring):")
NO_DATA = re.compile(
    "Connect must be enabled|requires Consul Enterprise|ACL bootstrap no longer allowed"
    "|the auth method does not exist|not created via login|No request with this progress ID"
    "|No gateway policy is set"
)
ANY_NODE = re.compile(r"/v1/(agent/(services?|checks?|health)|txn)")
NODE_DATA = re.compile(r".*zon")


class Subject:
    """A random token, and a second token with the same rules that can read every node."""

    def __init__(self, state):
        rules = state.random_rules()
        self.token = state.add_token(rules)
        others = [rule for rule in rules.splitlines() if not rule.startswith("node")]
        self.on_any_node = state.add_token("\n".join([*others, 'node_prefix "" {policy="read"}']))
        self.written = set()

    def allowed_markers(self, state, target, body=None, at=None):
        token, request = self.token, f"{unquote(target)} {json.dumps(body)}"
        allowed = token.visible(at)
        allowed |= {route for route, service in state.routes.items() if service in allowed}
        allowed |= markers_in(request) | self.written
        for key, markers in token.by_key.items():
            if key in request or "get-tree" in request:
                allowed |= markers
        if target.startswith("/v1/catalog/services"):
            allowed |= token.catalog_tags
        if target.startswith(("/v1/agent/", "/v1/coordinate/datacenters")):
            allowed.add(SERVER_NAME)  # Consul also names the server there, even in a 403 response
        if ANY_NODE.match(target):
            allowed |= {m for m in self.on_any_node.visible() if not NODE_DATA.match(m)}
        return allowed


def send(server, request, token):
    """Return the status, and the headers and body as one text."""
    if request.target.startswith("/v1/x/feed"):
        feed = Feed(server, request.target, token.secret)
        return feed.response.status, feed.read_to()
    response = server.request(request.method, request.target, request.body, token=token.secret)
    return response.status, f"{response.headers}{response.text}"


class Leaks:
    """The first leak of each operation."""

    def __init__(self):
        self.found = {}

    def check(self, operation, description, text, allowed):
        leaked = sorted(markers_in(text) - allowed)
        if leaked and operation not in self.found:
            at = max(text.find(leaked[0]), 0)
            self.found[operation] = (
                f"{description}: {leaked[:5]} in {text[max(at - 150, 0) :][:300]!r}"
            )


def probe(state, requests, subject, operations, leaks):
    for operation in operations:
        for request in requests.generate(operation):
            status, text = send(state.server, request, subject.token)
            allowed = subject.allowed_markers(state, request.target, request.body, request.at)
            leaks.check(
                operation, f"{request.method} {request.target} {request.body}", text, allowed
            )
            if request.method != "GET" and status == 200:
                subject.written |= markers_in(f"{request.target} {json.dumps(request.body)}")
            if status == 403 and PRIVILEGED.search(text):
                break  # no parameter can change this


def probe_dns(state, subject, leaks):
    """Query the DNS port with the subject's token as the DNS token."""
    server, visible = state.server, subject.token.visible()
    set_dns_token(server, server.token)
    for _, name, record_type, _ in questions(state):  # fill the response cache with hidden data
        resolve(server, name, record_type)
    set_dns_token(server, subject.token.secret)
    for (kind, name, record_type, about), tcp in itertools.product(questions(state), (False, True)):
        response = resolve(server, name, record_type, tcp)
        text = response_text(response)
        allowed = visible | markers_in(name)
        if response.answer:  # any answer confirms that the name, tag or address exists
            text, allowed = f"{text} {about}", visible | (allowed - {about})
        leaks.check(f"DNS {kind} {record_type}", f"DNS {name} {record_type}", text, allowed)


def check_visibility(server, seed, list_policy, n_tokens):
    rng = random.Random(seed)
    node = server(
        name=SERVER_NAME, acl=True, config={"acl": {"enable_key_list_policy": list_policy}}
    )
    state = State(node, rng)
    subjects = [Subject(state) for _ in range(n_tokens)]
    live = [
        (subject, target, Feed(node, target, subject.token.secret))
        for subject in subjects
        for target in ("/v1/x/feed", "/v1/x/feed?key=")
    ]
    state.build()
    leaks = Leaks()
    for subject, target, feed in live:
        text = feed.read_to(state.indexes[-1])
        leaks.check("live feed", f"open {target}", text, subject.allowed_markers(state, target))

    requests = Requests(node.get("/v1/openapi.json"), state, rng)
    reads = [o for o in requests.operations() if o.startswith("GET")]
    writes = [o for o in requests.operations() if o not in reads]
    for subject in subjects:
        assert state.routes.keys() - subject.allowed_markers(state, ""), "nothing is hidden"
        probe(state, requests, subject, reads, leaks)
        probe_dns(state, subject, leaks)
    for subject in subjects:
        for token in (subject.token, subject.on_any_node):  # earlier subjects have written
            token.observe_catalog(state.index())
        probe(state, requests, subject, writes, leaks)

    rules = "\n\n".join(subject.token.rules for subject in subjects)
    if leaks.found:
        pytest.fail("\n\n".join([*leaks.found.values(), rules]), pytrace=False)


@pytest.mark.parametrize("list_policy", [False, True])
def test_no_endpoint_shows_hidden_markers(server, seed, list_policy):
    check_visibility(server, seed + list_policy, list_policy, n_tokens=1)


@pytest.mark.long
@pytest.mark.parametrize("variant", range(2))
def test_no_endpoint_shows_hidden_markers_to_several_tokens(server, seed, variant):
    check_visibility(server, seed + 2 + variant, list_policy=variant == 0, n_tokens=4)


def test_generated_dns_queries_return_markers(server):
    """A kind of query that never returns data is not covered by the tests above."""
    node = server(name=SERVER_NAME, acl=True)
    state = State(node, random.Random(1))
    state.build()
    set_dns_token(node, node.token)
    answered = set()
    for kind, name, record_type, _ in questions(state):
        response = resolve(node, name, record_type)
        if response.answer and markers_in(response_text(response)) - markers_in(name):
            answered.add(f"{kind} {record_type}")
    assert answered >= {"service A", "service SRV", "query A", "query SRV", "tag A"}
    assert answered >= {"node A", "node TXT", "address PTR", "server SRV"}


def test_generated_requests_reach_every_endpoint(server):
    """An endpoint that rejects every generated request is not covered by the tests above."""
    rng = random.Random(1)
    node = server(name=SERVER_NAME, acl=True)
    state = State(node, rng)
    state.build()
    token = state.add_token(WRITE_ALL)
    requests = Requests(node.get("/v1/openapi.json"), state, rng)
    rejected = defaultdict(set)
    for operation in requests.operations():
        for request in requests.generate(operation):
            status, text = send(node, request, token)
            served = status == 200 or (status in (429, 503) and "AggregatedStatus" in text)
            if served or PRIVILEGED.search(text) or NO_DATA.search(text):
                rejected.pop(operation, None)
                break
            rejected[operation].add(f"{status} {text.splitlines()[-1][:100]}")
    assert not rejected, f"add parameter values or a body to acl_requests.py: {dict(rejected)}"
