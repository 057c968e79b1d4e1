"""Text uses standard terms, user pages describe the present, and generated pages are current."""

import re
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[3]
SOURCE_FOLDERS = [
    "agent",
    "api",
    "base",
    "cli",
    "client",
    "cluster",
    "dns",
    "healthcheck",
    "raft",
    "registry",
    "transport",
]

# Phrases that readers do not understand or cannot search for, and the terms to use instead.
REPLACEMENTS = {
    r"needs? (you|somebody)\b": "unhealthy",
    r"who is hurt": "affected consumers",
    r"comes and goes": "flapping",
    r"signs? of life": "heartbeat",
    r"kept answers?": "cached response",
    r"(waiting|parked) quer(y|ies)|quer(y|ies) that waits?": "blocking query",
    r"join secret": "cluster encryption key",
    r"audit trail": "audit log",
    r"\bremember(s|ed)\b": "retained",
    r"\b(bring|brings|brought) back": "restore or revert",
    r"\bmend(s|ed|ing)?\b": "fix",
    r"\bcure=": "hint=",
    r"not to be had": "unavailable",
    r"\bis no (address|method|text|number|port|duration|name)\b": "is not a valid ...",
    r"\blooks? after\b": "owns",
    r"\btid(y|ies) up\b": "reconciles",
    r"one server after the other": "rolling",
    r"\b(is|are) answered \d{3}": "returns",
    r"\btime-outs?\b": "timeout",
    r"\bbelieves?\b": "trusts",
    r"\b(somebody|nobody|everybody|anybody|whoever)\b": "the name of the subject",
}

# The state machine stores these files' errors. route_message.c rewords them for users.
STORED_TEXT = {"route_message.c", "route_text.c", "route_traefik.c"}

C_TOKEN = re.compile(r"""/\*.*?\*/|'(?:[^'\\]|\\.)+'|((?:"(?:[^"\\\n]|\\.)*"\s*)+)""", re.DOTALL)

# Phrases that give an account of a past run or release. Such text belongs in a commit message.
DIARY_PHRASES = [
    r"\bin (a|one|our|this|that) (test|trial|experiment)\b",
    r"\bin (our|this) run\b",
    r"\b(was|were|been) (measured|observed|tested|recorded with)\b",
    r"\b(not|never) been tried\b",
    r"\bmeasured this\b",
    r"\bwe (saw|found|measured|observed|ran|tested|tried)\b",
    r"\b(earlier|older|previous) (releases?|versions?) (did|had|was|were|used)\b",
    r"\b(since|before|until|as of) (revision|commit)\b",
    r"\b(formerly|used to be)\b",
]
# A number such as 0.9.0, but not a part of an IP address.
RELEASE = r"(?<![\w.])0\.\d\.0(?!\.?\w)"
CURRENT_RELEASE = re.match(r"rollcall \((.*?)\)", (ROOT / "deploy/debian/changelog").read_text())[1]
# "feature version 14", or "the feature version is below 15".
FEATURE_VERSION = r"\bfeature versions?(?: (?:is|of|below|above|before|from|at least))* \d+"
RELEASE_PAGE = "docs/guides/upgrades.md"
# A hexadecimal word with a digit and a letter, but not a part of a UUID, a pod name or a DNS name.
COMMIT_HASH = r"(?<![\w.-])(?=[a-f]*\d)(?=\d*[a-f])[0-9a-f]{7,40}(?![\w-]|\.\w)"
# The tables that may contain hashes: a page, and the start of each table's first line.
HASH_TABLES = {
    RELEASE_PAGE: ("| Release | Revision |", "| Data format | First commit |"),
}


def markdown_text(source):
    """Return a page without its code, which may quote names from the source."""
    return re.sub(r"^```.*?^```|`[^`]*`|^    [^\n]*", "", source, flags=re.DOTALL | re.MULTILINE)


def c_text(source):
    """Return the string literals of a C file, with adjacent literals joined."""
    return "\n".join(re.sub(r'"\s*"', "", match) for match in C_TOKEN.findall(source))


def javascript_text(source):
    """Return a script without its comments."""
    return re.sub(r"/\*.*?\*/|(^|\s)// [^\n]*", "", source, flags=re.DOTALL)


def findings(text):
    """Return a description of each non-standard phrase in the text."""
    text = " ".join(text.lower().split())
    return [
        f"{match[0]!r} (write: {replacement})"
        for pattern, replacement in REPLACEMENTS.items()
        for match in re.finditer(pattern, text)
    ]


