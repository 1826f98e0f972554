"""Draws the results of `measure.py load`. No other module needs matplotlib."""

import math
from pathlib import Path
from typing import NamedTuple

import matplotlib
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.ticker import LogLocator
from matplotlib.transforms import Bbox

from kinds import Recipe

# Readers with a color vision deficiency can tell these colors apart.
COLORS = {"rust": "#d55e00", "java": "#cc79a7", "python": "#e69f00", "memberlist": "#0072b2", "chitchat": "#009e73"}
# The places for a label, best first: its offset from its marker in points, and its alignment.
PLACES = [((6, 4), "left"), ((-7, -3), "right"), ((6, -11), "left"), ((-7, -14), "right")]
# The side of the square around a marker that labels avoid, in pixels.
MARKER_SIZE = 10
# A kind that delivers a smaller share of the writes gets a hollow marker, because it does less work.
ALL_DELIVERED = 0.99


class Point(NamedTuple):
    """The median lag in milliseconds, CPU seconds per minute and share delivered of one kind."""

    kind: Recipe
    lag: float
    cpu: float
    delivered: float


def label(axes: Axes, points: list[Point]) -> None:
    """Puts each label in the first place where it covers no marker, line or earlier label."""
    centers = axes.transData.transform([(point.lag, point.cpu) for point in points])
    taken = [Bbox([center - MARKER_SIZE / 2, center + MARKER_SIZE / 2]) for center in centers]
    joined = [line for line in axes.lines if line.get_linestyle() != "None"]
    lines = [axes.transData.transform_path(line.get_path()) for line in joined]

    for point in points:
        text = point.kind.label
        if point.delivered < ALL_DELIVERED:
            text += f"\n{math.floor(1000 * point.delivered) / 10:g}% delivered"
        color = COLORS[point.kind.program]
        annotation = axes.annotate(
            text, (point.lag, point.cpu), (0, 0), textcoords="offset points", color=color, size=9
        )

        for offset, alignment in PLACES:
            annotation.set(position=offset, horizontalalignment=alignment)
            box = annotation.get_window_extent()
            is_crossed = any(line.intersects_bbox(box, filled=False) for line in lines)
            if not is_crossed and not box.count_overlaps(taken):
                break
        taken.append(box)


def draw(points: list[Point], title: str, path: Path) -> None:
    """Plots CPU time against lag. A line joins the settings of one library."""
    figure = Figure(figsize=(8, 5), layout="constrained")
    axes = figure.subplots()
    points = sorted((point for point in points if point.lag < math.inf), key=lambda point: point.lag)
    for program, color in COLORS.items():
        own = [point for point in points if point.kind.program == program]
        # The Java kinds differ in JVM options, so no setting lies between them.
        is_line = program != "java" and len(own) > 1
        # A diamond stays visible below a circle at the same place.
        style = "o-" if is_line else "D"
        axes.plot([point.lag for point in own], [point.cpu for point in own], style, color=color, linewidth=1)
        for point in own:
            if point.delivered < ALL_DELIVERED:
                axes.plot(point.lag, point.cpu, "o", color=color, markerfacecolor="white")

    axes.set(xscale="log", yscale="log", xlabel="Median lag (ms)", ylabel="CPU time per node and minute (s)")
    axes.set_title(f"{title}: lower left is better")
    axes.margins(0.33, 0.1)
    for axis in (axes.xaxis, axes.yaxis):
        axis.set_major_locator(LogLocator(subs=(1, 2, 5)))
        axis.set_major_formatter("{x:,g}")
        axis.set_minor_formatter("")
    axes.grid(color="#eeeeee")
    axes.spines[["top", "right"]].set_visible(False)

    # The labels need the final positions of the markers.
    figure.draw_without_rendering()
    label(axes, points)

    # Without a date and random ids, the same results give the same file.
    with matplotlib.rc_context({"svg.fonttype": "none", "svg.hashsalt": "load"}):
        figure.savefig(path, metadata={"Date": None})
