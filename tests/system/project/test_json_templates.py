"""Every template of json_emit() is a part of a JSON text, and has one argument for each "?"."""

import re

import pytest

from tests.support.harness import ROOT

LITERAL = r'"(?:[^"\\]|\\.)*"'
C_TOKEN = re.compile(rf"{LITERAL}|'(?:[^'\\]|\\.)*'|/\*.*?\*/|.", re.DOTALL)
STRING = r"""'(?:(?![\\"'<>&])[ -~])*'"""  # printable, and the writer would escape none of it
TOKEN = re.compile(
    rf"(?P<key>(?:[\w@.-]+|{STRING}|\?):)|(?P<value>{STRING}|\?|true|false|null|-?(?:0|[1-9]\d*))|."
)
# The tokens that can follow each token. A template has no comma at its start or at its end.
VALUE = {"value", "{", "["}
AFTER_VALUE = {",", "}", "]", "end"}
FOLLOWERS = {
    "start": VALUE | {"key", "}", "]"},
    "{": {"key", "}", "end"},
    "[": VALUE | {"]", "end"},
    ",": VALUE | {"key"},
    "key": VALUE | {"end"},
    **dict.fromkeys(("value", "}", "]"), AFTER_VALUE),
}


def error_of(template, n_arguments):
    previous, containers = "start", [None]  # the template does not show the outermost one
    for match in [*TOKEN.finditer(template), None]:
        kind = match.lastgroup or match[0] if match else "end"
        if kind not in FOLLOWERS[previous]:
            return f"{kind} after {previous}"
        if kind in {"key", "}", "]"} or (kind in VALUE and previous == ","):
            needed = "{" if kind in {"key", "}"} else "["
            if containers[-1] not in {None, needed}:
                return f"{kind} in {containers[-1]}"
            containers[-1] = needed
        if kind in {"{", "["}:
            containers.append(kind)
        elif kind in {"}", "]"}:
            containers = containers[:-1] or [None]
        previous = kind
    n_placeholders = re.sub(STRING, "", template).count("?")
    return None if n_placeholders == n_arguments else f"{n_arguments} arguments"


def calls(text):
    """Yield the source text of the arguments of each call."""
    for call in re.finditer(r"\bjson_emit\((?!\))", text):
        arguments, depth = [""], 0
        for match in C_TOKEN.finditer(text, call.end()):
            token = match[0]
            depth += (token in {"(", "{"}) - (token in {")", "}"})
            if depth < 0:
                break
            if token == "," and depth == 0:
                arguments.append("")
            elif not token.startswith("/*"):
                arguments[-1] += token
        yield arguments


def test_every_template_is_valid():
    paths = [path for top in ROOT.iterdir() if top.name != "build" for path in top.rglob("*.c")]
    found = [(path, call) for path in paths for call in calls(path.read_text())]
    assert found
    for path, (_, source, *arguments) in found:
        assert not re.sub(LITERAL, "", source).strip(), f"{path}: {source} is not a literal"
        template = "".join(part[1:-1] for part in re.findall(LITERAL, source))
        assert error_of(template, len(arguments)) is None, f"{path}: {template}"


@pytest.mark.parametrize(
    "template",
    ["", "{a:?,}", "{a:1]", "[a:1]", "{1}", "{a:1,2}", "a:yes", "a:'<'", "a:'b", "a: 1", ",1", "?"],
)
def test_an_invalid_template_is_found(template):
    assert error_of(template, 0)
