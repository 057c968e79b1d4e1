"""Does all that is cited exist? Links and names of files in every document, and documents that code names.

A name may stand for several: `cmd_*.c`, `route_to_NAME.c`. It is looked for from the root, from the folder of the
document, and, if it has no folder, everywhere."""
from __future__ import annotations

import fnmatch
import os
import re
from collections.abc import Iterator

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
SKIP = {'.git', 'build', 'node_modules', 'transcripts', 'corpus', '__pycache__'}
LINK = re.compile(r'\[[^\]]*\]\(([^)\s]+)\)')
NAMED = re.compile(r'`((?:[\w*.-]+/)*[\w*-]+\.(?:c|h|md))`')
CITED = re.compile(r'(?<![\w/.*-])((?:[\w-]+/)*[\w-]+\.md\b)(?: (\d+(?:\.\d+)?)(?:(?:, | and )(\d+(?:\.\d+)?))*)?')
CODE = ('.c', '.h', '.py', '.js', '.sh', '.yaml', '.service', 'Makefile', 'Containerfile', 'run')


def files() -> list[str]:
    out = []
    for folder, folders, names in os.walk(ROOT):
        folders[:] = [f for f in folders if f not in SKIP]
        out += [os.path.relpath(os.path.join(folder, name), ROOT) for name in names]
    return sorted(out)


def read(path: str) -> str:
    with open(os.path.join(ROOT, path), encoding='utf-8', errors='replace') as f:
        return f.read()


def anchors(page: str) -> set[str]:
    """Of its headings, as GitHub makes them."""
    text = re.sub(r'^```.*?^```', '', page, flags=re.DOTALL | re.MULTILINE)
    heads = [re.sub(r'\[([^\]]*)\]\([^)]*\)', r'\1', h) for h in re.findall(r'^#+ (.*)$', text, re.MULTILINE)]
    return {re.sub(r'[^\w\- ]', '', h.strip().lower()).replace(' ', '-') for h in heads}


def exists(name: str, page: str, known: list[str]) -> bool:
    pattern = re.sub(r'(?<![a-z])[A-Z]+(?=\.[ch]$|\.md$)', '*', name) if not name.endswith('README.md') else name
    places = [pattern, os.path.normpath(os.path.join(os.path.dirname(page), pattern))]
    if '/' not in name:
        places.append('*/' + pattern)
    return any(fnmatch.fnmatchcase(f, p) for p in places for f in known)


def dead_links(page: str, text: str) -> Iterator[str]:
    for target in LINK.findall(re.sub(r'`[^`\n]*`', '', text)):
        if re.match(r'[a-z]+:', target):
            continue
        path, _, anchor = target.partition('#')
        there = os.path.normpath(os.path.join(os.path.dirname(page), path)) if path else page
        if not os.path.exists(os.path.join(ROOT, there)):
            yield f'{page}: the link to {target} leads nowhere'
        elif anchor and anchor not in anchors(read(there)):
            yield f'{page}: {there} has no heading #{anchor}'


def missing() -> list[str]:
    """What is cited and is not there, in words."""
    known, out = files(), []
    sections = set(re.findall(r'^##+ (\d+(?:\.\d+)?)', read('docs/internals/consul.md'), re.MULTILINE))
    for path in known:
        if path.endswith('.md'):
            text = read(path)
            out += dead_links(path, text)
            out += [f'{path}: there is no {n}' for n in sorted(set(NAMED.findall(text))) if not exists(n, path, known)]
        elif path.endswith(CODE):
            for m in CITED.finditer(read(path)):
                if not exists(m[1], path, known):
                    out.append(f'{path}: there is no {m[1]}')
                if m[1] == 'docs/internals/consul.md':
                    out += [f'{path}: docs/internals/consul.md has no section {n}'
                            for n in re.findall(r'\d+(?:\.\d+)?', m[0].partition('.md')[2]) if n not in sections]
    return out


if __name__ == '__main__':
    print('\n'.join(missing()))
