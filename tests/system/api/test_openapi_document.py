"""docs/openapi.json avoids the constructs from which generators produce unusable clients.

tests/interop/clients/test_generated_clients.py runs the generators themselves.
"""

from collections import Counter

import pytest

from tests.system.api.api_surface import OPENAPI, documented_parameters

SCHEMAS = OPENAPI["components"]["schemas"]
OPERATIONS = [each for item in OPENAPI["paths"].values() for each in item.values()]


def roots(node, where):
    """Yield the location and the value of every member `schema` below a node."""
    if isinstance(node, dict | list):
        for key, child in node.items() if isinstance(node, dict) else enumerate(node):
            if key == "schema":
                yield where, child
            else:
                yield from roots(child, f"{where}/{key}")


def reachable(start):
    """Return the given schemas and all that they contain or refer to, by their location."""
    found, pending = {}, list(start)
    while pending:
        where, schema = pending.pop()
        if where in found or not isinstance(schema, dict):
            continue
        found[where] = schema
        if name := schema.get("$ref", "").rpartition("/")[2]:
            pending.append((name, SCHEMAS[name]))
        children = {key: schema.get(key) for key in ("items", "additionalProperties")}
        for key in ("allOf", "anyOf", "oneOf"):
            children |= {f"{key}[{i}]": each for i, each in enumerate(schema.get(key, []))}
        children |= schema.get("properties", {})
        pending += [(f"{where}.{key}", child) for key, child in children.items()]
    return found


RESPONSE_BODIES = [root for o in OPERATIONS for root in roots(o["responses"], o["operationId"])]
IN_RESPONSES = reachable(RESPONSE_BODIES)
EVERYWHERE = reachable([*roots(OPENAPI, ""), *SCHEMAS.items()])

# For each fault, the schemas that it concerns and the condition that detects it.
FAULTS = {
    "response-rejects-new-fields": (IN_RESPONSES, lambda s: s.get("additionalProperties") is False),
    "response-rejects-new-values": (IN_RESPONSES, lambda s: "enum" in s),
    # oapi-codegen generates no accessors for a union without a name.
    "unnamed-union-as-body": (dict(RESPONSE_BODIES), lambda s: "oneOf" in s or "anyOf" in s),
    # Several generators use 32 bits by default.
    "integer-without-format": (
        EVERYWHERE,
        lambda s: s.get("type") == "integer" and "format" not in s,
    ),
    "number-without-format": (
        EVERYWHERE,
        lambda s: s.get("type") == "number" and "format" not in s,
    ),
    "enum-without-type": (EVERYWHERE, lambda s: "enum" in s and "type" not in s),
    # OpenAPI 3.0 ignores the siblings of a reference.
    "nullable-reference": (EVERYWHERE, lambda s: "$ref" in s and "nullable" in s),
    # openapi-typescript generates a type that cannot have any field.
    "object-without-fields": (
        EVERYWHERE,
        lambda s: s.get("type") == "object" and not {"properties", "additionalProperties"} & set(s),
    ),
    "required-field-is-not-described": (
        EVERYWHERE,
        lambda s: set(s.get("required", ())) - set(s.get("properties", ())),
    ),
}


@pytest.mark.parametrize("fault", FAULTS)
def test_no_schema_has_the_fault(fault):
    schemas, has_fault = FAULTS[fault]
    assert len(schemas) > 100
    assert [where for where, schema in schemas.items() if has_fault(schema)] == []


def test_token_is_declared_and_optional():
    schemes = OPENAPI["components"]["securitySchemes"]
    assert OPENAPI["security"] == [*({name: []} for name in schemes), {}]
    assert schemes["ConsulToken"]["name"] == "X-Consul-Token"


def test_operation_that_needs_a_permission_describes_403():
    protected = [o for o in OPERATIONS if not o.get("x-acl", "None").startswith("None")]
    assert protected
    assert [o["operationId"] for o in protected if "403" not in o["responses"]] == []


def test_generated_type_names_are_unique():
    """Generators name a nested object after its schema, and its title or else its field."""
    names = Counter(name.lower() for name in SCHEMAS)
    for name, schema in SCHEMAS.items():
        for field, inner in schema.get("properties", {}).items():
            if inner.get("type") == "object":
                names[(name + inner.get("title", field)).lower()] += 1
    assert [name for name, count in names.items() if count > 1] == []


def test_switch_that_ignores_its_value_is_not_a_boolean():
    """A generated client would send `recurse=false`, and the server would delete the prefix."""
    switches = [p for p in documented_parameters() if "its presence" in p.get("description", "")]
    assert {p["schema"]["type"] for p in switches} == {"string"}
