#!/usr/bin/env python3
"""Pages that are wrong, each in one way: `run` must say so.  faults.py BIN"""
import os
import subprocess
import sys
import tempfile

HERE = os.path.dirname(os.path.abspath(__file__))
from machine import why_none

PAGES = {
    'a command that fails': '    false\n',
    'one that fails before others': '    false\n    true\n',
    'a server that says no': '<!-- run: make run -->\n\n    curl -X PUT http://127.0.0.1:8500/v1/nope\n',
    'another output than the page shows': '    echo yes    # prints no\n',
    'a program that does not stay': '    make run ARGS=-nope\n',
    'a name that nothing has printed': '    echo <SecretID>\n',
    'a configuration with a wrong key': '```json\n{"server": true, "acl": {"enable": true}}\n```\n',
    'one that leaves the server open': '```json\n{"client_addr": "0.0.0.0"}\n```\n',
    'C that does not compile': '```c\nrollcall_regster(c);\n```\n',
}


def main() -> int:
    why, failed, skipped = why_none(), 0, 0
    for name, text in PAGES.items():
        if why and not text.startswith('```'):
            skipped += 1
            print(f'skip the test of pages finds {name}: {why}')
            continue
        with tempfile.NamedTemporaryFile('w', suffix='.md') as f:
            f.write(text)
            f.flush()
            run = subprocess.run([os.path.join(HERE, 'run'), sys.argv[1], f.name], capture_output=True, text=True,
                                 check=False)
        good = run.returncode == 1 and ', 1 failed' in run.stdout
        failed += not good
        print(f'{"ok  " if good else "FAIL"} the test of pages finds {name}{"" if good else ": " + run.stdout + run.stderr}')
    print(f'{len(PAGES) - failed - skipped} passed, {failed} failed, {skipped} skipped')
    return 1 if failed else 0


if __name__ == '__main__':
    sys.exit(main())
