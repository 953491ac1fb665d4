"""Lowers a lookup to two handlers: one lists its choices, and one labels a key.

    lookup supplier [search(name)] for s in suppliers { s.name }

becomes, for a page that has the tenant `org`:

    on _supplier_choices(org, _words: String) {
        suppliers.values |> filter(s => s.org == org) |> text_search(_words, "name") |> take(21)
            |> map(s => { value: to_string(s.id), label: s.name })
    }
    on _supplier_label(org, _wanted: Int?) { … suppliers[_wanted] … }
"""

from collections.abc import Collection
from typing import NamedTuple

from ..frontend import nodes as n
from ..frontend.program import REQUEST, sections
from ..resolve.access.tenant_scopes import ALL_TENANTS
from ..workflows import syntax as s
from .cell_pages import CellPages
from .declared_types import Variables
from .lookup_choice import lookup_for
from .rows import RowSource
from .syntax import InvalidPage, keyword_span, names_in, pipe

_MOST_CHOICES = 21
"""One more than a dropdown has, so that the library can tell when it needs a search box."""
_KEY, _WORDS, _TEXT = "_wanted", "_words", "_text"


class LookupUse(NamedTuple):
    """The handlers of a lookup, and the variables of a page that they take."""

    choices_handler: str
    label_handler: str
    scope: tuple[str, ...]
    key: n.TypeRef

    def choices(self, words: s.Operand) -> n.Call:
        return s.call(self.choices_handler, *self.scope, words)

    def label(self, key: n.Expr) -> n.Expr:
        """Return the label of a stored key, or the key if its row is not listed."""
        return s.call(self.label_handler, *self.scope, key)

    def labels(self, keys: n.Expr) -> n.Expr:
        labelled = pipe(keys, "map", n.Lambda(_KEY, self.label(n.Name(_KEY))))
        return pipe(labelled, "join", s.text(", "))

    def chosen(self, keys: n.Expr) -> n.Expr:
        """Return the choices for the `keys` in a control, which a client may have made up."""
        key: n.Expr = n.Name(_TEXT)
        if self.key.name != s.STRING.name:
            key = s.field(n.Try(s.call(f"to_{self.key.name.lower()}", key)), "value")
        label = s.binary(self.label(key), "??", _TEXT)
        labelled = n.Lambda(_TEXT, s.map_of({"value": _TEXT, "label": label}))
        return pipe(keys, "map", labelled)


class Lookups:
    """The lookups of a cell, each lowered once for each set of variables that it is used with."""

    def __init__(self, pages: CellPages) -> None:
        self._pages = pages
        self._uses: dict[tuple[int, tuple[str, ...]], LookupUse] = {}

    def of(
        self, field: str, holders: Collection[n.Slot], params: Variables, variables: Variables
    ) -> LookupUse | None:
        """Return the lookup of a field on a page with these `params`. Raises InvalidPage."""
        lookup = lookup_for(self._pages, field, holders)
        if lookup is None:
            return None
        for param in lookup.params:
            if param.name not in variables and param.type.name != REQUEST:
                message = f"the lookup '{field}' takes '{param.name}', which a page lacks"
                fix = f"give each page that shows '{field}' a parameter or a `let` of that name"
                raise InvalidPage(message, param, fix)
        used = names_in([lookup]) - {lookup.rows.row.name}
        scope = {name: s.plain(kind) for name, kind in params.items() if name in used}
        if (tenant := self._pages.tenant) in variables:
            scope[tenant] = s.plain(variables[tenant])
        scope |= {param.name: param.type for param in lookup.params}
        key = id(lookup), tuple(scope)
        if key not in self._uses:
            self._uses[key] = self._lower(lookup, scope)
        return self._uses[key]

    def unused(self) -> list[n.Lookup]:
        used = {key[0] for key in self._uses}
        return [x for x in sections(self._pages.cell, n.Lookup) if id(x) not in used]

    def _lower(self, lookup: n.Lookup, scope: Variables) -> LookupUse:
        rows = RowSource(
            self._pages, lookup.rows, scope, None, search="(name)", labels_all="", scan=""
        )
        key, *others = rows.key_types().values()
        if others or key.name not in ("Int", "String", "UUID"):
            message = "the key of a lookup must be one Int, String or UUID"
            raise InvalidPage(message, lookup.rows, "name the field that is stored: `[key(user)]`")
        params = tuple(n.Param(name, kind) for name, kind in scope.items())
        label = s.call("to_string", lookup.label)
        text = s.call("to_string", _KEY)
        labelled = rows.without_condition() if "labels_all" in rows.options else rows
        labelling = [
            s.when(s.is_absent(_KEY), [s.returning()]),
            *labelled.row_with([_KEY if rows.fields else text], s.returning(text)),
        ]
        scope_notes = (ALL_TENANTS,) if ALL_TENANTS in rows.options else ()
        handlers = (
            n.Handler(
                f"_{lookup.field}_choices",
                (*params, n.Param(_WORDS, s.STRING)),
                ("scan", *scope_notes) if "scan" in rows.options else scope_notes,
                s.block([s.do(_choices(rows, label))]),
            ),
            n.Handler(
                f"_{lookup.field}_label",
                (*params, n.Param(_KEY, s.optional(key) if rows.fields else s.ANY)),
                scope_notes,
                s.block([*labelling, s.do(label)]),
                s.optional(s.STRING),
            ),
        )
        choices, labels = (self._pages.add(handler, keyword_span(lookup)) for handler in handlers)
        return LookupUse(choices, labels, tuple(scope), key)


def _choices(rows: RowSource, label: n.Expr) -> n.Expr:
    if "search" in rows.options:
        matches = rows.searched(rows.query(), _WORDS)
    else:
        text, words = s.call("lowercase", label), s.call("lowercase", _WORDS)
        matches = rows.where(rows.query(), s.call("contains", text, words))
    value = s.call("to_string", rows.field(rows.keys[0]))
    listed = pipe(matches, "take", n.Int(_MOST_CHOICES))
    choices = pipe(listed, "map", rows.function(s.map_of({"value": value, "label": label})))
    order = s.call("collation_key", s.field("_choice", "label"))
    return pipe(choices, "sort_by", n.Lambda("_choice", order))
