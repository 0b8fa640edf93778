"""Draws the text on standard input as a terminal shows it, as SVG."""

import sys
import textwrap
from html import escape

COLUMNS, WIDTH, LINE = 118, 8.1, 18

lines = []
for line in sys.stdin.read().strip("\n").split("\n"):
    # A long value goes on below itself.
    hanging = " " * 13
    lines += textwrap.wrap(line, COLUMNS, subsequent_indent=hanging, break_on_hyphens=False) or [""]
width, height = round(COLUMNS * WIDTH + 32), len(lines) * LINE + 36
print(f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" width="{width}">')
print(f'<rect width="{width}" height="{height}" rx="8" fill="#16202b"/>')
print('<g font-family="ui-monospace, Menlo, Consolas, monospace" font-size="13.4" fill="#d8dee6" xml:space="preserve">')
for number, line in enumerate(lines):
    color = ""
    if line.startswith("$"):
        color = ' fill="#7fd1b9"'
    elif line.startswith(("DN", "guarantee")):
        color = ' fill="#ffcf70"'
    print(f'<text x="16" y="{(number + 1) * LINE + 12}"{color}>{escape(line)}</text>')
print("</g></svg>")
