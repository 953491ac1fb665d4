"""Compiles the steps and expressions of an index column to functions of a row."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from .. import ops
from ..errors import FAILURES
from ..model.index_spec import CASE_CHANGES, EXPRESSION, FIELD, ITEMS, OPTIONAL_FIELD, Step
from ..model.query import SEARCH_WORDS
from ..model.row_expression import Tree, subtrees, tree_of
from ..model.time_zones import rules_checksum
from ..values import Value, Variant, text
from ..values.scalars import SCALARS
from ..values.search_words import indexed_words
from ..values.slot_keys import unescaped
from ..values.tuple_keys import decode_key
from .index_folds import Cell, Packing
from .value_codec import decode

REVISION = "1"
"""Raise this when a pure builtin or an operator changes a result. It renames computed indexes."""

INAPPLICABLE = (AttributeError, LookupError, TypeError, ValueError)
UNCOMPUTABLE: Value = {}
"""The value of an expression that fails. It leaves a marker, so queries that use it read rows."""

Scope = tuple[Any, ...]
"""A row's key and value, and the item of each enclosing `each`."""
Function = Callable[[Scope], Value]

FUNCTIONS: dict[str, Callable[..., Value]] = {
    **{"+": ops.add, "-": ops.sub, "*": ops.mul, "/": ops.div, "%": ops.mod},
    **{"==": ops.eq, "!=": ops.ne, "<": ops.lt, "<=": ops.le, ">": ops.gt, ">=": ops.ge},
    **{"!": ops.not_, "negated": ops.neg, "Decimal": ops.as_decimal, "Float": ops.as_float},
    "present": lambda value: value is not None,
    SEARCH_WORDS: indexed_words,
    "entry": dict.get,
    "item": ops.index,
    "interpolated": lambda *values: "".join(map(text, values)),
}
"""What an expression can call. `std`, a higher layer, adds the pure builtins."""

_EACH: dict[str, Callable[[list[Value], list[Value]], Value]] = {
    "map": lambda _, results: results,
    "filter": lambda items, tests: [x for x, t in zip(items, tests, strict=True) if ops.truthy(t)],
    "any": lambda _, tests: any(map(ops.truthy, tests)),
    "all": lambda _, tests: all(map(ops.truthy, tests)),
    "count": lambda _, tests: sum(map(ops.truthy, tests)),
}
_UNICODE_FUNCTIONS = (*CASE_CHANGES, "normalize")
"""What uses the interpreter's tables of Unicode. `text_folding.py` has tables that never change."""


def _field(value: Value, name: str, tag: str = "", default: str = "", required: int = 0) -> Value:
    found = value.get(name)
    return (
        decode(tag, default) if found is None and tag and (required or name not in value) else found
    )


def _renamed(value: Value, *pairs: str) -> Value:
    if type(value) is Variant:
        return Variant(value.type_name, _renamed(value.name, *pairs))
    return pairs[2 * pairs[::2].index(value) + 1] if value in pairs[::2] else value


def _changed_case(step: str, value: Value) -> str:
    return text(value) if value is None else CASE_CHANGES[step](value)


STEPS: dict[str, Callable[..., Value]] = {
    FIELD: _field,
    OPTIONAL_FIELD: lambda value, *args: None if value is None else _field(value, *args),
    "default": lambda value, *default: decode(*default) if value is None else value,
    "int": int,
    **{name: partial(_changed_case, name) for name in CASE_CHANGES},
    "split": str.split,
    "rename": _renamed,
}


class _Guarded(Exception):
    """A value is `()`, which a condition of the query rules out before it evaluates the rest."""


def key_value(key: str, *component: int) -> Value:
    """Evaluate the step `key`."""
    return (decode_key(key) or [])[component[0]] if component else unescaped(key)


