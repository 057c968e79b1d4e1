"""Writes the performance page and its chart from the rows of one run."""

from __future__ import annotations

import math
import re
from dataclasses import dataclass
from pathlib import Path
from string import Template

from tests.bench.kit import Row, Wrong, micro

# The cases that the page shows.
CASES = (
    "ref-nginx start idle-memory kv-put-256 kv-get-default catalog-register health-3 health-1000 "
    "peers-* growth churn-* knot-* watch-8000 parked-one memory-10000 checks-2000 "
    "leader-stopped feed-10000 agents agents-5000"
)
COLORS = {"Consul": "#b8327a", "etcd": "#2a74b8", "Knot": "#2f8a4c", "nginx": "#946c00"}
HEADLINES = re.compile(r"(?<=<!-- headline ratios -->\n\n)(\|.*\n)+")


@dataclass
class Comparison:
    """One line of the table. `ours` and the values of `peers` are names of rows."""

    label: str
    ours: str
    peers: dict[str, str]
    higher_is_better: bool = False
    of_cpu: bool = False  # compare the CPU time of an operation
    headline: bool = False


def comparisons() -> list[Comparison]:
    found = []
    for size, servers in ((1, "1 server"), (3, "3 servers")):
        for metric, label in (
            ("write", "Writes"),
            ("read", "Linearizable reads"),
            ("watch", "Watch latency"),
            ("failover", "Failover"),
            ("memory", "Memory"),
        ):
            name = f"peers-{size}-{metric}"
            peers = {"Consul": f"{name}-consul", "etcd": f"{name}-etcd"}
            line = Comparison(f"{label}, {servers}", f"{name}-rollcall", peers)
            line.higher_is_better, line.headline = metric in ("write", "read"), size == 3
            found += [line] if (size, metric) != (1, "failover") else []
    for name, label in (
        ("a-3", "A, 3 instances"),
        ("srv-3", "SRV, 3 instances"),
        ("a-50", "A, 50 instances"),
        ("srv-50", "SRV, 50 instances"),
        ("nxdomain", "unknown names"),
    ):
        peers = {"Knot": f"knot-{name}-knot"}
        found.append(Comparison(f"DNS CPU time, {label}", f"knot-{name}-ours", peers, of_cpu=True))
    found.append(Comparison("HTTP read CPU time", "health-3", {"nginx": "ref-nginx"}, of_cpu=True))
    for name, label in (
        ("idle-memory", "idle memory"),
        ("idle-cpu", "idle CPU time"),
        ("idle-traffic", "idle traffic"),
        ("crash", "crash detected"),
        ("link-down", "link failure detected"),
        ("register", "registration visible"),
        ("dns", "DNS queries"),
    ):
        peers = {"Consul": f"consul-{name}"}
        found.append(Comparison(f"Client agent, {label}", f"agents-{name}", peers, name == "dns"))
    return found


class Results:
    def __init__(self, rows: list[Row]) -> None:
        self.rows = {row.name: row for row in rows}

    def row(self, name: str) -> Row:
        if name not in self.rows or self.rows[name].value is None:
            raise Wrong(f"the run has no result for {name}: install all peers, and run it as root")
        return self.rows[name]

    def figure(self, line: Comparison, name: str) -> str:
        return str(micro(self.row(name).cpu_us) if line.of_cpu else self.row(name).figure)

    def ratio(self, line: Comparison, peer: str) -> float:
        """Return how many times better Rollcall's result is than the peer's."""
        ours, theirs = (self.row(name) for name in (line.ours, line.peers[peer]))
        ratio = float(theirs.cpu_us / ours.cpu_us if line.of_cpu else theirs.value / ours.value)
        return 1 / ratio if line.higher_is_better else ratio


def ratio_text(ratio: float) -> str:
    return f"{ratio:.{0 if ratio >= 10 else 1 if ratio >= 2 else 2}f}\N{MULTIPLICATION SIGN}"


def table(head: list[str], lines: list[list[str]]) -> str:
    cells = ["| " + " | ".join(line) + " |" for line in (head, *lines)]
    return "\n".join([cells[0], "|---" * len(head) + "|", *cells[1:]])


