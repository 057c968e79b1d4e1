#!/usr/bin/env python3
"""Generate the HTTP API reference in docs/reference/api from docs/openapi.json.

api.toml assigns the OpenAPI tags to pages, and holds the introduction and the example of each page.
"""

import argparse
import json
import re
import sys
import textwrap
import tomllib
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

Json = dict[str, Any]

ROOT = Path(__file__).resolve().parents[2]
OUTPUT = ROOT / "docs/reference/api"
COMMAND = "docs/generate/api.py"
NOTICE = (
    "<!-- Generated from docs/openapi.json and docs/generate/api.toml.\n"
    f"Edit those files, then run {COMMAND}. -->"
)
WIDTH = 110
START_SERVER = (
    "Start a development server in another terminal:\n\n    rollcall agent -dev{arguments}"
)


def wrap(text: str) -> str:
    """Wrap each paragraph of a description."""
    return "\n\n".join(
        textwrap.fill(paragraph, WIDTH, break_long_words=False, break_on_hyphens=False)
        for paragraph in text.split("\n\n")
    )


def anchor(heading: str) -> str:
    """Return the anchor that GitHub gives a heading."""
    return re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")


def table(columns: list[str], rows: Iterable[list[str]]) -> str:
    """Return a Markdown table without its empty columns, or "" if there are no rows."""
    body = list(rows)
    if not body:
        return ""
    used = [i for i in range(len(columns)) if any(row[i] for row in body)]
    lines = [
        "| " + " | ".join(row[i].replace("|", "\\|") for i in used) + " |"
        for row in [columns, *body]
    ]
    lines.insert(1, "|" + "---|" * len(used))
    return "\n".join(lines)


def join(blocks: Iterable[str]) -> str:
    return "\n\n".join(block.strip("\n") for block in blocks if block)


def reference_name(node: Json) -> str:
    return str(node["$ref"]).rpartition("/")[2]


def type_name(schema: Json) -> str:
    """Describe the type of a schema in a few words, with links to named schemas."""
    if "$ref" in schema:
        name = reference_name(schema)
        return f"[{name}](schemas.md#{anchor(name)})"
    for keyword in ("oneOf", "anyOf"):
        if keyword in schema:
            return " or ".join(type_name(choice) for choice in schema[keyword])
    if "allOf" in schema:
        base, *additions = schema["allOf"]
        return type_name(base) + (" with additional fields" if additions else "")
    if choices := schema.get("enum") or schema.get("x-extensible-enum"):
        return ", ".join(f"`{value}`" for value in choices if value not in ("", None))
    if schema.get("items"):
        return f"array of {type_name(schema['items'])}"
    values = schema.get("additionalProperties")
    if isinstance(values, dict) and values:
        return f"map of {type_name(values)}"
    if schema.get("format") == "binary":
        return "bytes"
    return str(schema.get("type", "JSON value"))


