"""The methods that only a restart may change, because a node runs them once or keeps the results.

For example, a start runs `init` and validates the stored rows, and a node remembers some verdicts
of policies. The search goes by names alone, so it may find too many methods, but never too few.
"""

from collections import defaultdict
from collections.abc import Iterator
from inspect import isfunction, unwrap
from types import CodeType

from somart.core.model import workflow_spec
from somart.core.validation.handler_signature import START_HOOKS
lazy from somart.core.txn.cell import Cell
lazy from somart.core.txn.program import ProgramSpec

from ...frontend.declarations import migrations

_SWAPPABLE_HELPERS = ("soma_", "_each_", "_every_")
"""The prefixes of queries, read-ahead, batches and periodic timers, which run anew at each call."""
_CALLS_BY_LITERAL = ("emit", "soma_later")
"""The prefixes of the methods of `Cell` that get a handler's name as a string literal."""
_CALLS_ANY_HANDLER = ("delegate", "delegate_async")


def pinned_methods(spec: ProgramSpec) -> set[str]:
    """Return the names of the methods that a start or a declaration may run, even indirectly."""
    cells = [cell for cell in spec.all_cells if cell.soma_kind != "test"]
    code_by_name: dict[str, list[CodeType]] = defaultdict(list)
    method_names: dict[str, list[str]] = defaultdict(list)
    for cell in cells:
        for name, code in _methods_of(cell).items():
            code_by_name[name].append(code)
        for info in cell.soma_handlers.values():
            method_names[info.name].append(info.method)
    pending = [*_roots_in(spec, cell) for cell in cells]
    pinned = set()
    while pending:
        if (name := pending.pop()) in pinned or name not in code_by_name:
            continue
        pinned.add(name)
        for code in (*_with_inner_code(method) for method in code_by_name[name]):
            if any(used in _CALLS_ANY_HANDLER for used in code.co_names):
                return set(code_by_name)
            pending += code.co_names
            if any(used.startswith(_CALLS_BY_LITERAL) for used in code.co_names):
                pending += (*method_names.get(literal, ()) for literal in _strings(code.co_consts))
    return pinned


def _methods_of(cell: type[Cell]) -> dict[str, CodeType]:
    members = cell.soma_members().items()
    return {name: unwrap(member).__code__ for name, member in members if isfunction(member)}


def _roots_in(spec: ProgramSpec, cell: type[Cell]) -> Iterator[str]:
    """Yield the methods that are pinned for their own sake."""
    exposure = spec.exposure
    identifying = {handler for _, handler, *_ in exposure.authenticators}
    if exposure.session_roles is not None:
        identifying.add(exposure.session_roles[1])
    handlers = {info.method: info.name for info in cell.soma_handlers.values()}
    for method in _methods_of(cell):
        if (name := handlers.get(method)) is not None:
            is_lowered = name.startswith(workflow_spec.PREFIX) or migrations.GENERATED.match(name)
            if is_lowered or name in START_HOOKS or name in identifying:
                yield method
        elif not method.startswith(_SWAPPABLE_HELPERS):
            yield method  # a rule, a guard, an `after` block, or a kind that is added later
    yield from (policy.method for policy in cell.soma_policies)


def _with_inner_code(code: CodeType) -> Iterator[CodeType]:
    yield code
    for constant in code.co_consts:
        if type(constant) is CodeType:
            yield from _with_inner_code(constant)


def _strings(constants: tuple[object, ...]) -> Iterator[str]:
    for constant in constants:
        if isinstance(constant, str):
            yield constant
        elif isinstance(constant, tuple):  # the arguments before a `*`
            yield from _strings(constant)
