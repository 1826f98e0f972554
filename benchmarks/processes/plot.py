"""Draws the results of `measure.py load`. No other module needs matplotlib."""

import math
from pathlib import Path
from typing import NamedTuple

import matplotlib
from matplotlib.figure import Figure
from matplotlib.ticker import LogLocator

from kinds import Recipe

# Readers with a color vision deficiency can tell these colors apart.
COLORS = {"rust": "#d55e00", "java": "#cc79a7", "python": "#e69f00", "memberlist": "#0072b2", "chitchat": "#009e73"}


class Point(NamedTuple):
    """The median lag in milliseconds, CPU seconds per minute and share delivered of one kind."""

    kind: Recipe
    lag: float
    cpu: float
    delivered: float


def draw(points: list[Point], title: str, path: Path) -> None:
    """Plots CPU time against lag. A line joins the settings of one library."""
    figure = Figure(figsize=(8, 5), layout="constrained")
    axes = figure.subplots()
    points = sorted((point for point in points if point.lag < math.inf), key=lambda point: point.lag)
    for program, color in COLORS.items():
        own = [point for point in points if point.kind.program == program]
        # The Java kinds differ in JVM options, so no setting lies between them.
        is_line = program != "java" and len(own) > 1
        style = "o-" if is_line else "o"
        axes.plot([point.lag for point in own], [point.cpu for point in own], style, color=color, linewidth=1)
        for point in own:
            label, place = point.kind.label, (point.lag, point.cpu)
            if point.delivered < 0.99:
                label += f"\n{math.floor(1000 * point.delivered) / 10:g}% delivered"
                axes.plot(*place, "o", color=color, markerfacecolor="white")
            # The fastest settings lie close together, so the first of several labels goes to the left.
            is_first_of_several = len(own) > 1 and point is own[0]
            offset, align = ((-7, -3), "right") if is_first_of_several else ((6, 4), "left")
            axes.annotate(label, place, offset, textcoords="offset points", ha=align, color=color, fontsize=9)
    axes.set(xscale="log", yscale="log", xlabel="Median lag (ms)", ylabel="CPU time per node and minute (s)")
    axes.set_title(f"{title}: lower left is better")
    axes.margins(0.33, 0.1)
    for axis in (axes.xaxis, axes.yaxis):
        axis.set_major_locator(LogLocator(subs=(1, 2, 5)))
        axis.set_major_formatter("{x:,g}")
        axis.set_minor_formatter("")
    axes.grid(color="#eeeeee")
    axes.spines[["top", "right"]].set_visible(False)
    # Without a date and random ids, the same results give the same file.
    with matplotlib.rc_context({"svg.fonttype": "none", "svg.hashsalt": "load"}):
        figure.savefig(path, metadata={"Date": None})
