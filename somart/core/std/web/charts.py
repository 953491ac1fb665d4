"""The builtin `draw_chart`, which draws the plot of `Ui.chart` (design/web-pages.md).

Positions are percentages, so that a plot fills any width while its texts keep their size. All
colours are in `ui.css`, since a page's policy may forbid inline styles.
"""

import html
import re
from collections.abc import Iterator
from decimal import Decimal
from itertools import pairwise
from math import ceil, floor
from typing import NamedTuple

from ...base.pacing import walked
from ...errors import invalid_value, type_error
from ...model.notation import notation_of
from ...ops import text
from ...values import Value
from ...values.markup import escaped, is_markup, markup_of, plain
from .page_locale import language_in

_COLOURS = 6
_MOST_STEPS = 5
_MOST_DIGITS = 15
_MOST_DOTS = 60
"""A longer line shows its points only under the pointer."""
_CHARACTERS = {"narrow": 36, "medium": 72, "wide": 112}
"""How much text fits below the smallest plot of each class in `ui.css`."""
_LONGEST_TICK, _LONGEST_NAME = 16, 48
_CHARACTER_WIDTH, _PLOT_HEIGHT, _BAR_HEIGHT, _LINE_HEIGHT = 7, 220, 14, 20  # in pixels


class _Category(NamedTuple):
    """A row of a chart. `tips` describe its `numbers`, which are None where it has no value."""

    name: str
    numbers: list[Decimal | None]
    tips: list[str]


class _Axis:
    """Round `ticks` that span some numbers and zero."""

    def __init__(self, numbers: list[Decimal], locale: Value) -> None:
        low, high = min([Decimal(0), *numbers]), max([Decimal(0), *numbers])
        least = ((high - low) or Decimal(1)) / _MOST_STEPS
        if all(number == number.to_integral_value() for number in numbers):
            least = max(least, Decimal(1))
        steps = (Decimal(factor).scaleb(least.adjusted()) for factor in (1, 2, 5, 10))
        step = next(step for step in steps if step >= least).normalize()
        first = floor(low / step)
        last = max(ceil(high / step), first + 1)
        self.ticks = [step * count for count in range(first, last + 1)]
        self._notation = notation_of(language_in(locale))

    def share(self, number: Decimal) -> float:
        """Return how far along the axis a number is, from 0 to 1."""
        return float((number - self.ticks[0]) / (self.ticks[-1] - self.ticks[0]))

    def span(self, number: Decimal) -> tuple[float, float]:
        """Return the shares at which the bar for a number starts and ends."""
        return self.share(min(number, Decimal(0))), self.share(max(number, Decimal(0)))

    def label(self, tick: Decimal) -> str:
        if not tick:
            return "0"
        if abs(tick.adjusted()) >= _MOST_DIGITS:
            return self._notation.number(f"{tick.normalize():e}")
        return self._notation.number(f"{tick:f}")


def draw_chart(
    kind: Value, labels: Value, rows: Value, shown: Value, locale: Value, *_: Value
) -> Value:
    """Return the markup of a legend and a plot. Raises SomaError."""
    if kind not in ("bars", "lines"):
        raise invalid_value(f'a chart has "bars" or "lines", not "{text(kind)}"')
    if not _has_shape(labels, rows, shown):
        raise invalid_value(
            "a chart needs a category and a series, and a value for each in all of its rows"
        )
    series = [text(label) for label in labels[1:]]
    categories = [_category(series, row, shown[at]) for at, row in enumerate(walked(rows))]
    if not categories:
        return None
    numbers = [number for category in categories for number in category.numbers]
    axis = _Axis([number for number in numbers if number is not None], locale)
    if kind == "lines":
        plot = _upright(categories, axis, _lines(categories, axis))
    elif _needs_rows(categories, rows[0][0]):
        plot = _sideways(categories, axis)
    else:
        plot = _upright(categories, axis, _columns(categories, axis))
    legend = "".join(f"<li {_colour(at)}>{escaped(name)}</li>" for at, name in enumerate(series))
    name = escaped(", ".join(series))
    return markup_of(
        f"<ul class='ui-legend'>{legend}</ul>"
        f"<div class='ui-plot' role='img' aria-label='{name}'>{plot}</div>"
    )


def _has_shape(labels: Value, rows: Value, shown: Value) -> bool:
    if any(type(given) is not list for given in (labels, rows, shown)):
        return False
    are_whole = all(type(row) is list and len(row) == len(labels) for row in (*rows, *shown))
    return (len(labels) > 1 or not rows) and len(rows) == len(shown) and are_whole


def _category(series: list[str], row: list[Value], shown: list[Value]) -> _Category:
    name, *amounts = map(_as_text, shown)
    tips = [f"{name} · {label}: {amount}" for label, amount in zip(series, amounts, strict=True)]
    return _Category(name, [_number(value) for value in row[1:]], tips)


def _as_text(shown: Value) -> str:
    if is_markup(shown):
        return html.unescape(re.sub(r"<[^<>]*>", "", plain(shown)))
    return "–" if shown is None else text(shown)


def _number(value: Value) -> Decimal | None:
    if value is None:
        return None
    if type(value) not in (int, float, Decimal):
        raise type_error("a chart needs numbers or `()` in all columns but the first")
    number = Decimal(repr(value) if type(value) is float else value)
    return number if number.is_finite() else None


def _needs_rows(categories: list[_Category], first: Value) -> bool:
    """Return whether names are too wide for an axis. Of dates and numbers, it may skip some."""
    if type(first) in (int, float, Decimal) or re.match(r"\d{4}", _as_text(first)):
        return False
    longest = max(len(category.name) for category in categories)
    return longest > _LONGEST_TICK or longest * len(categories) > _CHARACTERS["narrow"]


