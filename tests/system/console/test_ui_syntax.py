"""The console's JSON and YAML checks, compared with Python's parsers on generated samples."""

import json
import random

import pytest
import yaml

pytestmark = [pytest.mark.release, pytest.mark.long]

SEED = 34
HANDWRITTEN_YAML = [
    "server:\n  port: 8080  # comment\n  hosts:\n  - a.example\n  - b.example\nurl: http://a:1/#b\n",
    "base: &base\n  pool: 5\ntest:\n  <<: *base\n  list: &l [1, {a: b}, 'it''s']\n  again: *l\n",
    "script: |\n  if [ a ]; then\n  \techo \"b: c\n  fi\nnote: >-\n\n   folded\n   text\nend: 1\n",
    "%YAML 1.1\n---\n- !!str 1\n- ? [a, b]\n  : - c\n- - d\n  - e: f\n    g:\n...\n--- g\nh\n",
    'a: "one\n  two\\\n  \\u00e9"\nb: three\n  - four\n"c d": {\n  e: [f,\n g], ? h : i,\n}\n',
    "- name: a\n  args:\n    - -x\n    - |2\n        b\n  env: !!map\n    A: ~\n-\n  time: 12:30\n",
]
# PyYAML implements YAML 1.1 and rejects these texts, which are valid in YAML 1.2.
YAML_1_2 = ["a:\tb", "a: b\t# c", "[a?b]", ": a", "--- |\ntext", "\t[a]", "a: &x.y b\nc: *x.y"]
INVALID_YAML = [
    ("a:\n\tb: 1", 2),
    ("a:\n    b: 1\n  c: 2", 3),
    ("a: 1\n  b: 2", 2),
    ("a: 1\nb 2\nc: 3", 2),
    ("a: 1\nb:2", 2),
    ("a: 1\nb: c: d", 2),
    ('a: 1\nb: "c\nd: 2', 2),
    ("a: 1\nb: [1, 2\n", 2),
    ("a: {b: 1]", 1),
    ("a: 1\n- b", 2),
    ("- a\nb: 1", 2),
    ('a: "C:\\dir"', 1),
    ("a: 1\nfiles: *.txt", 2),
    ("a: @b", 1),
    ("a: 'b' c", 1),
]
WORDS = ["a", "key", "two words", "a: b", "- c", "#d", "it's", '"', "x\ny\n", " é", ""]
WORDS += ["*", "[", "\t"]
FRAGMENTS = [*" \n\t:-?,[]{}#&*!|>'\"%@\\a1", ": ", "- ", "\n  ", "\n---\n"]
FRAGMENTS += ["&a ", "*a", " #", "|\n"]


def random_value(rng, depth=0):
    kind = rng.randrange(4 if depth < 3 else 2) if depth else rng.randrange(2, 4)
    if kind == 0:
        return rng.choice([None, True, 7, -1.5, 2**64])
    if kind == 1:
        return " ".join(rng.choices(WORDS, k=rng.randint(1, 3)))
    items = [random_value(rng, depth + 1) for _ in range(rng.randrange(4))]
    return items if kind == 2 else {rng.choice(WORDS): item for item in items}


def mutate(rng, text):
    for _ in range(rng.randint(1, 2)):
        position = rng.randrange(len(text) + 1)
        inserted = rng.choice(FRAGMENTS) if rng.random() < 0.7 else ""
        text = text[:position] + inserted + text[position + rng.randrange(3) :]
    return text


def yaml_samples(rng, count):
    for _ in range(count):
        dumped = yaml.safe_dump(
            random_value(rng),
            default_flow_style=rng.choice([False, False, None, True]),
            default_style=rng.choice([None, None, None, '"', "'", "|", ">"]),
            canonical=rng.random() < 0.05,
            indent=rng.randint(2, 4),
            width=rng.choice([10, 80]),
        )
        yield dumped
        yield mutate(rng, dumped)
        yield mutate(rng, rng.choice(HANDWRITTEN_YAML))
        yield "".join(rng.choices(FRAGMENTS, k=rng.randint(1, 8)))