class Reference:
    """Renders the parts of an OpenAPI document as Markdown."""

    def __init__(self, document: Json) -> None:
        self.document = document

    def resolve(self, node: Json) -> Json:
        if "$ref" not in node:
            return node
        kind, name = node["$ref"].split("/")[-2:]
        target: Json = self.document["components"][kind][name]
        return target

    def operations(self) -> Iterator[tuple[str, Json]]:
        """Yield the request line and the definition of each operation."""
        for path, item in self.document["paths"].items():
            for method, operation in item.items():
                yield f"{method.upper()} {path}", operation

    def field_rows(self, schema: Json, prefix: str = "") -> Iterator[list[str]]:
        """Yield a row for each field, including the fields of unnamed nested objects."""
        if "items" in schema:
            yield from self.field_rows(schema["items"], f"{prefix[:-1]}[]." if prefix else "")
        for part in schema.get("allOf", []):
            yield from self.field_rows(part, prefix)
        for name, field in schema.get("properties", {}).items():
            description = self.resolve(field).get("description", "")
            if "$ref" in field:
                description = description.partition(". ")[0].removesuffix(".")
                description += "." if description else ""
            yield [f"`{prefix}{name}`", type_name(field), description]
            yield from self.field_rows(field, f"{prefix}{name}.")

    def parameters(self, operation: Json) -> Iterator[str]:
        rows, common = [], []
        for parameter in operation.get("parameters", []):
            if "$ref" in parameter:
                # api.md describes the shared parameters, and the headers that all endpoints accept.
                if self.resolve(parameter)["in"] == "query":
                    common.append(f"`{self.resolve(parameter)['name']}`")
                continue
            schema, location = parameter["schema"], parameter["in"]
            if parameter.get("required") and location != "path":
                location += ", required"
            description = parameter.get("description", "")
            if "default" in schema and "default" not in description:
                description += f" The default is `{schema['default']}`."
            if "maximum" in schema:
                description += f" The maximum is {schema['maximum']:,}."
            rows.append([f"`{parameter['name']}`", location, type_name(schema), description])
        yield table(["Parameter", "In", "Type", "Description"], rows)
        if common:
            yield wrap(f"[Common parameters](../api.md#common-parameters): {', '.join(common)}.")

    def request_body(self, operation: Json) -> Iterator[str]:
        for media_type, content in operation.get("requestBody", {}).get("content", {}).items():
            schema = content.get("schema", {})
            yield wrap(f"Request body (`{media_type}`): {type_name(schema)}.")
            fields = self.resolve(schema.get("items", schema))
            yield table(["Field", "Type", "Description"], self.field_rows(fields))

    def responses(self, operation: Json) -> Iterator[str]:
        rows, common, fields = [], [], []
        for status, response in operation["responses"].items():
            if "$ref" in response:
                common.append(status)
                continue
            schemas = [each.get("schema", {}) for each in response.get("content", {}).values()]
            description = response["description"]
            for name, header in response.get("headers", {}).items():
                if "$ref" not in header:
                    description += f" Header `{name}`: {header.get('description', '')}".rstrip(": ")
            body = " or ".join(dict.fromkeys(type_name(schema) for schema in schemas))
            rows.append([status, body, description])
            if status == "200":
                fields = [row for schema in schemas for row in self.field_rows(schema)]
        yield table(["Status", "Body", "Description"], rows)
        yield table(["Response field", "Type", "Description"], fields)
        if common:
            yield f"[Common errors](../api.md#errors): {', '.join(common)}."

    def endpoint(self, request_line: str, operation: Json) -> Iterator[str]:
        yield f"## {operation['summary']}"
        yield f"`{request_line}`"
        yield wrap(operation.get("description", ""))
        if "x-acl" in operation:
            yield wrap(f"Required ACL permission: {operation['x-acl']}")
        yield from self.parameters(operation)
        yield from self.request_body(operation)
        yield from self.responses(operation)

    def family_page(self, page: Json) -> Iterator[str]:
        operations = [
            (request_line, operation)
            for tag in page["tags"]
            for request_line, operation in self.operations()
            if operation["tags"][0] == tag
        ]
        summaries = [operation["summary"] for _, operation in operations]
        if len(set(summaries)) != len(summaries):
            sys.exit(f"Two operations on the page {page['name']} have the same summary.")
        yield page["introduction"]
        if "example" in page:
            yield "## Example"
            yield START_SERVER.format(arguments=page.get("server_arguments", ""))
            yield page["example"]
        yield page.get("notes", "")
        yield "## Endpoints"
        yield table(
            ["Endpoint", "Purpose"],
            (
                [f"`{request_line}`", f"[{summary}](#{anchor(summary)})"]
                for (request_line, _), summary in zip(operations, summaries, strict=True)
            ),
        )
        for request_line, operation in operations:
            yield from self.endpoint(request_line, operation)

    def schema_page(self) -> Iterator[str]:
        yield "This page lists the JSON objects that the [HTTP API](../api.md) accepts and returns."
        for name, schema in sorted(self.document["components"]["schemas"].items()):
            yield f"## {name}"
            yield wrap(schema.get("description", ""))
            if "properties" not in schema:
                yield f"Type: {type_name(schema)}."
            yield table(["Field", "Type", "Description"], self.field_rows(schema))


def generate() -> dict[Path, str]:
    """Return the text of every page by its path."""
    reference = Reference(json.loads((ROOT / "docs/openapi.json").read_text(encoding="utf-8")))
    pages = tomllib.loads((ROOT / "docs/generate/api.toml").read_text(encoding="utf-8"))["page"]
    tags = {operation["tags"][0] for _, operation in reference.operations()}
    if unmatched := tags ^ {tag for page in pages for tag in page["tags"]}:
        sys.exit(f"openapi.json and api.toml must have the same tags: {sorted(unmatched)} differ.")
    contents = [(page["name"], page["title"], reference.family_page(page)) for page in pages]
    contents.append(("schemas", "API schemas", reference.schema_page()))
    return {
        OUTPUT / f"{name}.md": join([f"# {title}", NOTICE, *blocks]) + "\n"
        for name, title, blocks in contents
    }


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="fail if a page is out of date")
    check = parser.parse_args().check
    pages = generate()
    current = {path: path.read_text(encoding="utf-8") for path in OUTPUT.glob("*.md")}
    outdated = sorted(path for path in {*pages, *current} if pages.get(path) != current.get(path))
    for path in outdated:
        if check:
            print(f"{path.relative_to(ROOT)} is out of date. Run {COMMAND}.", file=sys.stderr)
        elif path in pages:
            OUTPUT.mkdir(exist_ok=True)
            path.write_text(pages[path], encoding="utf-8")
        else:
            path.unlink()
    return 1 if check and outdated else 0


if __name__ == "__main__":
    sys.exit(main())
