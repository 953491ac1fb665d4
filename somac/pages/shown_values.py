"""What a post must know about the values that its page has shown.

A post computes its arguments and its `from` row again, and they may have changed since.
"""

from __future__ import annotations

from collections.abc import Iterable

from ..frontend import nodes as n
from ..workflows import syntax as s
from .page_scope import PageScope
from .syntax import items, names_in, texts

ARGUMENTS = "_args"
"""The parameter of a button's address that has the digest of its arguments."""


def arguments_digest(
    scope: PageScope, arguments: Iterable[n.Expr], fixed: Iterable[n.Expr]
) -> n.Expr | None:
    """Return the digest of the arguments that others can change, or None if there are none.

    The `fixed` values are in the button's address.
    """
    own = [*fixed, *(n.Name(param.name) for param in scope.params)]
    computed = [x for x in arguments if names_in([x]) and x not in own and not scope.is_volatile(x)]
    if not computed:
        return None
    return s.field(n.Try(scope.pages.ui("digest", items(computed))), "value")


def stored_part(scope: PageScope, row: n.Expr) -> n.Expr:
    """Return a `from` without its suggestions, such as the time, with which nothing can merge."""
    entries = row.entries if isinstance(row, n.RecordBuilder) else []
    names = [key.value for key, value in entries if type(key) is n.Str and scope.is_volatile(value)]
    return s.call("without", row, texts(names)) if names else row
