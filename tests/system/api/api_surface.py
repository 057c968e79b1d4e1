"""The endpoints and query parameters of the HTTP API, extracted from the source."""

import functools
import json
import re
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
OPENAPI = json.loads((ROOT / "docs/openapi.json").read_text())
NAME = r'"([a-z][a-z0-9_-]*)"'
FUNCTION = re.compile(r"^[a-z][^\n;(){}=]*?\b(\w+)\([^;{}]*\)\n\{\n(.*?)^\}", re.M | re.S)


def endpoints():
    """Return every path of the endpoint table. A path that ends with "/" is a prefix."""
    return sorted(set(re.findall(r'"(/v\d[^"]*)"', (ROOT / "api/endpoint_table.c").read_text())))


def documented_parameters(node=OPENAPI):
    """Yield every parameter object of the OpenAPI document."""
    if isinstance(node, dict) and "in" in node and "name" in node:
        yield node
    elif isinstance(node, dict | list):
        for child in node.values() if isinstance(node, dict) else node:
            yield from documented_parameters(child)


def documented_values(name, location):
    """Return the values that the OpenAPI document enumerates for a parameter."""
    return [
        str(value)
        for parameter in documented_parameters()
        if (parameter["name"], parameter["in"]) == (name, location)
        for value in parameter.get("schema", {}).get("enum", [])
    ]


@functools.cache
def documented_for(method, endpoint):
    """Return the names of the query parameters that the OpenAPI document gives an operation."""
    names = set()
    for path, item in OPENAPI["paths"].items():
        if path.split("{")[0] == endpoint:
            for each in item.get(method.lower(), {}).get("parameters", []):
                reference = each.get("$ref", "").split("/")[-1]
                parameter = OPENAPI["components"]["parameters"].get(reference, each)
                if parameter["in"] == "query":
                    names.add(parameter["name"])
    return sorted(names)


def parameters():
    """Return the name of every query parameter that the source reads or the document lists."""
    source = "".join(path.read_text() for path in sorted((ROOT / "api").rglob("*.[ch]")))
    for macro, literal in re.findall(rf"^#define (\w+) {NAME}$", source, re.M):
        source = re.sub(rf"\b{macro}\b", f'"{literal}"', source)
    names = {p["name"] for p in documented_parameters() if p["in"] == "query"}
    names.update(re.findall(rf"params\[\w+\]\.name, {NAME}", source))
    functions = FUNCTION.findall(source)
    readers = {"api_param", "api_flag"}
    for _ in range(2):  # Follow wrappers, and wrappers of wrappers.
        indirect = re.compile(rf'\b(?:{"|".join(readers)})\([^,()]+, [^" ]')
        for function, body in functions:
            if indirect.search(body):
                readers.add(function)
                names.update(re.findall(rf"\{{{NAME},", body))  # a table of names
    names.update(re.findall(rf"\b(?:{'|'.join(readers)})\([^,()]+,\s+{NAME}", source))
    return sorted(names)
