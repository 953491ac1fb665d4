"""Calls that reach another function or state machine than they seem to, or misread an argument."""

import re
from collections.abc import Callable, Iterator

from ...frontend import nodes as n
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import sections
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import calls
from ...resolve.code.name_resolution import BuiltinCall, HandlerCall
from ..context import CheckContext
from ..types.sum_types import states
from .findings import BuiltinUse, builtin_uses, trap


def _is_negative(at: int) -> Callable[[BuiltinUse], bool]:
    return lambda use: (use.integer(at) or 0) < 0


_MISREAD: tuple[tuple[str, Callable[[BuiltinUse], bool], str, str], ...] = (
    ("range", lambda use: len(use.args) < 2, "needs a start and an end", "write `range(0, n)`"),
    ("pow", lambda use: len(use.args) < 2, "is 0.0 without an exponent", "add the exponent"),
    (
        "take drop",
        _is_negative(1),
        "keeps all items for a negative count",
        "use `slice`",
    ),
    (
        "split",
        lambda use: use.string(1) == "",
        'with "" adds an empty String at both ends',
        'write `regex_find_all(text, "(?s).")`',
    ),
    (
        "concat",
        lambda use: use.type(0).kind == use.type(1).kind == "List",
        "converts Lists to Strings",
        "write `xs + ys`",
    ),
)
"""Builtins, the arguments that they misread, what they then do, and the fix."""

_RULES = {name: rule[1:] for rule in _MISREAD for name in rule[0].split()}


def check_calls(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    """Check the calls of one body."""
    yield from _hidden_variables(context, body)
    for use in builtin_uses(context, body):
        yield from _misdirected_call(use)
        if use.name in _RULES and (rule := _RULES[use.name])[0](use):
            yield trap("A437", f"`{use.name}` {rule[1]}", use.node, rule[2])
        elif use.name in ("get_status", "valid_transitions", "transition"):
            yield from _ambiguous_machine(use)


def hidden_handler(use: BuiltinUse) -> Body | None:
    """Return the handler that a call of a builtin was probably meant for."""
    handler = use.context.resolution.handler(use.body.cell, use.node.name)
    if handler is None or handler.root is use.body.root or not handler.takes(len(use.args)):
        return None
    if use.node.span.source in use.context.program.migration_files:  # it cannot mean the program
        return None
    is_near = handler.cell is use.body.cell or use.body.is_test
    return handler if is_near and not any(isinstance(arg, n.Lambda) for arg in use.args) else None


def _misdirected_call(use: BuiltinUse) -> Iterator[Diagnostic]:
    if handler := hidden_handler(use):
        name = use.node.name
        message = f"this calls the builtin `{name}`, not the handler of that name"
        fix = f"write `{handler.cell.name}.{name}(…)`, or rename the handler"
        yield trap("A436", message, use.node, fix)


def _hidden_variables(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    nodes = context.resolution.nodes(body)
    lets = (one for one in nodes if type(one) is n.Let and isinstance(one.value, n.Lambda))
    starts = {one.name: one.span.end for one in lets}
    if not starts:
        return
    for node in calls(nodes):
        is_visible = node.name in starts and starts[node.name] <= node.site.start
        target = context.resolution.call(body, node)
        if is_visible and isinstance(target, BuiltinCall | HandlerCall):
            message = f"this calls the function `{node.name}`, not the lambda in the variable"
            yield trap("A436", message, node, "rename the variable")


def _ambiguous_machine(use: BuiltinUse) -> Iterator[Diagnostic]:
    resolution = use.context.resolution
    owner = resolution.machine_cell(use.body.cell)
    if owner is None:
        can_name = use.body.is_test and use.name != "transition"
        is_named = can_name and resolution.named_machine(use.body.cell, use.args)
        if len(use.context.machines) > 1 and not is_named:
            message = f"`{use.name}` is ambiguous: several state machines are in other cells"
            naming = f'name the machine, as in `{use.name}(id, "name")`, or ' if can_name else ""
            yield trap("A429", message, use.node, f"{naming}call a handler of the machine's cell")
        return
    first, *others = sections(owner, n.Machine)
    if use.name == "transition":
        is_computed = len(use.args) > 1 and resolution.state(use.body, use.args[1]) is None
        if is_computed and (shared := _shared_targets([first, *others])):
            message = f"if the target is '{min(shared)}', only the first machine with it changes"
            yield trap("A429", message, use.node, "give the machines' states different names")
    elif others and len(use.args) == 1 and not _names_machine(use):
        message = f"`{use.name}` reads only '{first.name}', the first of several state machines"
        fix = f'name the machine: `{use.name}(id, "{others[0].name}")` or `"{first.name}"`'
        named = {resolution.state(use.body, node) for node in resolution.nodes(use.body)}
        is_meant = named & states(first) and not any(named & states(one) for one in others)
        edits = [use.with_argument(first.name)] if is_meant else []
        yield trap("A429", message, use.node, fix, *edits)


def _names_machine(use: BuiltinUse) -> bool:
    """Return whether the source names the first machine, an argument that loading drops."""
    span = use.node.site
    start = max(span.start + len(use.name), use.args[0].span.end)
    return re.search(r"\w", span.source.text[start : span.end]) is not None


def _shared_targets(machines: list[n.Machine]) -> set[str]:
    seen, shared = set[str](), set[str]()
    for machine in machines:
        shared |= seen & {one.target for one in machine.transitions}
        seen |= states(machine)
    return shared