def comparison_table(results: Results) -> str:
    def cell(line: Comparison, peer: str) -> str:
        if peer not in line.peers:
            return ""
        ratio = ratio_text(results.ratio(line, peer))
        return f"{results.figure(line, line.peers[peer])} (**{ratio}**)"

    lines = [
        [line.label, results.figure(line, line.ours), *(cell(line, peer) for peer in COLORS)]
        for line in comparisons()
    ]
    return table(["Measurement", "Rollcall", *COLORS], lines)


def headline_table(results: Results) -> str:
    lines = [
        [line.label, results.figure(line, line.ours)]
        + [ratio_text(results.ratio(line, peer)) for peer in line.peers]
        for line in comparisons()
        if line.headline
    ]
    return table(["Measurement", "Rollcall", "Ratio to Consul", "Ratio to etcd"], lines) + "\n"


def chart(results: Results) -> str:
    """Return an SVG image with a bar for each ratio, on a logarithmic axis."""
    left, octave, step, top = 330, 48, 17, 60
    bars = [(line, peer) for line in comparisons() for peer in line.peers]
    ratios = [results.ratio(line, peer) for line, peer in bars]
    octaves = math.ceil(math.log2(max(2, *ratios)))
    width, height = left + octave * octaves + 110, top + step * len(bars) + 10
    title = "How many times better Rollcall's result is than the peer's (logarithmic axis)"
    parts = [
        f'<rect width="{width}" height="{height}" fill="white"/>',
        f'<text x="8" y="20" font-size="14" font-weight="bold">{title}</text>',
    ]
    for power in range(-1, octaves + 1):
        x, color = left + power * octave, "#555" if power == 0 else "#ddd"
        parts.append(f'<path d="M{x} {top - 8}V{height - 6}" stroke="{color}"/>')
        parts.append(f'<text x="{x}" y="44" text-anchor="middle">{2**power:g}&#215;</text>')
    for number, ((line, peer), ratio) in enumerate(zip(bars, ratios, strict=True)):
        y, length = top + number * step, max(math.log2(ratio), -1) * octave
        if peer == next(iter(line.peers)):
            parts.append(f'<text x="8" y="{y + 10}">{line.label}</text>')
        box = f'x="{left + min(length, 0):.0f}" y="{y}" width="{abs(length):.0f}" height="12"'
        parts.append(f'<rect {box} fill="{COLORS[peer]}"/>')
        place = f'x="{left + max(length, 0) + 5:.0f}" y="{y + 10}"'
        parts.append(f"<text {place}>{ratio_text(ratio)} {peer}</text>")
    frame = (
        f'viewBox="0 0 {width} {height}" width="{width}" font-family="sans-serif" font-size="12"'
    )
    return "\n".join([f'<svg xmlns="http://www.w3.org/2000/svg" {frame}>', *parts, "</svg>\n"])


def fill(template: str, results: Results, facts: dict[str, str]) -> str:
    """Replace $name with a fact, and add a row's result to each line "| @row | text |"."""

    def add_results(match: re.Match[str]) -> str:
        return f"| `{match[1]}` | {match[2]} | {results.row(match[1]).figure} |"

    with_results = re.sub(r"^\| @(\S+) \| (.*) \|$", add_results, template, flags=re.MULTILINE)
    return Template(with_results).substitute(facts)


def write(root: Path, rows: list[Row], facts: dict[str, str]) -> None:
    """Write the page, the chart and the table of the README below the source directory root."""
    results = Results(rows)
    growth = [
        [f"`{row.name.removeprefix('growth: ')}`", row.figure, row.met()]
        for row in rows
        if row.name.startswith("growth: ")
    ]
    tables = {
        "comparisons": comparison_table(results),
        "growth": table(["Operation", "CPU time, large to small", "At most 2"], growth),
        "other_load": f"{max(row.others for row in rows):.0%}",
    }
    page = fill(Path(__file__).with_name("page.template").read_text(), results, facts | tables)
    readme = HEADLINES.sub(headline_table(results), (root / "README.md").read_text())
    (root / "docs/reference/performance.svg").write_text(chart(results))
    (root / "docs/reference/performance.md").write_text(page)
    (root / "README.md").write_text(readme)
