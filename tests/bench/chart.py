"""Draws groups of horizontal bars as an SVG image. All bars have one linear scale."""

from __future__ import annotations

from tests.bench.rounds import significant

COLORS = {"Rollcall": "#1f6fb5", "Consul": "#a8adb4"}
WIDTH, LEFT, BAR_MAX, BAR_STEP, GAP = 720, 140, 500, 17, 9


def text(x: float, y: float, content: str, style: str = "") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}"{style}>{content}</text>'


def box(x: float, y: float, width: float, product: str) -> str:
    place = f'x="{x:.0f}" y="{y:.0f}" width="{width:.0f}" height="14"'
    return f'<rect {place} fill="{COLORS[product]}"/>'


def draw(title: str, panels: dict[str, dict[str, dict[str, float]]]) -> str:
    """Each panel has groups, and each group has a value for each product."""
    groups = [group for panel in panels.values() for group in panel.values()]
    scale = BAR_MAX / max(value for group in groups for value in group.values())
    parts = [text(12, 24, title, ' font-size="15" font-weight="bold"')]
    for number, product in enumerate(COLORS):
        x = LEFT + 100 * number
        parts += [box(x, 38, 14, product), text(x + 20, 50, product)]
    y = 56
    for heading, panel in panels.items():
        parts.append(text(12, y + 18, heading, ' font-weight="bold"'))
        y += 26
        for label, group in panel.items():
            parts.append(text(LEFT - 10, y + BAR_STEP + 3, label, ' text-anchor="end"'))
            for product, value in group.items():
                parts.append(box(LEFT, y, value * scale, product))
                parts.append(text(LEFT + value * scale + 6, y + 12, significant(value)))
                y += BAR_STEP
            y += GAP
    size = f'viewBox="0 0 {WIDTH} {y}" width="{WIDTH}" font-family="sans-serif" font-size="13"'
    background = f'<rect width="{WIDTH}" height="{y}" fill="white"/>'
    opening = f'<svg xmlns="http://www.w3.org/2000/svg" {size}>'
    return "\n".join([opening, background, *parts, "</svg>\n"])
