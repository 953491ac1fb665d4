"""Lowers the option `search`, whose fields may be those of a row that a foreign key refers to.

No index has words from two slots. So for `search(number, person.name)`, a helper looks up each term
of the query among the people. If their invoices match, it lists those and all other matches:

    let _found = _invoice_search(org, _q)
    if _found.is_listed { _found.listed } else { invoices.values }
        |> filter(…) |> text_search(_found.words, "number")
"""

from collections.abc import Callable, Iterable
from functools import reduce

from ..frontend import nodes as n
from ..frontend.declarations.foreign_keys import foreign_keys
from ..frontend.syntax.shorthands import optional_field
from ..resolve.access.tenant_scopes import ALL_TENANTS
from ..workflows import syntax as s
from .cell_pages import CellPages
from .declared_types import Variables
from .rows import RowSource
from .syntax import InvalidPage, builtin, choice, items, pipe, unknown_field

_WORDS, _TERMS, _LISTED = "_words", "_terms", "_listed"
_TERM = r"[^\s,;]+"
"""What must be found within one field."""


class Search:
    """The search of some `rows` in the fields at some `paths`. It reports the invalid ones."""

    def __init__(
        self, pages: CellPages, rows: RowSource, variables: Variables, paths: Iterable[n.Str]
    ) -> None:
        self._pages, self._rows = pages, rows
        is_scoped = pages.tenant in variables and ALL_TENANTS not in rows.options
        self._scope = {pages.tenant: s.plain(variables[pages.tenant])} if is_scoped else {}
        self._own: list[n.Expr] = []
        """The arguments of `text_search` for the rows' own fields."""
        self._referred: dict[str, tuple[RowSource, list[str]]] = {}
        """The rows that each foreign key refers to, and their searched fields."""
        self._helper = ""
        for path in {path.value: path for path in paths}.values():
            with pages.recovering():
                self._add(path)

    def _add(self, path: n.Str) -> None:
        rows = self._rows
        name, *inner = path.value.split(".")
        if " " in path.value:
            raise InvalidPage("only the first field of `sort` takes `desc`", path, "remove it")
        if rows.fields and name not in rows.fields:
            raise unknown_field(rows.type, name, rows.fields, path)
        if not inner:
            self._own.append(s.text(name))
            return
        if inner[1:]:
            fix = "write a field, or a reference and a field of its row, such as `person.name`"
            raise InvalidPage("a search goes through one reference at most", path, fix)
        nested = self._pages.types.fields(rows.field_type(name))
        slot = None if nested else referred_slot(self._pages, rows, name)
        target = slot and self._whole(slot)
        if not (nested or target):
            message = f"no foreign key says to the key of which slot '{name}' refers"
            raise InvalidPage(message, path, f"declare `references({name} -> …)` on the slot")
        fields = target.fields if target else nested
        if inner[0] not in fields:
            kind = target.type if target else rows.field_type(name)
            raise unknown_field(kind, inner[0], fields, path)
        if target:
            self._referred.setdefault(name, (target, []))[1].append(inner[0])
        elif rows.field_type(name).optional:
            self._own.append(rows.function(optional_field(rows.field(name), inner[0])))
        else:
            self._own.append(rows.function(s.field(rows.field(name), inner[0])))

    def _whole(self, slot: n.Slot, row: str = "_other") -> RowSource:
        """Return the rows of a slot. Without their tenant's field, the policies select them."""
        pages = self._pages
        has_tenant = self._scope and pages.tenant in pages.types.fields(s.item_of(slot.type))
        options = () if has_tenant else (n.PageOption(ALL_TENANTS, ()),)
        source = n.Name(pages.types.name_of(slot))
        written = n.PageRows(options, n.Binding(row), source, None)
        return RowSource(pages, written, self._scope, None)

    def tested(self, listed: n.Expr, words: s.Operand) -> n.Expr:
        """Return those of a few rows that match."""
        referred = (
            self._rows.function(self._through(reference, target, field))
            for reference, (target, fields) in self._referred.items()
            for field in fields
        )
        return pipe(listed, "text_search", words, *self._own, *referred)

    def _through(self, reference: str, target: RowSource, field: str) -> n.Expr:
        key = self._rows.field(reference)
        value = optional_field(target.stored(key), field)
        is_optional = self._rows.field_type(reference).optional
        return choice(s.is_absent(key), n.Unit(), value) if is_optional else value

    def indexed(
        self, words: s.Operand, found: str, filtered: Callable[[n.Expr], n.Expr] = lambda x: x
    ) -> tuple[s.Lines, n.Expr]:
        """Return the code that binds the variable `found`, and then the `filtered` matches."""
        rows, targets = self._rows, [target for target, _ in self._referred.values()]
        if not (targets and rows.slot and rows.has_key and all(x.has_key_of_slot for x in targets)):
            return [], self.tested(filtered(rows.query()), words)
        source = choice(s.field(found, "is_listed"), s.field(found, "listed"), rows.all)
        listed = filtered(rows.query(source))
        if self._own:
            listed = pipe(listed, "text_search", s.field(found, "words"), *self._own)
        self._helper = self._helper or self._add_helper()
        return [s.let(found, s.call(self._helper, *self._scope, words))], listed

    def _add_helper(self) -> str:
        rows, blank, none = self._rows, s.text(""), items(())
        assert rows.slot is not None
        whole = self._whole(rows.slot, rows.row)
        terms = builtin("regex_find_all", _WORDS, s.text(_TERM))
        lines: s.Lines = [s.let(_TERMS, terms, s.list_of(s.STRING))]
        partners = {f"_{name}_keys": name for name in self._referred}
        for variable, (target, fields) in zip(partners, self._referred.values(), strict=True):
            matches = pipe(target.query(), "text_search", "_term", *map(s.text, fields))
            keys = pipe(_TERMS, "map", n.Lambda("_term", _keys_of(target, matches)))
            key_type = s.list_of(target.field_type(target.keys[0]))
            lines.append(s.let(variable, pipe(pipe(keys, "flatten"), "distinct"), key_type))
        lines.append(s.let(_LISTED, none, s.list_of(s.plain(rows.type))))
        # The index has already decided a query of one term.
        rest = choice(s.equal(_TERMS, items([_WORDS])), blank, _WORDS)
        # Each step skips the rows of the earlier ones. `distinct` would compare their files.
        is_new: list[n.Expr] = []
        for variable, name in partners.items():
            refers = builtin("contains", variable, rows.field(name))
            referring = self.tested(whole.where(whole.query(), refers), rest)
            adding = n.Assign(_LISTED, "+=", reduce(whole.where, is_new, referring))
            lines.append(s.when(s.binary(variable, "!=", none), [adding]))
            is_new.append(s.negated(refers))
        is_listed = s.binary(_LISTED if self._own else _TERMS, "!=", none)
        lines.append(s.let("_is_listed", is_listed))
        if self._own:
            own: n.Expr = pipe(whole.query(), "text_search", _WORDS, *self._own)
            adding = n.Assign(_LISTED, "+=", reduce(whole.where, is_new, own))
            lines.append(s.when("_is_listed", [adding]))
        words = choice("_is_listed", blank, _WORDS)
        lines.append(s.do(s.map_of({"is_listed": "_is_listed", "listed": _LISTED, "words": words})))
        params = tuple(n.Param(x, kind) for x, kind in {**self._scope, _WORDS: s.STRING}.items())
        name = f"_{rows.type.name.lower()}_search"
        # The planner cannot tell that no term is blank, and would warn of a scan.
        return self._pages.add(n.Handler(name, params, ("scan",), s.block(lines)), rows.name.span)


def referred_slot(pages: CellPages, rows: RowSource, field: str) -> n.Slot | None:
    """Return the slot whose key a field of some rows holds."""
    for key in (*foreign_keys(cell) for cell in pages.program.all_cells):
        is_held = key.path == field and any(key.slot is slot for slot in rows.holders)
        if is_held and not key.target_field:
            return key.parent(pages.program)
    return None


def _keys_of(rows: RowSource, listed: n.Expr) -> n.Expr:
    return pipe(listed, "map", rows.function(rows.field(rows.keys[0])))
