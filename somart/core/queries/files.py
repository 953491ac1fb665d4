"""Lets the stages of a download wait for the chunks of streamed files.

Synchronous code that lacks a chunk restarts its handler, but a download has outlived that. Its
stages have no effects, so only the call for one item is repeated.
"""

from collections.abc import Callable
from functools import partial
from inspect import isawaitable

from ..storage.interface import NotFetched
from ..txn.transaction import fetch
from ..values.value_types import Lambda, Value
from .stages import FilterStage, MapStage, Stage
from .streams import Items


def waiting_for_files(stage: Stage) -> Stage:
    """Return a `filter` or `map` that fetches what it lacks, and any other stage unchanged."""
    if isinstance(stage, MapStage) and stage.step.name == "map":
        return stage._replace(convert=partial(_mapped, stage.convert))
    if isinstance(stage, FilterStage) and (test := stage.test) is not None:
        waiting = Lambda(test.param, partial(_completed, test.fn), test.batched)
        return stage._replace(test=waiting)
    return stage


async def _mapped(convert: Callable[[Items], Value], page: Items) -> Value:
    try:
        return await convert(page)
    except NotFetched:
        return [result for item in page for result in await _completed(convert, [item])]


async def _completed(function: Callable[[Value], Value], argument: Value) -> Value:
    while True:
        try:
            result = function(argument)
            return await result if isawaitable(result) else result
        except NotFetched as missing:
            await fetch(missing)
