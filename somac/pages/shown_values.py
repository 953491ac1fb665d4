"""What a post must know about the values that its page has shown.

A post computes its arguments and its `from` row again, and they may have changed since.
"""

from collections.abc import Iterable, Iterator

from ..frontend import nodes as n
from ..frontend.catalogue.builtins import Effect
from ..workflows import syntax as s
from .page_scope import PageScope
from .syntax import choice, items, names_in, pipe

ARGUMENTS = "_args"
"""The parameter of a button's address that has the digest of its arguments."""


def arguments_digest(
    scope: PageScope, arguments: Iterable[n.Expr], fixed: Iterable[n.Expr]
) -> n.Expr | None:
    """Return the digest of the arguments that others can change, or None if there are none.

    The `fixed` values are in the button's address.
    """
    own = [*fixed, *(n.Name(param.name) for param in scope.params)]
    parts = (*_steady_parts(scope, argument) for argument in arguments)
    computed = [x for x in parts if names_in([x]) - {scope.request} and x not in own]
    if not computed:
        return None
    return s.field(n.Try(scope.pages.ui("digest", items(computed))), "value")


def _steady_parts(scope: PageScope, value: n.Expr) -> Iterator[n.Expr]:
    """Yield a value, or if it depends on the clock, the operands that do not."""
    if not scope.is_volatile(value):
        yield value
        return
    operands: Iterable[n.Expr | None] = ()
    match scope.definition(value):
        case n.Call(_, parts) | n.ListLit(parts):
            operands = parts
        case n.Binary(_, left, right):
            operands = (left, right)
        case n.Unary(_, operand):
            operands = (operand,)
        case n.If(condition, then, otherwise):
            operands = (condition, _result(then), _result(otherwise))
    for part in operands:
        if not isinstance(part, n.Lambda | None):
            yield from _steady_parts(scope, part)


def _result(branch: n.Block | n.If | None) -> n.Expr | None:
    """Return the value of a branch, unless it may need the branch's own variables."""
    match branch:
        case n.Block((n.ExprStmt(value),)) | (n.If() as value):
            return value
    return None


def stored_part(scope: PageScope, row: n.Expr) -> n.Expr | None:
    """Return a `from` without its suggestions, such as the time, with which nothing can merge."""
    value = scope.definition(row)
    if not scope.is_volatile(value):
        return row
    if not isinstance(value, n.RecordBuilder):
        if not isinstance(value, n.Call) or names_in(value.args) - {x.name for x in scope.params}:
            return row
        return row if scope.pages.effects_of_call(value.name) & Effect.READ_SLOT else None
    names: list[n.Expr] = []
    for key, entry in value.entries:
        if isinstance(entry, n.Binary) and entry.op == "??" and not scope.is_volatile(entry.left):
            if scope.is_volatile(entry):
                names.append(choice(s.is_absent(entry.left), key, s.text("")))
        elif not isinstance(entry, n.Field) and scope.is_volatile(entry):
            names.append(key)
    return pipe(row, "without", items(names)) if names else row
