"""Lowers a lookup to two handlers: one lists its choices, and one labels a key.

    lookup supplier [search(name)] for s in suppliers { s.name }

becomes, for a page that has the tenant `org`:

    on _supplier_choices(org, _words: String) {
        suppliers.values |> filter(s => s.org == org) |> text_search(_words, "name")
            |> sort_by(s => collation_key(s.name)) |> take(21)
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
from .searches import Search, referred_slot
from .syntax import InvalidPage, builtin, keyword_span, names_in, pipe

_MOST_CHOICES = 21
"""One more than a dropdown has, so that the library can tell when it needs a search box."""
_KEY, _WORDS, _TEXT, _LEADING = "_wanted", "_words", "_text", "_leading"
_TEXTS = ("String", "Int")
_HIDDEN = "—"


class LookupUse(NamedTuple):
    """The handlers of a lookup, and the variables of a page that they take."""

    choices_handler: str
    label_handler: str
    scope: tuple[str, ...]
    key: n.TypeRef

    def choices(self, words: s.Operand) -> n.Call:
        return s.call(self.choices_handler, *self.scope, words)

    def label(self, key: n.Expr) -> n.Expr:
        """Return the label of a stored key, or a dash if its row is not listed."""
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
                if lookup.field != field:  # only its foreign key has suggested it
                    return None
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
        key = rows.single_key("a lookup")
        params = tuple(n.Param(name, kind) for name, kind in scope.items())
        label = s.call("to_string", lookup.label)
        text = s.call("to_string", _KEY)
        labelled = rows.without_condition() if "labels_all" in rows.options else rows
        labelling = [
            s.when(s.is_absent(_KEY), [s.returning()]),
            *labelled.row_with([_KEY if rows.fields else text], s.returning(s.text(_HIDDEN))),
        ]
        scope_notes = (ALL_TENANTS,) if ALL_TENANTS in rows.options else ()
        handlers = (
            n.Handler(
                f"_{lookup.field}_choices",
                (*params, n.Param(_WORDS, s.STRING)),
                ("scan", *scope_notes) if "scan" in rows.options else scope_notes,
                s.block(_Choices(self._pages, rows, scope, lookup.label).lines()),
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


class _Choices:
    """The code that lists the first choices of a lookup for some words, in order."""

    def __init__(self, pages: CellPages, rows: RowSource, scope: Variables, label: n.Expr) -> None:
        self._pages, self._rows, self._scope, self._label = pages, rows, scope, label
        self._searched = rows.options.get("search", ())
        self._is_own = all(map(self._is_own_text, _parts_of(label)))
        """Whether the label has only fields of its row, so that an index can have it."""
        is_string = isinstance(label, n.Field) and rows.field_type(label.name) == s.STRING
        self._text = label if is_string and self._is_own else builtin("to_string", label)

    def _field_in(self, part: n.Expr) -> str:
        return part.name if isinstance(part, n.Field) and part.target == self._rows.name else ""

    def _is_own_text(self, part: n.Expr) -> bool:
        return self._rows.field_type(self._field_in(part)).name in _TEXTS

    def lines(self) -> s.Lines:
        rows, order = self._rows, self._order()
        if not self._searched:
            text, words = builtin("lowercase", self._text), builtin("lowercase", _WORDS)
            return [s.do(self._first(rows.where(rows.query(), builtin("contains", text, words))))]
        lines, matches = self._search().indexed(_WORDS, "_found")
        if order is None:
            return [*lines, s.do(self._first(matches))]
        # Labels that begin with the words come first. Otherwise "Li" could hide behind "Ann Li".
        begins = builtin("starts_with", order, builtin("collation_key", _WORDS))
        leading = self._first(rows.where(rows.query(), begins), _WORDS)
        is_full = s.equal(builtin("len", _LEADING), n.Int(_MOST_CHOICES))
        both = builtin("distinct", s.binary(_LEADING, "+", self._first(matches)))
        return [
            s.let(_LEADING, leading),
            s.when(s.either(s.equal(_WORDS, s.text("")), is_full), [s.returning(_LEADING)]),
            *lines,
            s.do(pipe(both, "take", n.Int(_MOST_CHOICES))),
        ]

    def _order(self) -> n.Expr | None:
        """Return the key that an index sorts by: the label, or else the first searched field."""
        if self._is_own:
            return builtin("collation_key", self._text)
        names = (x.value for x in self._searched if self._rows.field_type(x.value) == s.STRING)
        return next((builtin("collation_key", self._rows.field(name)) for name in names), None)

    def _search(self) -> Search:
        """Return the search in the fields of the option, and in those that the label shows."""
        paths = list(self._searched)
        for part in _parts_of(self._label):
            match part:
                case n.Field(_, name) if self._is_own_text(part):
                    paths.append(n.Str(name, span=part.span))
                case n.Match(n.Method(slot, _, (key,)), (_, n.Arm(body=n.Field(n.Name(), name)))):
                    if self._refers_to(self._field_in(key), slot, name):
                        paths.append(n.Str(f"{self._field_in(key)}.{name}", span=part.span))
        return Search(self._pages, self._rows, self._scope, paths)

    def _refers_to(self, reference: str, slot: n.Expr, field: str) -> bool:
        """Return whether `slot[row.reference]?.field` follows a foreign key to a string."""
        types, target = self._pages.types, referred_slot(self._pages, self._rows, reference)
        if target is None or target is not types.slot(slot, {}):
            return False
        shown = types.fields(s.item_of(target.type)).get(field)
        return shown is not None and shown.type.name in _TEXTS

    def _first(self, matches: n.Expr, words: str = "") -> n.Expr:
        """Return the choices for the first matches, of which only those with the `words` count."""
        rows = self._rows
        if order := self._order():
            matches = pipe(matches, "sort_by", rows.function(order))
        value = builtin("to_string", rows.field(rows.keys[0]))
        choice = rows.function(s.map_of({"value": value, "label": self._text}))
        choices = pipe(pipe(matches, "take", n.Int(_MOST_CHOICES)), "map", choice)
        if words:
            choices = pipe(choices, "text_search", words, s.text("label"))
        elif self._is_own:
            return choices
        by_label = builtin("collation_key", s.field("_choice", "label"))
        return pipe(choices, "sort_by", n.Lambda("_choice", by_label))


def _parts_of(label: n.Expr) -> list[n.Expr]:
    """Return the values that a label strings together, without its fixed texts."""
    match label:
        case n.Str(_, parts):
            return [*_parts_of(x.expr) for x in parts if isinstance(x, n.Hole) and x.expr]
        case n.Binary("??", value, n.Str() as default):
            return _parts_of(value) + _parts_of(default)
    return [label]
