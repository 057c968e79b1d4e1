"""A page of the documentation as a reader works through it: blocks to type, files to write, text to look at.

README.md beside this file tells the rules by which pages are written."""
import re
import subprocess
from dataclasses import dataclass, field

SHELL = ('', 'sh')      # indented blocks, and fenced ones of this language, are commands
MARKER = re.compile(r'^<!-- (skip|run|ctrl-c|on|copy|install): (.*?) -->$', re.DOTALL)
PRINTS = re.compile(r'\s+# prints (.*)$')


@dataclass
class Command:
    """What is typed before Enter is hit for good; `prints` is what the page says it prints."""
    text: str
    prints: str = ''


@dataclass
class Block:
    """`kind` is the language of a fenced block, or the name of a marker for what the page says in words."""
    line: int
    kind: str
    text: str
    path: str = ''      # where the reader is told to write it
    skip: str = ''
    commands: list[Command] = field(default_factory=list)


def complete(text: str) -> bool:
    """Would a shell run this now, or wait for more?"""
    if text.endswith('\\'):
        return False
    run = subprocess.run(['bash', '-n'], input=text + '\n', capture_output=True, text=True, check=False)
    return run.returncode == 0 and not run.stderr


def split(text: str) -> list[Command]:
    """The commands of a block, one by one."""
    out, rest = [], ''
    for line in text.splitlines():
        rest += ('\n' if rest else '') + line
        if not rest.strip() or rest.lstrip().startswith('#') and '\n' not in rest:
            rest = ''
        elif complete(PLACE.sub('x', rest)):
            told = PRINTS.search(rest)
            out.append(Command(PRINTS.sub('', rest), told.group(1).strip() if told else ''))
            rest = ''
    return out + ([Command(rest)] if rest else [])


PLACE = re.compile(r'<([A-Z][\w-]+)>')      # <SecretID>: what a command before has printed behind that name


def blocks(page: str) -> list[Block]:
    """All that a page wants done or shown, in its order."""
    out: list[Block] = []
    lines = page.splitlines()
    told, skip, i = '', '', 0       # the paragraph before, the marker before
    while i < len(lines):
        line, start = lines[i], i + 1
        i += 1
        if line.startswith('<!-- ') and re.match(r'<!-- (skip|run|ctrl-c|on|copy|install): ', line):
            while not lines[i - 1].endswith('-->'):
                i += 1
            found = MARKER.match('\n'.join(lines[start - 1:i]))
            assert found, f'line {start}: this marker is not understood'
            if found.group(1) == 'skip':
                skip = found.group(2)
            else:
                out.append(Block(start, found.group(1), found.group(2)))
            continue
        if line.startswith('```'):
            end = next(n for n in range(i, len(lines)) if lines[n].startswith('```'))
            kind, text = line[3:].strip(), lines[i:end]
            i = end + 1
        elif line.startswith('    ') and not told_in_list(told):
            while i < len(lines) and (lines[i].startswith('    ') or not lines[i] and i + 1 < len(lines)
                                      and lines[i + 1].startswith('    ')):
                i += 1
            kind, text = 'sh', [row[4:] for row in lines[start - 1:i]]
        else:
            told = told + '\n' + line if line else told + '\n\n'
            continue
        paragraph = told.strip().split('\n\n')[-1]
        path = re.search(r'`([^`\s]*[./][^`\s]*)`:$', paragraph) or re.match(r'# (\S*[./]\S*)$', text[0])
        out.append(Block(start, kind, '\n'.join(text), path.group(1) if path and kind not in SHELL else '', skip,
                         split('\n'.join(text)) if kind == 'sh' else []))
        told, skip = '', ''
    return out


def told_in_list(told: str) -> bool:
    """Is an indented line the rest of an item, and no block?"""
    last = told.strip('\n').split('\n')[-1]
    return bool(last) and not told.endswith('\n\n')