def is_valid_yaml(text):
    try:
        list(yaml.compose_all(text, Loader=yaml.SafeLoader))
    except yaml.YAMLError:
        return False
    return True


@pytest.fixture
def call(shared_ui, browser):
    """Return a function that evaluates an expression of `text` and `syntax` for each text."""
    # Any page of the server can import the module, and this one loads faster than the console.
    browser.open(f"http://{shared_ui.server.http_address}/v1/status/cluster")
    browser.wait('location.pathname === "/v1/status/cluster" && document.body')

    def evaluate(expression, texts):
        body = f"{json.dumps(texts)}.map((text) => {expression})"
        return browser.run(f"import('/ui/syntax.js').then((syntax) => {body})")

    return evaluate


def error_lines(call, texts, syntax):
    return call(f"syntax.syntaxError(text, '{syntax}')?.line ?? 0", texts)


def test_yaml_check_accepts_all_that_pyyaml_accepts(call):
    assert all(map(is_valid_yaml, HANDWRITTEN_YAML))
    samples = [*HANDWRITTEN_YAML, *yaml_samples(random.Random(SEED), 1000)]
    lines = error_lines(call, samples, "yaml")
    results = [(text, is_valid_yaml(text), line) for text, line in zip(samples, lines, strict=True)]
    assert [text for text, valid, line in results if valid and line] == []
    detected = [line > 0 for _, valid, line in results if not valid]
    print(f"{len(samples)} samples, {len(detected)} invalid, {sum(detected)} detected")
    assert sum(detected) > 0.7 * len(detected)


def test_yaml_check_accepts_version_1_2_and_deep_nesting(call):
    texts = [*YAML_1_2, "[" * 50_000 + "]" * 50_000, "- " * 50_000]
    assert error_lines(call, texts, "yaml") == [0] * len(texts)


def test_yaml_check_names_the_line_of_common_mistakes(call):
    texts = [text for text, _ in INVALID_YAML]
    assert not any(map(is_valid_yaml, texts))
    assert list(zip(texts, error_lines(call, texts, "yaml"), strict=True)) == INVALID_YAML


def test_json_check_agrees_with_python(call):
    rng = random.Random(SEED)
    samples = [mutate(rng, json.dumps(random_value(rng), indent=1)) for _ in range(2000)]
    samples = [text for text in samples if text.strip()]
    for text, line in zip(samples, error_lines(call, samples, "json"), strict=True):
        try:
            json.loads(text)
        except json.JSONDecodeError as error:
            # For a trailing comma or a missing end, the console names the last line with text.
            previous = text[: error.pos].rstrip().count("\n") + 1
            assert line in (error.lineno, previous), text
        else:
            assert line == 0, text


@pytest.mark.parametrize("syntax", ["json", "yaml", "hcl"])
def test_highlighting_preserves_the_text(call, syntax):
    samples = list(yaml_samples(random.Random(SEED), 100))
    rebuild = f"""((lines) => lines.map((_, i) => syntax.tokenizer(lines, '{syntax}')(i)
        .map((token) => token.text).join('')).join('\\n'))(text.split('\\n'))"""
    assert call(rebuild, samples) == samples


def test_format_is_detected_from_the_name_or_the_value(call):
    cases = [
        ["a.JSON", "x", "json"],
        ["a.yml", "{}", "yaml"],
        ["a", ' {"b": 1', "json"],
        ["a", "# c\nb: 1\nc:\n", "yaml"],
        ["a", "[section]\nb = 1", "text"],
        ["a", "Note: call the team: now", "text"],
        ["a.txt", "---\ntitle: a\n---\n", "text"],
    ]
    assert call("syntax.detectFormat(text[0], text[1])", cases) == [case[2] for case in cases]
