"""Argument count checks for builtins, slot operations and methods.

At run time, extra arguments are evaluated and then ignored, which is never what the author
intended.
"""

from ...frontend.catalogue.builtins import BUILTINS, Builtin
from ...frontend.catalogue.slot_operations import SlotOperation
from ...frontend.diagnostics import Diagnostic, Severity
from ...frontend.nodes import Node

METHODS: dict[str, int] = {
    **dict.fromkeys(("get", "has", "split"), 1),
    **dict.fromkeys(("keys", "values"), 0),
}
"""All methods of ordinary values, with the number of arguments that each takes."""

DEFAULT = "use `… ?? value` for a default"

INSTEAD: dict[str, str] = {
    "concat": 'join more than two values with `+` or interpolation: "{a}{b}{c}"',
    **dict.fromkeys(("min", "max"), "nest the calls for more than two values"),
    "range": "use `filter` to skip values",
    "get": DEFAULT,
    "today": "write `date(utc_now(), zone)` for the date in a zone",
    "enumerate": "it counts from 0, so add the start to each index",
    "trim": 'remove other characters with a pattern, as in `regex_replace(text, "^x+|x+$", "")`',
    "replace": "it replaces all occurrences; `join(split(text, old, 2), new)` replaces the first",
    **{
        name: f'put flags into the pattern, as in "(?i)abc"; `soma explain {name}` has the rest'
        for name, builtin in BUILTINS.items()
        if builtin.family == "regular expressions"
    },
}
"""Suggestions for functions that take an extra argument in other languages."""


def describe_arity(count: int, least: int | None = None) -> str:
    """Return a phrase such as `takes no argument` or `takes at most 2 arguments`."""
    most = "at most " if count and least is not None and least < count else ""
    return f"takes {most}{_arguments(count)}"


def builtin_arity_error(builtin: Builtin, got: int, node: Node) -> Diagnostic | None:
    """Return an error if a call to `builtin` would ignore some of its arguments."""
    name, most, pairs = builtin.name, builtin.max_args, builtin.pairs
    if most is not None and got > most:
        return too_many_arguments(
            name, name, f"{describe_arity(most, builtin.min_args)}, got {got}", node
        )
    if pairs is None or got <= pairs or (got - pairs) % 2 == 0:
        return None
    what = f"{name}() takes key-value pairs, but the last key has no value"
    fix = f"add a value for the last key of `{name}(…)`, or remove the key"
    if name == "response":
        fix = 'pass each header as two arguments: `response(200, body, "Content-Type", "text/csv")`'
    return _error(what, node, fix)


def too_few_arguments(builtin: Builtin, got: int, node: Node) -> Diagnostic:
    """Return the error for a call that has too few arguments to resolve to `builtin`."""
    name, least = builtin.name, builtin.min_args
    if builtin.lambda_only:
        what = f"{name}() takes a list and a lambda, got {_arguments(got)}"
        return _error(what, node, f"write `xs |> {name}(x => …)`")
    takes = (
        describe_arity(least)
        if builtin.max_args == least
        else f"takes at least {_arguments(least)}"
    )
    return _error(f"{name}() {takes}, got {got}", node, f"add the missing arguments to `{name}(…)`")


def operation_arity_error(
    slot: str, written: str, operation: SlotOperation, got: int, node: Node
) -> Diagnostic:
    """Return the error for a slot operation with too many arguments."""
    takes = f"{describe_arity(operation.most_arguments, operation.arguments)}, got {got}"
    return too_many_arguments(f"{slot}.{written}", operation.name, takes, node)


def method_arity_error(name: str, got: int, node: Node) -> Diagnostic | None:
    """Return an error if a method of an ordinary value gets the wrong number of arguments."""
    takes = METHODS[name]
    if got == takes:
        return None
    if got > takes:
        return too_many_arguments(f".{name}", name, f"{describe_arity(takes)}, got {got}", node)
    return _error(
        f".{name}() {describe_arity(takes)}, got {got}",
        node,
        f"add the missing argument to `.{name}(…)`",
    )


def too_many_arguments(shown: str, name: str, takes: str, node: Node) -> Diagnostic:
    """Return a too-many-arguments error. `shown` is the callee as written, `name` its real name."""
    # Removing an argument that has a meaning elsewhere would silently give another result.
    fix = INSTEAD.get(name, "remove the extra arguments, and do what they were for in another way")
    return _error(f"{shown}() {takes}", node, fix)


def _arguments(count: int) -> str:
    return f"{count or 'no'} argument{'s' if count > 1 else ''}"


def _error(message: str, node: Node, fix: str) -> Diagnostic:
    return Diagnostic("E203", Severity.ERROR, message, node.site, fix=fix)