def _upright(categories: list[_Category], axis: _Axis, marks: Iterator[str]) -> str:
    """Return the axis of the values, and beside it the plot with the categories below."""
    labels, grid = [], []
    for tick in axis.ticks:
        y = _y(axis.share(tick))
        labels.append(f"<text x='100%' y='{y + 4}' text-anchor='end'>{axis.label(tick)}</text>")
        grid.append(f"<line class='{_grid(tick)}' x2='100%' y1='{y}' y2='{y}'/>")
    width = _CHARACTER_WIDTH * max(len(axis.label(tick)) for tick in axis.ticks) + 2
    height = _PLOT_HEIGHT + _LINE_HEIGHT + 4
    return (
        f"<svg width='{width}' height='{height}'>{''.join(labels)}</svg>"
        f"<svg height='{height}'>{''.join([*grid, *marks, *_names_below(categories)])}</svg>"
    )


def _names_below(categories: list[_Category]) -> Iterator[str]:
    """Yield as many names as fit, once for each class of widths."""
    names = [_cut(category.name, _LONGEST_TICK) for category in categories]
    needed = (max(map(len, names)) + 1) * len(names)
    for width, room in _CHARACTERS.items():
        step = ceil(needed / room)
        yield f"<g class='ui-{width}' text-anchor='middle'>"
        # The first and the last keep half a step from the edges, beyond which they would be cut.
        for at in range(step // 2, len(names) - (step - 1) // 2, step) or [len(names) // 2]:
            x = _percent((at + 0.5) / len(names))
            yield f"<text x='{x}' y='{_PLOT_HEIGHT + _LINE_HEIGHT}'>{escaped(names[at])}</text>"
        yield "</g>"


def _columns(categories: list[_Category], axis: _Axis) -> Iterator[str]:
    count = len(categories[0].numbers)
    width = min(0.72 / len(categories) / count, 0.08)
    for at, category in enumerate(walked(categories)):
        left = (at + 0.5) / len(categories) - width * count / 2
        for position, number in enumerate(category.numbers):
            if number is None:
                continue
            bottom, top = map(_y, axis.span(number))
            place = f"x='{_percent(left + position * width)}' width='{_percent(width * 0.92)}'"
            size = f"y='{top}' height='{bottom - top:.1f}' rx='2'"
            yield _mark("rect", f"{place} {size}", category, position)


def _lines(categories: list[_Category], axis: _Axis) -> Iterator[str]:
    yield f"<g class='{'ui-dots' if len(categories) <= _MOST_DOTS else 'ui-dense'}'>"
    for position in range(len(categories[0].numbers)):
        points: list[tuple[str, float] | None] = []
        dots = []
        for at, category in enumerate(walked(categories)):
            if (number := category.numbers[position]) is None:
                points.append(None)
                continue
            x, y = _percent((at + 0.5) / len(categories)), _y(axis.share(number))
            points.append((x, y))
            dots.append(_mark("circle", f"cx='{x}' cy='{y}' r='3.5'", category, position))
        yield f"<g class='ui-line' {_colour(position)}>"
        for start, end in pairwise(points):
            if start and end:
                yield f"<line x1='{start[0]}' y1='{start[1]}' x2='{end[0]}' y2='{end[1]}'/>"
        yield "</g>"
        yield from dots
    yield "</g>"


def _sideways(categories: list[_Category], axis: _Axis) -> str:
    """Return a plot in which each category has a line for its name, and then its bars."""
    band = _LINE_HEIGHT + len(categories[0].numbers) * _BAR_HEIGHT + 8
    end = band * len(categories)
    is_crowded = any(len(axis.label(tick)) > 4 for tick in axis.ticks)
    parts = []
    for at, tick in enumerate(axis.ticks):
        x = _percent(axis.share(tick))
        anchor = {0: "start", len(axis.ticks) - 1: "end"}.get(at, "middle")
        is_minor = is_crowded and anchor == "middle" and at != len(axis.ticks) // 2
        parts.append(f"<line class='{_grid(tick)}' x1='{x}' x2='{x}' y2='{end}'/>")
        parts.append(
            f"<text class='{'ui-minor' if is_minor else 'ui-major'}' x='{x}' y='{end + 16}'"
            f" text-anchor='{anchor}'>{axis.label(tick)}</text>"
        )
    for at, category in enumerate(walked(categories)):
        name, top = escaped(_cut(category.name, _LONGEST_NAME)), at * band + _LINE_HEIGHT
        parts.append(f"<text class='ui-name' x='4' y='{top - 5}'>{name}</text>")
        for position, number in enumerate(category.numbers):
            if number is None:
                continue
            left, right = axis.span(number)
            place = f"x='{_percent(left)}' width='{_percent(right - left)}'"
            size = f"y='{top + position * _BAR_HEIGHT}' height='{_BAR_HEIGHT - 2}' rx='2'"
            parts.append(_mark("rect", f"{place} {size}", category, position))
    return f"<svg height='{end + _LINE_HEIGHT}'>{''.join(parts)}</svg>"


def _mark(tag: str, geometry: str, category: _Category, position: int) -> str:
    tip = escaped(category.tips[position])
    return f"<{tag} {_colour(position)} {geometry}><title>{tip}</title></{tag}>"


def _colour(position: int) -> str:
    return f"data-series='{position % _COLOURS}'"


def _grid(tick: Decimal) -> str:
    return "ui-grid" if tick else "ui-zero"


def _y(share: float) -> float:
    return round(_PLOT_HEIGHT * (1 - share), 1)


def _percent(share: float) -> str:
    return f"{share:.3%}"


def _cut(name: str, most: int) -> str:
    return name if len(name) <= most else f"{name[: most - 1]}…"
