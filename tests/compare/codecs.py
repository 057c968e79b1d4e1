#!/usr/bin/python3
"""Compare the binary codecs of two builds: codecs.py OLD NEW

LAYOUTS describes each message independently of the product. Generated messages are also truncated,
extended and mutated. run_codecs.c, linked with each build, prints the error code, the decoded value
and the re-encoded bytes of each input. SEED selects other inputs.
"""

import os
import random
import subprocess
import sys
from pathlib import Path

from state_machine import ROOT, WORK, link

# A digit string is that byte; B, H, I and Q are integers; s is a string, l a list, aN has N bytes,
# and =x is the string x. A name stands for that layout, and (name) puts its length first.
UUID = "=11111111-2222-3333-4444-555555555555"
LAYOUTS = {
    "reg_node": f"1 {UUID} s s l l s Q Q",
    "reg_service": "B s s s s l s l l I s I I B s s s s B Q Q s s",
    "reg_check": "B s s s s s s s s l s s s I s B s s s l s l s s s Q Q Q Q I I I I B B B B Q Q s",
    "reg_kv": "1 s Q s Q Q Q s",
    "reg_session": "1 s s s B Q s Q l l Q Q",
    "reg_prepared": "1 s s s s s s B s I l B l s l l l B s Q Q",
    "reg_acl": "1 B B s s s s s s s s s s s l l l l l l Q Q Q Q Q",
    "reg_event": "1 s s s s s s Q",
    "reg_route": "1 s s H 1 B 0 B I I s s s s l l l s B Q I Q Q",
    "reg_deregister": "s s s",
    "reg_check_status": "s s s s Q Q",
    "reg_kv_op": "B s Q Q s s",
    "reg_session_op": "B (reg_session)",
    "reg_acl_op": "B Q reg_acl",
    "reg_prepared_op": "B reg_prepared",
    "reg_rehome": "s l",
    "reg_coord": "1 s s Q Q Q Q Q Q Q Q Q Q Q",
    "coordinate_survey": "B 1 (reg_coord) 2 s H (reg_coord) s H (reg_coord)",
    "reg_restore": "Q Q s",
    "reg_move": "s s s",
    "reg_supersede": "s s s s Q",
    "reg_history_op": "B Q s",
    "reg_election": "Q B Q Q s s l",
    "reg_autopilot_op": "B Q 1 B B Q Q Q Q s s Q Q",
    "reg_migration_op/state": "1 1 B s s s s s s B I Q s s Q Q Q Q",
    "reg_migration_op/report": "2 1 Q Q I I B s s s",
    "reg_migration_op/mirror": "3 Q s",
    "reg_subscribe": "B s Q",
    "reg_inventory": "s B l",
    "reg_update": "B B B B s Q Q Q Q Q s Q Q s",
    "agent_hello": "B a16 Q Q Q H s s (reg_node) s s s B s",
    "agent_tunnel_hello": "a16",
    "agent_status": "B I I I 2 s s s B B s s s B B B",
    "agent_welcome": "a16 a16 s (agent_status) s",
    "agent_refusal": "B s s",
    "agent_call": "Q B s",
    "agent_response": "Q H s",
    "agent_command": "s s s s",
    "agent_result": "H H B B Q s",
    "member_claim": "Q B Q H s (reg_node) B s",
    "connection_event": "Q Q B B B s",
    "membership_message/report": "1 Q Q Q Q Q B B s",
    "membership_message/poll": "2 Q Q",
    "membership_message/leave": "3 s B",
    "member_verdict": "Q B B s",
    "member_departure": "s s s s H B Q",
    "membership_summary": "I I Q s s",
    "certificate_request": "B s s s s s",
    "certificate_grant": "s s",
    "fallback_request": "s B =",
    "keyring_request": "B B s s",
    "wan_hello": "a16 =dc1 s s s =127.0.0.1 H H",
    "wan_status": "B B = = B Q Q Q s B s s",
    "wire_hello": "B Q a16 s s s s H H H s I B Q a16 s Q Q B s",
    "wire_status": "Q Q Q Q Q B Q 1 0 0 0 Q s Q B I",
    "wire_message/result": "2 Q Q Q",
    "wire_message/timeout": "6 Q Q Q",
}
SIZES = {"B": 1, "H": 2, "I": 4, "Q": 8}
MESSAGES, MUTATIONS = 40, 20
rng = random.Random(os.environ.get("SEED", "1"))


def string(content):
    return len(content).to_bytes(4, "little") + content


def field(word):
    if word in SIZES:
        size = SIZES[word]
        small = rng.choice([0, 1, 1, 2, 2, 3, rng.randrange(16), 1000, 1001]) % 256**size
        return small.to_bytes(size, "little") if rng.random() < 0.8 else rng.randbytes(size)
    if word == "s":
        return string(bytes(rng.choices(b"abcdefgh", k=rng.choice([0, 1, 2, 3, 7]))))
    if word == "l":
        return string(rng.choice([b"", b"\0\0", b"\2\0" + field("s") + field("s")]))
    if word in LAYOUTS:
        return b"".join(map(field, LAYOUTS[word].split()))
    if word[0] == "(":
        return string(field(word[1:-1]))
    if word[0] == "=":
        return string(word[1:].encode())
    return rng.randbytes(int(word[1:])) if word[0] == "a" else bytes([int(word)])


def inputs(layout):
    for number in range(MESSAGES):
        fields = [field(word) for word in layout.split()]
        whole = b"".join(fields)
        yield from (b"".join(fields[:count]) for count in range(len(fields) + 1))
        yield whole + rng.randbytes(rng.randint(1, 9))
        if number < 4:
            yield from (whole[:size] for size in range(len(whole)))
        for _ in range(MUTATIONS):
            mutated = bytearray(whole)
            mutated[rng.randrange(len(whole))] = rng.choice([0, 1, 255, rng.randrange(256)])
            yield bytes(mutated)


def run(name, program, lines):
    tree = next(folder for folder in program.parents if (folder / "Makefile").exists())
    archive = next(filter(Path.exists, (program.parent / d / "libserver.a" for d in (".", "obj"))))
    driver = link(WORK / name, tree, [ROOT / "tests/compare/run_codecs.c", archive], [])
    text = "".join(f"{key.split('/')[0]} x{content.hex()}\n" for key, content in lines)
    return subprocess.check_output([driver], input=text, text=True).splitlines()


def main():
    old, new = (Path(argument).resolve() for argument in sys.argv[1:3])
    WORK.mkdir(parents=True, exist_ok=True)
    lines = [(key, content) for key, layout in LAYOUTS.items() for content in inputs(layout)]
    before, after = run("codecs-old", old, lines), run("codecs-new", new, lines)
    differ = 0
    never_valid = set(LAYOUTS)
    for (key, content), expected, actual in zip(lines, before, after, strict=True):
        if expected.startswith("0 "):
            never_valid.discard(key)
        if expected != actual:
            differ += 1
            print(f"{key} {content.hex()}", expected, actual, sep="\n    ")
    for key in sorted(never_valid):
        print(f"{key}: OLD accepted no input; correct its layout")
    print(f"{len(lines)} compared, {differ} differ")
    return differ > 0 or bool(never_valid) or not lines


if __name__ == "__main__":
    sys.exit(main())