@pytest.mark.parametrize(
    ("patterns", "extract"),
    [
        (["*.md", "docs/**/*.md", "deploy/**/*.md", "tests/**/README.md"], markdown_text),
        ([f"{folder}/**/*.md" for folder in SOURCE_FOLDERS], markdown_text),
        ([f"{folder}/**/*.[ch]" for folder in SOURCE_FOLDERS], c_text),
        (["console/*.js", "console/*.html"], javascript_text),
        (["docs/openapi.json", "deploy/man/*.[13]", "deploy/monitoring/*"], str),
    ],
    ids=["pages", "readmes", "messages", "console", "other"],
)
def test_text_uses_standard_terms(patterns, extract):
    paths = [path for pattern in patterns for path in sorted(ROOT.glob(pattern))]
    assert paths
    found = [
        f"{path.relative_to(ROOT)}: {finding}"
        for path in paths
        if path.name not in STORED_TEXT
        for finding in findings(extract(path.read_text()))
    ]
    assert not found, "\n".join(found)


@pytest.mark.parametrize(
    ("extract", "source", "count"),
    [
        (markdown_text, "It sends signs\nof life.", 1),
        (markdown_text, "The source says `signs of life`.", 0),
        (c_text, 'log_info("agent", "No signs "\n "of life");', 1),
        (c_text, '/* "signs of life" */ char quote = \'"\';', 0),
        (javascript_text, "html`<p>It comes and goes</p>`; // a label", 1),
        (javascript_text, "const x = 1; // it comes and goes", 0),
    ],
)
def test_the_check_reads_visible_text_only(extract, source, count):
    assert len(findings(extract(source))) == count


def diary_findings(page, source):
    """Return the commit hashes, releases, feature versions and diary phrases of a user page."""
    prose = re.sub(r"\[([^\[\]]*)\]\([^)]*\)", r"\1", markdown_text(source))
    prose = " ".join(prose.lower().split())
    found = [match[0] for pattern in DIARY_PHRASES for match in re.finditer(pattern, prose)]

    if page != RELEASE_PAGE:
        found += re.findall(FEATURE_VERSION, prose)
        # Commands and their output may show the current release, for example as an image's tag.
        found += [release for release in re.findall(RELEASE, prose) if release == CURRENT_RELEASE]
        found += [release for release in re.findall(RELEASE, source) if release != CURRENT_RELEASE]

    # Hashes are usually inline code, so only the blocks with commands and output are exempt.
    text = re.sub(r"^```.*?^```|^    [^\n]*", "", source, flags=re.DOTALL | re.MULTILINE)
    for paragraph in text.split("\n\n"):
        if not paragraph.startswith(HASH_TABLES.get(page, ())):
            found += re.findall(COMMIT_HASH, paragraph)
    return found


def test_user_pages_describe_the_present():
    paths = sorted(ROOT.glob("docs/**/*.md"))
    assert paths
    pages = ["README.md", "SECURITY.md", "client/README.md"]
    pages += [str(path.relative_to(ROOT)) for path in paths]
    found = [
        f"{page}: {finding!r}"
        for page in pages
        for finding in diary_findings(page, (ROOT / page).read_text())
    ]
    hint = f"State the present. Facts about releases and feature versions belong in {RELEASE_PAGE}"
    assert not found, "\n".join([hint, *found])


@pytest.mark.parametrize(
    ("page", "source", "expected"),
    [
        ("README.md", "The time was\nmeasured in a test with ACLs.", ["in a test", "was measured"]),
        ("README.md", "Since revision `4f7a2c1`, it waits.", ["since revision", "4f7a2c1"]),
        ("README.md", "A sync of release 0.9.0 sends no heartbeats.", ["0.9.0"]),
        ("README.md", "Run `docker run rollcall:0.9.0`.", ["0.9.0"]),
        ("README.md", f"Run `docker run rollcall:{CURRENT_RELEASE}`.", []),
        ("README.md", f"It is new in {CURRENT_RELEASE}.", [CURRENT_RELEASE]),
        ("README.md", "Below feature\nversion 14, it is final.", ["feature version 14"]),
        ("README.md", "It has a [feature version](#a) below 15.", ["feature version below 15"]),
        ("README.md", "The feature version rises after 72 hours.", []),
        ("docs/guides/upgrades.md", "Release 0.9.0 has feature version 13.", []),
        ("README.md", "Versions 1.22 and 1.31 are tested, at 10.0.1.0 and 0.0.0.0.", []),
        ("README.md", "`cart-7d9f8b6c5-x2k4q` has `0a000014.addr.consul` and 67108864.", []),
        ("README.md", "```text\nRevision 9e3b5d70\n```", []),
        ("README.md", "| Release | Revision |\n| New | `9e3b5d70` |", ["9e3b5d70"]),
        ("docs/guides/upgrades.md", "From 0.9.0, which is 9e3b5d70.", ["9e3b5d70"]),
        (
            "docs/guides/upgrades.md",
            "| Release | Revision |\n| 0.9.0 | `9e3b5d70` |\n\nSee `c81d6a5`.",
            ["c81d6a5"],
        ),
    ],
)
def test_the_check_recognizes_diaries(page, source, expected):
    assert diary_findings(page, source) == expected


@pytest.mark.parametrize("generator", ["api.py", "cli.py"])
def test_generated_reference_is_current(generator, binary):
    arguments = [binary] if generator == "cli.py" else []
    command = [ROOT / "docs/generate" / generator, *arguments, "--check"]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
