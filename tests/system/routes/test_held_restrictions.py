"""A configuration with previous routes also has the restrictions of the current routes."""

import itertools
import random

import pytest

from tests.system.routes.envoy_model import AUTH_BY, AUTHENTICATED, Outcome, evaluate
from tests.system.routes.sample_services import register

RENDER = f"/v1/routes/render/envoy?auth_by={AUTH_BY}"
WEB = "web@rollcall"
OPEN, PROTECTED, DENIED = Outcome(WEB), Outcome(WEB, frozenset([AUTHENTICATED])), Outcome(None)
MODES = ("apply", "deny", "close")


@pytest.fixture(scope="module")
def node(module_server):
    return module_server()


def publish(node, lines, service="web"):
    """Return the routes, as the body for a substitution. Their IDs are their positions."""
    register(node, service, 9, {f"route-r{i}": line for i, line in enumerate(lines)})
    return [{"Service": service, "Routes": node.get(f"/v1/routes?service={service}")}]


def route_table(node, previous=None, query=""):
    config = node.get(RENDER) if previous is None else node.call("POST", RENDER + query, previous)
    [listener] = config["static_resources"]["listeners"]
    return listener["filter_chains"][0]["filters"][0]["typed_config"]["route_config"]


CASES = {
    "below an open route": (
        ["/*"],
        ["/*", "/admin/* auth=required"],
        {"/": OPEN, "/admin/x": PROTECTED, "/ADMIN": PROTECTED},
    ),
    "the same path": (["/a/*", "/b"], ["/a/* auth=required"], {"/a/x": PROTECTED, "/b": OPEN}),
    "above an open route": (["/a/*"], ["/* auth=required"], {"/a/x": PROTECTED, "/b": DENIED}),
    "an exception that stays": (
        ["/*", "/public/*"],
        ["/* auth=required", "/public/*"],
        {"/a": PROTECTED, "/public/x": OPEN},
    ),
    "an exception that ends": (
        ["/* auth=required", "/public/*"],
        ["/* auth=required"],
        {"/a": PROTECTED, "/public/x": PROTECTED},
    ),
    "a moved route": (
        ["/*", "/old/* auth=required"],
        ["/*", "/new/* auth=required"],
        {"/": OPEN, "/old/x": PROTECTED, "/new/x": PROTECTED},
    ),
    "a regex": (["/*"], ["/*", "~/a/[0-9]+ auth=required"], {"/a/x": OPEN, "/a/1": PROTECTED}),
    "a closed route": (["/*"], ["/admin/* auht=required"], {"/": OPEN, "/admin/x": DENIED}),
    "a parameter": (
        ["/a/b/*"],
        ["/a/b/*", "/a/{id}/x auth=required", "/a/c/x scopes=x"],
        {"/a/b/x": PROTECTED, "/a/c/x": DENIED},
    ),
    "another spelling": (
        ["/a", "/B/*"],
        ["/a/* auth=true", "/b/* auth=true"],
        {"/a": PROTECTED, "/B/x": PROTECTED},
    ),
    "strip": (["/f/* strip=/f"], ["/a/* auth=true"], {"/f/x": OPEN, "/f/a/x": PROTECTED}),
    "a new open route": (["/a"], ["/a", "/b", "/c auth=required"], {"/b": DENIED, "/c": DENIED}),
}


@pytest.mark.parametrize("case", CASES)
def test_new_restriction_applies_to_the_previous_routes(node, case):
    before, after, expected = CASES[case]
    previous = publish(node, before)
    publish(node, after)
    table = route_table(node, previous)
    assert {path: evaluate(table, path) for path in expected} == expected


@pytest.mark.parametrize("mode", ["deny", "close"])
def test_denial_omits_the_new_route_and_keeps_protected_paths_working(node, mode):
    kept = ["/a/*", "/b/*", "/a/keys/* auth=required"]
    previous = publish(node, kept)
    publish(node, [*kept, "~/a/x/(bad|worse) auth=required", "/a/keys/new auth=required"])
    table = route_table(node, previous, f"&restrictions={mode}")
    assert "worse" not in str(table)
    expected = {"/a/x/bad": DENIED, "/a/keys/1": PROTECTED, "/a/keys/new": PROTECTED, "/b/": OPEN}
    expected["/a/y"] = OPEN if mode == "deny" else DENIED
    assert {path: evaluate(table, path) for path in expected} == expected


def test_restricting_plugin_of_a_pinned_route_applies(server):
    node = server()
    previous = publish(node, ["/a/b/*"])
    plugins = {"apisix": {"ip-restriction": {"whitelist": ["10.0.0.0/8"]}}}
    node.put("/v1/routes/service/web/r0", {"Path": "/a/*", "Plugins": plugins})
    route = node.call("POST", "/v1/routes/render/apisix-json?layout=admin", previous)["routes"][0]
    assert (route["uri"], route["plugins"]) == ("/a/b/*", plugins["apisix"])


def test_unknown_mode_is_refused(node):
    response = node.request("POST", RENDER + "&restrictions=none", [])
    assert (response.status, "apply, deny or close" in response.text) == (400, True)


PATHS = ("/*", "/a/*", "/a/b/*", "/a/b", "/a/{id}", "/a/{id}/c", "~/a/[a-z]+", "~/[a-z]/b", "/b/*")
RESTRICTIONS = ("", "", "", "auth=true", "auth=true", "scopes=x", "scopes=y", "auht=required")
REQUESTS = list(
    itertools.product(
        ("/", "/a", "/a/b", "/a/b/", "/a/b/c", "/a/c", "/a/7", "/b/b", "/b/x"),
        ("GET", "POST"),
        ("example.org", "a.example.org", "b.example.org"),
    )
)


def random_line(rng):
    method = rng.choice(("", "", "", "GET "))
    host = rng.choice(("", "", "", "host=a.example.org", "host=*.example.org"))
    priority = rng.choice(("", "", "", "prio=1"))
    return f"{method}{rng.choice(PATHS)} {rng.choice(RESTRICTIONS)} {host} {priority}"


def test_no_request_has_fewer_restrictions_than_with_the_current_routes(node, seed):
    rng = random.Random(seed)
    for _ in range(150):
        before = [random_line(rng) for _ in range(rng.randint(1, 4))]
        after = [line for line in before if rng.random() < 0.6]
        after += [random_line(rng) for _ in range(rng.randint(1, 3))]
        previous = publish(node, before)
        unchanged = route_table(node)
        assert route_table(node, previous) == unchanged, before
        publish(node, after)
        current = route_table(node)
        mode = rng.choice(MODES)
        held = route_table(node, previous, f"&restrictions={mode}")
        for request in REQUESTS:
            outcome, required = evaluate(held, *request), evaluate(current, *request)
            # A derived rule also has the scopes of routes that do not match this request.
            needs = required.needs & {AUTHENTICATED} if required.is_derived else required.needs
            assert outcome.cluster is None or outcome.needs >= needs, f"{before} {after} {request}"
