"""Writes random configurations that vary the syntax, repeated keys, aliases and file order."""

import json

from tests.system.config.settings import BOOL, COUNT, DURATION, SETTINGS, TEXT

FILE_NAMES = ["10", "9", "A", "a", "a-b", "a.b", "_z", ".hidden", "Z", "é"]
FLAGS = [
    "-ui",
    "-ui=false",
    "-ui-content-path=/flag/",
    "-datacenter=flag",
    "-node-meta=rack:flag",
    "-recursor=127.0.0.8:1",
    "-join=127.0.0.9:1",
    "-dns-port=8654",
    '-hcl=datacenter="inline"',
    '-hcl=recursors=["127.0.0.10:1"]',
    '-hcl=acl_default_policy="allow"',
]


class Block(list):
    """The (key, value) pairs of an object. A key can occur more than once."""

    def add(self, path, value):
        key, _, rest = path.partition(".")
        if not rest:
            if not isinstance(value, dict) or key not in dict(self):
                self.append((key, value))
            return
        if key not in dict(self):
            self.append((key, Block()))
        dict(self)[key].add(rest, value)


def random_block(rng, required, optional):
    block = Block(required.items())
    for key in rng.choices(list(optional), k=rng.randint(0, 7)):
        block.add(key, rng.choice(optional[key]))
    return block


def random_check(rng, **required):
    optional = {
        "notes": TEXT,
        "status": ["passing", "warning"],
        "deregister_critical_service_after": DURATION,
        "DeregisterCriticalServiceAfter": DURATION,
    }
    if rng.random() < 0.4:
        return random_block(rng, required | {"ttl": rng.choice(DURATION)}, optional)
    optional |= {
        "body": TEXT,
        "header.Accept": [["a"], ["b", "c"]],
        "timeout": DURATION,
        "tls_skip_verify": BOOL,
        "TLSSkipVerify": BOOL,
        "failures_before_critical": COUNT,
    }
    return random_block(rng, required | {"http": "http://127.0.0.1:1", "interval": "1h"}, optional)


def random_service(rng):
    optional = {
        "id": ["one", "two"],
        "port": COUNT,
        "tags": [[], ["a"], TEXT[:3]],
        "meta.note": TEXT,
        "weights.passing": COUNT,
        "weights.warning": [0, 3],
        "enable_tag_override": BOOL,
        "tagged_addresses.wan": [{"address": "127.0.0.3", "port": 80}],
        "checks": [[random_check(rng)], [random_check(rng), random_check(rng)]],
    }
    check = {"check": random_check(rng)} if rng.random() < 0.3 else {}
    return random_block(rng, {"name": rng.choice(["web", "db", "api"])} | check, optional)


def random_file(rng, settings):
    block = Block()
    for names, _, values in rng.choices(settings, k=rng.randint(1, 20)):
        block.add(rng.choice(names.split()), rng.choice(values))
    definitions = {
        "service": lambda: random_service(rng),
        "check": lambda: random_check(rng, name=rng.choice(["disk", "load"])),
    }
    for key, create in definitions.items():
        for _ in range(rng.choice([0, 0, 1, 3])):
            block.add(f"{key}s", [create() for _ in range(rng.randint(0, 2))])
        if rng.random() < 0.3:
            block.add(key, create())
    for kind in rng.sample(["nodes", "services"], rng.choice([0, 0, 2])):
        block.add("watches", [{"type": kind, "args": ["true"]}])
    if rng.random() < 0.02:  # Consul rejects most repeated blocks
        block.append(rng.choice(block))
    return block


def is_object(value):
    return isinstance(value, Block | dict)


def shuffled_members(rng, block):
    return rng.sample(list(block.items()) if isinstance(block, dict) else block, len(block))


def to_json(rng, value):
    if is_object(value):
        members = [f'"{key}": {to_json(rng, item)}' for key, item in shuffled_members(rng, value)]
        return "{" + ",\n".join(members) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(to_json(rng, item) for item in value) + "]"
    return json.dumps(value, ensure_ascii=rng.choice(BOOL))


def hcl_value(rng, value):
    if is_object(value):
        return "{\n" + to_hcl(rng, value) + "}"
    if isinstance(value, list):
        items = rng.choice([", ", ",\n", ", # item\n"]).join(hcl_value(rng, x) for x in value)
        return f"[{items}{rng.choice(['', ',']) if value else ''}]"
    if isinstance(value, str) and value.endswith("\n") and rng.random() < 0.8:
        indent, last = rng.choices(["  ", "    ", "\t"], k=2)
        body = "".join(indent + x if x.strip() else x for x in value.splitlines(keepends=True))
        start, last = rng.choice([("<<", ""), ("<<", last), ("<<-", last)])
        return f"{start}EOT\n{body}{last}EOT\n"
    if isinstance(value, int) and value > 1:
        return rng.choice([str(value), hex(value), f"0{value:o}"])
    return to_json(rng, value)


def hcl_member(rng, key, value):
    key = f'"{key}"' if key == "*" or rng.random() < 0.2 else key
    if is_object(value):
        members = shuffled_members(rng, value)
        if len(members) == 1 and is_object(members[0][1]) and rng.random() < 0.5:
            return f'{key} "{members[0][0]}" {hcl_value(rng, members[0][1])}'
        return key + rng.choice([" %s", " = %s", " = [%s]"]) % hcl_value(rng, value)
    if isinstance(value, list) and value and is_object(value[0]) and rng.random() < 0.5:
        return "\n".join(f"{key} {hcl_value(rng, item)}" for item in value)
    return key + rng.choice([" = ", "=", "\t= /* value */ "]) + hcl_value(rng, value)


def to_hcl(rng, block):
    ends = ["\n", ",\n", " ", " # a = 1\n", ' // "\n', "\n/* }\n */\n"]
    return "".join(hcl_member(rng, *x) + rng.choice(ends) for x in shuffled_members(rng, block))


def write_configuration(rng, directory):
    """Write files into a new directory, and return the agent's flags."""
    varied = [row for row in SETTINGS if row[2]]
    first = rng.randrange(len(varied))  # neighbors share a block
    settings = varied[first : first + 4] + rng.sample(varied, 5)
    settings += rng.sample([row for row in varied if " " in row[0]], 4)
    directory.mkdir()
    paths = []
    for name in rng.sample(FILE_NAMES, rng.randint(1, 4)):
        suffix, render = rng.choice([("hcl", to_hcl), ("hcl", to_hcl), ("json", to_json)])
        text = render(rng, random_file(rng, settings))
        paths.append(directory / f"{name}.{suffix}")
        paths[-1].write_bytes(text.replace("\n", rng.choice(["\n", "\r\n"])).encode())
    sources = rng.choice([[f"-config-dir={directory}"], [f"-config-file={x}" for x in paths]])
    return sources + rng.sample(FLAGS, rng.randint(0, 3))
