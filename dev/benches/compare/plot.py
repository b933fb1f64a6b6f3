"""Draws the medians as an SVG bar chart."""

import statistics
from html import escape
from typing import Any, Dict, List

WIDTH, LEFT, BAR, GAP = 900, 210, 16, 6
OURS, OTHERS = "#2f6fde", "#9aa4b2"


def draw(found: Dict[int, Dict[str, Dict[str, Any]]], core: str) -> str:
    """Draws a group of bars for each record size and workload."""
    parts: List[str] = []
    top = 10
    for size, measurements in found.items():
        for work, title in (("append", "appended"), ("consume", "consumed and acknowledged")):
            rates = {name: statistics.median(works[work].rate) for name, works in measurements.items() if work in works}
            if not rates:
                continue
            top += 26
            parts.append(text(10, top, "Records of %d bytes %s, thousands per second" % (size, title), "bold"))
            top += 8
            for name, rate in rates.items():
                length = (WIDTH - LEFT - 80) * rate / max(rates.values())
                color = OURS if name.startswith(core.partition(",")[0]) else OTHERS
                parts.append(text(10, top + 12, name))
                parts.append(
                    '<rect x="%d" y="%d" width="%.1f" height="%d" fill="%s"/>' % (LEFT, top, length, BAR, color)
                )
                parts.append(text(LEFT + length + 6, top + 12, "%.0f" % (rate / 1000)))
                top += BAR + GAP
    size_of = 'width="%d" height="%d" viewBox="0 0 %d %d"' % (WIDTH, top + 10, WIDTH, top + 10)
    head = '<svg xmlns="http://www.w3.org/2000/svg" %s font-family="sans-serif" font-size="13">' % size_of
    return "\n".join([head, '<rect width="100%" height="100%" fill="white"/>', *parts, "</svg>\n"])


def text(x: float, y: float, words: str, weight: str = "normal") -> str:
    return '<text x="%.1f" y="%.1f" font-weight="%s">%s</text>' % (x, y, weight, escape(words))
