#!/usr/bin/env python3
"""docs/reference/configuration.md names every configuration key and flag, and no other.  check_config.py [BIN]

Compares the page with the tables in agent/config/config_keys.c (key, effect, type) and cli/commands/cmd_agent.c (flag, key).
With BIN, a rollcall program, deploy/examples are also put through `validate`. On the page a block begins
with `<!-- keys: EFFECT -->` or `<!-- flags -->` and ends with `<!-- end -->`; its keys are what stands in
backticks, in tables only in the first cell. A setting that the text of a page mentions must exist, too."""
import glob
import os
import re
import subprocess
import sys

ROOT = os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..')
TYPES = {'STRING': 'string', 'BOOL': 'bool', 'SWITCH': 'bool', 'INT': 'int', 'DURATION': 'duration', 'SECONDS': 'seconds',
         'NUMBER': 'number',
         'STRINGS': 'strings', 'MAP': 'map', 'TTLS': 'durations', 'SERVICES': 'service', 'CHECKS': 'check',
         'WATCHES': 'watch', 'SINK': 'object', 'SECRET': 'string', 'ADDRESS': 'string'}

FILE_SUFFIXES = ('.json', '.hcl', '.log', '.pem', '.crt', '.key', '.md')
NOT_SETTINGS = ('lan_ipv4', 'wan_ipv4', 'consul_agent_tls_cert_expiry')


def read(*path):
    with open(os.path.join(ROOT, *path), encoding='utf-8') as f:
        return f.read()


def code_keys():
    """{effect: {key: type}} of the table in the code; objects are left out."""
    out = {'USED': {}, 'COMMON': {}, 'QUIET': {}, 'LATER': {}}
    for effect, key, rest in re.findall(r'^    (USED|LIVE|COMMON|QUIET|LATER)\("([^"]+)",\s*(\w*)',
                                        read('agent', 'config', 'config_keys.c'), re.MULTILINE):
        out['USED' if effect == 'LIVE' else effect][key] = rest
    out['USED'].update(out['COMMON'])  # which have a list of their own, too
    return out


def code_flags():
    """{flag: key} of the agent's flags that stand for keys."""
    return dict(re.findall(r'X\("([^"]+)", "([^"]+)",', read('cli', 'commands', 'cmd_agent.c')))


def block(page, name):
    found = re.search(rf'<!-- {re.escape(name)} -->\n(.*?)<!-- end -->', page, re.DOTALL)
    return found.group(1) if found else ''


def rows(text):
    """The cells of each table row that has a name in backticks first."""
    return [[c.strip() for c in line.strip().strip('|').split('|')]
            for line in text.splitlines() if line.startswith('| `')]


def page_keys(page, effect):
    text = block(page, f'keys: {effect}')
    cells = rows(text)
    return re.findall(r'`([^`]+)`', '\n'.join(r[0] for r in cells) if cells else text)


def compare(what, code, page):
    """Complaints about two lists of names that must be the same."""
    wrong = [f'{what} {n} is missing in docs/reference/configuration.md' for n in sorted(set(code) - set(page))]
    wrong += [f'{what} {n} is in docs/reference/configuration.md only' for n in sorted(set(page) - set(code))]
    wrong += [f'{what} {n} is twice in docs/reference/configuration.md'
              for n in sorted(n for n in set(page) if page.count(n) > 1)]
    return wrong


def check_types(page, used):
    documented = {key: r[1] for r in rows(block(page, 'keys: USED')) for key in re.findall(r'`([^`]+)`', r[0])}
    return [f'key {k}: the type is {TYPES[t]}, not {documented[k]}'
            for k, t in sorted(used.items()) if k in documented and documented[k] != TYPES[t]]


def check_flags(page, flags):
    documented = {r[0].strip('`').lstrip('-'): r[1].strip('`') for r in rows(block(page, 'flags'))}
    wrong = compare('flag', list(flags), list(documented))
    return wrong + [f'flag -{f} sets {k}, not {documented[f]}' for f, k in sorted(flags.items())
                    if f in documented and documented[f] != k]


def check_mentions(page: str) -> list[str]:
    """Returns a complaint for each name in backticks that looks like a setting but is not one.

    On every user page, that is a dotted name that begins like a setting, such as limits.state_max. On the
    configuration page it is also a name with an underscore, except in the section on the fields of watches."""
    known = set(re.findall(r'^    [A-Z]+\("([^"]+)"', read('agent', 'config', 'config_keys.c'), re.MULTILINE))
    groups = '|'.join(sorted({key.split('.')[0] for key in known if '.' in key}))
    mentions = set()
    for path in glob.glob('docs/**/*.md', root_dir=ROOT, recursive=True):
        if not path.startswith('docs/internals/'):
            names = re.findall(rf'`((?:{groups})(?:\.[a-z0-9_]+)+)[` ]', read(path))
            mentions |= {(path, name) for name in names if not name.endswith(FILE_SUFFIXES)}
    text = re.sub(r'^## Watches\n.*?(?=^## )', '', page, flags=re.DOTALL | re.MULTILINE)
    mentions |= {('docs/reference/configuration.md', name)
                 for name in re.findall(r'`([a-z0-9]+(?:_[a-z0-9]+)+)`', text) if name not in NOT_SETTINGS}
    return [f'{path} mentions {name}, which is not a setting' for path, name in sorted(mentions) if name not in known]


def check_examples(binary: str) -> list[str]:
    """Complaints of the agent, and what deploy/examples leave open, which it warns of."""
    wrong = []
    examples = os.path.join(ROOT, 'deploy', 'examples')
    server = os.path.join(examples, 'server.json')
    for paths in ([server], [server, os.path.join(examples, 'dns.json')]):
        run = subprocess.run([binary, 'validate', *paths], capture_output=True, text=True, check=False)
        if run.returncode or run.stderr:
            wrong.append(run.stderr.strip())
    return wrong


def main():
    page = read('docs', 'reference', 'configuration.md')
    keys, flags = code_keys(), code_flags()
    total = sum(len(k) for k in keys.values()) + len(flags)
    if not keys['USED'] or not flags:
        print('FAIL the tables in the code were not found\n0 passed, 1 failed')
        return 1
    wrong = check_types(page, keys['USED']) + check_flags(page, flags) + check_mentions(page)
    for effect, code in keys.items():
        wrong += compare(f'{effect} key', list(code), page_keys(page, effect))
    if len(sys.argv) > 1:
        total += 2
        wrong += check_examples(os.path.abspath(sys.argv[1]))
    for w in wrong:
        print('FAIL ' + w)
    print(f'{max(0, total - len(wrong))} passed, {len(wrong)} failed')
    return 1 if wrong else 0


if __name__ == '__main__':
    sys.exit(main())