def revision_of(tree: Tree) -> str:
    """Return what an expression depends on besides the row: builtins, and rules of time zones."""
    constants = (decode(*node[1:]) for node in subtrees(tree) if node[0] == "value")
    names = {constant for constant in constants if type(constant) is str} - {"UTC"}
    checksums = map(rules_checksum, sorted(names))
    return REVISION + "".join(f".{checksum:x}" for checksum in checksums if checksum is not None)


def uses_unicode(steps: Sequence[Step]) -> bool:
    """Return whether the values of a column can change with the interpreter's Unicode version."""
    names = {step[0] for step in steps}
    if EXPRESSION in names:
        for tree in subtrees(tree_of(steps[0])):
            if tree[0] == "call":
                names.add(tree[1])
            elif tree[0] == "path":
                names.update(step[0] for step in tree[3])
    return not names.isdisjoint(_UNICODE_FUNCTIONS)


def packing_of(tree: Tree) -> Packing:
    return Packing([Cell(*cell[1:3]) for cell in tree[1:]])


def compile_step(step: Step) -> Function:
    """Return the function of a stored `expr` step. Raises ValueError if this node has none."""
    try:
        tree = tree_of(step)
        function = _unless_guarded(_compiled(tree))
    except INAPPLICABLE as error:
        raise ValueError(f"invalid expression {step!r}") from error
    if step[2:] != (revision_of(tree),):
        raise ValueError("the expression has another revision")

    def evaluate(scope: Scope) -> Value:
        try:
            return function(scope)
        except FAILURES + INAPPLICABLE:
            return UNCOMPUTABLE

    return evaluate


def _unless_guarded(function: Function) -> Function:
    def evaluate(scope: Scope) -> Value:
        try:
            return function(scope)
        except _Guarded:
            return None

    return evaluate


def _compiled(tree: Tree) -> Function:
    if tree[0] == "path":
        return _path(*tree[1:])
    parts = [_compiled(part) for part in tree if type(part) is list]
    match tree[0], parts:
        case "value", []:
            constant = decode(*tree[1:])
            return lambda _: constant
        case "call", _:
            function = FUNCTIONS[tree[1]]
            return lambda scope: function(*[part(scope) for part in parts])
        case "list", _:
            return lambda scope: [part(scope) for part in parts]
        case "if", [test, then, otherwise]:
            return lambda scope: then(scope) if ops.truthy(test(scope)) else otherwise(scope)
        case "??", [first, default]:
            return lambda scope: default(scope) if (value := first(scope)) is None else value
        case "each", [source, body]:
            finish = _EACH[tree[1]]
            return lambda scope: finish(items := source(scope), [body((*scope, x)) for x in items])
        case "cell", [content]:
            return _unless_guarded(content)
        case "pack", _:
            pack = packing_of(tree).pack
            return lambda scope: pack([part(scope) for part in parts])
    raise ValueError(tree[0])


def _path(kind: str, is_guarded: bool, steps: Sequence[Step]) -> Function:
    """A value of another type is an error, since the program may see it converted."""
    start, rest = _origin(steps)
    functions = [(STEPS[name], args) for name, *args in rest]
    wanted = {"Variant": str, "List": list}.get(kind) or type(SCALARS[kind].samples[0])

    def read(scope: Scope) -> Value:
        value = start(scope)
        for function, args in functions:
            value = function(value, *args)
        if type(value) is wanted or (value is None and not is_guarded):
            return value
        if type(value) is Variant and kind == "Variant":
            return value.name
        raise _Guarded if value is None else TypeError(kind)

    return read


def _origin(steps: Sequence[Step]) -> tuple[Function, Sequence[Step]]:
    """Return the value from which a path starts, and the steps that follow."""
    at = max((at for at, step in enumerate(steps) if step[0] == ITEMS), default=0)
    name, *args = steps[at] if steps else ("",)
    if name == ITEMS:
        return lambda scope: scope[2 + args[0]], steps[at + 1 :]
    if name == "key":
        return lambda scope: key_value(scope[0], *args), steps[1:]
    if name == EXPRESSION:
        return _compiled(tree_of(steps[0])), steps[1:]
    return lambda scope: scope[1], steps
