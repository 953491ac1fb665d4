"""Calls of builtins that fail whenever they run, because an argument is missing."""

from collections.abc import Iterator

from ...frontend.catalogue.builtins import BUILTINS
from ...frontend.diagnostics import Diagnostic
from ...resolve.code.bodies import Body
from ...typecheck.rules.orders import key_count
from ..context import CheckContext
from .findings import BuiltinUse, builtin_uses, trap

_MEASURES = (":sum", ":avg", ":min", ":max", ":count", ":distinct", ":median")


def check_missing_arguments(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    """Check the calls of builtins in one body."""
    for use in builtin_uses(context, body):
        if use.name not in BUILTINS:
            continue
        if use.name in ("pow", "range"):  # `calls.py` reports these, with what to write instead
            continue
        required, given = BUILTINS[use.name].required_args, len(use.args)
        if use.name == "agg" and given > 1:
            yield from _measures(use)
        elif given < required:
            needed = f"{required} arguments" if required > 1 else "an argument"
            message = f"`{use.name}` always fails here: it needs {needed}, but has {given}"
            yield trap("A484", message, use.node, f"`soma explain {use.name}` lists its parameters")


def _measures(use: BuiltinUse) -> Iterator[Diagnostic]:
    start, last = 1 + key_count(use.args[1:], use.context.types.of), len(use.args) - 1
    name = use.string(last)
    is_key = use.type(last).kind == "Lambda" or (name and name != "count" and ":" not in name)
    if start > last or (start == last and is_key):
        message = "`agg` always fails here: it needs a measure after its keys"
        fix = 'add `"count"`, or a measure such as `"price:sum"`'
        yield trap("A484", message, use.node, fix, use.with_argument("count"))
        return
    for at in range(start, last + 1):
        name = use.string(at) or "count"
        if use.type(at).kind == "Lambda" or not (name == "count" or name.endswith(_MEASURES)):
            message = f"`agg` always fails here: `{use.args[at].span.text}` is not a measure"
            fix = f"put the keys first, and end each measure with one of {', '.join(_MEASURES)}"
            yield trap("A484", message, use.args[at], fix)
