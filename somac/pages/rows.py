"""The rows of a table or a lookup: the query that lists them, and the way back to one of them."""

from collections.abc import Collection, Sequence
from copy import copy
from dataclasses import replace
from functools import reduce

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.declarations.foreign_keys import KEY, fields_of
from ..frontend.declarations.route_paths import PLACEHOLDER
from ..workflows import syntax as s
from .cell_pages import CellPages
from .declared_types import Variables
from .syntax import InvalidPage, interpolated, names_in, options_of, pipe, unknown_field

_ID = "id"


class RowSource:
    """`[options] for row in source where condition`, among `variables`. Raises InvalidPage."""

    def __init__(
        self,
        pages: CellPages,
        rows: n.PageRows,
        variables: Variables,
        page: n.Page | None,
        **examples: str,
    ) -> None:
        self._pages, self._rows = pages, rows
        self.name = n.Name(rows.row.name, span=rows.row.span)
        self.row = rows.row.name
        self.options = options_of(
            rows.options, pages.report, key="(id)", all_tenants="", **examples
        )
        self.slot = pages.types.slot(rows.source, variables)
        self.all: n.Expr = s.field(rows.source, "values") if self.slot else rows.source
        self.type = s.item_of(pages.types.of(self.all, variables))
        self.fields = pages.types.fields(self.type)
        self.holders = [self.slot] if self.slot else pages.types.slots_with(self.type)
        """The slots that the rows may come from."""
        self.prefix = ""
        """What precedes the names in the query that belong to this table."""
        self.finder = ""
        """The handler that finds a row by its key, once a button has added it."""
        self.keys = self.named("key") or [_ID]
        self._tests = [*filter(None, [rows.condition])]
        self._keep_to_tenant(pages, variables, page)

    def named(self, word: str, also: Collection[str] = (), types: Sequence[str] = ()) -> list[str]:
        """Return the fields that an option names, and report the invalid ones.

        It takes the fields with one of the `types`, by default any, and the names in `also`.
        """
        names = []
        for position, argument in enumerate(self.options.get(word, ())):
            name, _, order = argument.value.partition(" ")
            with self._pages.recovering():
                if order and (word != "sort" or position):
                    fix = "remove it; a click on a heading reverses the order"
                    raise InvalidPage("only the first field of `sort` takes `desc`", argument, fix)
                if "." in name:
                    fix = f"write `{name.partition('.')[0]}`, which has the label of its lookup"
                    raise InvalidPage("only `search` takes the field of a field", argument, fix)
                if self.fields and name not in (*self.fields, *also):
                    raise unknown_field(self.type, name, [*self.fields, *also], argument)
                if self.fields and types and self.field_type(name).name not in types:
                    message = (
                        f"`{word}` cannot take '{name}', which is {self.field_type(name).name}"
                    )
                    raise InvalidPage(message, argument, f"it takes {', '.join(types)}")
                names.append(name)
        return names

    def field(self, name: str) -> n.Field:
        return s.field(self.row, name)

    def field_type(self, name: str) -> n.TypeRef:
        return s.plain(self.fields[name].type) if name in self.fields else s.ANY

    def function(self, body: n.Expr) -> n.Lambda:
        return n.Lambda(self.row, body, span=self._rows.row.span)

    def where(self, rows: n.Expr, test: n.Expr) -> n.Expr:
        return pipe(rows, "filter", self.function(test))

    def query(self, among: n.Expr | None = None) -> n.Expr:
        """Return the rows of the page's tenant that meet the condition, or those `among` some."""
        return reduce(self.where, self._tests, among or self.all)

    def without_condition(self) -> RowSource:
        """Return the same rows, whether or not they meet the `where`."""
        rows = copy(self)
        rows._tests = [test for test in self._tests if test is not self._rows.condition]
        return rows

    # --- keys ---

    @property
    def has_key(self) -> bool:
        return "key" in self.options or _ID in self.fields

    def key_types(self) -> dict[str, n.TypeRef]:
        """Return the fields of the key, with the types that `row_with` takes for them."""
        if self.fields and not self.has_key:
            message = f"{self.type.name} has no field `{_ID}` by which to find a row again"
            raise InvalidPage(message, self._rows, "name the fields of its key: `[key(org, user)]`")
        return {name: self.field_type(name) if self.fields else s.STRING for name in self.keys}

    def single_key(self, user: str) -> n.TypeRef:
        """Return the type of the key, which must suit a control of some `user`."""
        key, *others = self.key_types().values()
        if others or key.name not in ("Int", "String", "UUID"):
            message = f"the key of {user} must be one Int, String or UUID"
            fix = "name one field that tells these rows apart: `[key(user)]`"
            raise InvalidPage(message, self._rows, fix)
        return key

    @property
    def has_key_of_slot(self) -> bool:
        """Whether one field of a row is its key in its slot."""
        return len(self.keys) == 1 and self._is_key_of_slot()

    def stored(self, key: s.Operand) -> n.Expr:
        """Return the row of the slot with a key, or `()`."""
        return s.method(self._rows.source, "get", key)

    def anchor(self, with_prefix: bool = False) -> n.Expr:
        """Return the `id` of a row in its table, or with the prefix that of its element."""
        if not self.has_key and self.fields:
            return s.text("")
        parts: list[str | n.Expr] = [f"row-{self.prefix}" if with_prefix else ""]
        for name in self.keys:
            parts += (self.field(name), "-")
        return interpolated(parts[:-1])

    def row_with(self, key: list[s.Operand], otherwise: n.Stmt) -> s.Lines:
        """Return the code that binds the row with a key, or runs `otherwise` if none is listed."""
        tests: list[n.Expr] = []
        for name, wanted in zip(self.keys, key, strict=True):
            value = self.field(name) if self.fields else s.call("to_string", self.field(name))
            tests.append(s.equal(value, wanted))
        is_wanted = reduce(s.both, tests)
        if not self._is_key_of_slot():
            # If a key fits several rows, nobody can tell which of them the user has meant.
            return [
                s.let("_matches", pipe(self.where(self.query(), is_wanted), "take", n.Int(2))),
                s.let("_match", pipe("_matches", "first")),
                s.when(s.is_absent("_match"), [otherwise]),
                s.when(s.binary(s.call("len", "_matches"), ">", n.Int(1)), [otherwise]),
                n.Let(self.row, n.Name("_match"), span=self._rows.row.span),
            ]
        stored_key = n.ListLit(tuple(map(s.expr, key)), is_tuple=True) if key[1:] else key[0]
        return [
            n.Let(self.row, self.stored(stored_key), span=self._rows.row.span),
            s.when(s.is_absent(self.row), [otherwise]),
            s.when(s.negated(reduce(s.both, self._tests, is_wanted)), [otherwise]),
        ]

    @property
    def likely_slot_key(self) -> list[str]:
        """The fields that probably make up a row's key in its slot, among those in its address."""
        guesses = self.keys, [self._pages.tenant, *self.keys]
        return next(filter(self._fits_slot_key, guesses), []) if self.fields else []

    def _is_key_of_slot(self) -> bool:
        if _ID in self.fields and len(self.keys) == 1 and self.keys != [_ID]:
            return False  # the slot's key is probably `id`, whatever the type of this one
        return self._fits_slot_key(self.keys)

    def _fits_slot_key(self, fields: list[str]) -> bool:
        if self.slot is None or len(self.slot.type.args) != 2:
            return False
        key = self.slot.type.args[0]
        parts = key.args if key.name == n.TUPLE else (key,)
        return [s.plain(part) for part in parts] == [*map(self.field_type, fields)]

    # --- tenants ---

    def _keep_to_tenant(self, pages: CellPages, variables: Variables, page: n.Page | None) -> None:
        """Compare the tenant of a slot's rows with the page's, before any steps of a pipe.

        The page hides other rows anyway. This test selects the index, and also applies to the
        rows of a helper that leaves the tenant.
        """
        read = self.all
        while type(read) is n.Call and read.args and not pages.types.handler(read.name):
            read = read.args[0]
        slot = pages.types.slot(read.target, variables) if isinstance(read, n.Field) else None
        if "all_tenants" in self.options:
            return
        if slot is None:  # the rows come from a helper or a variable
            if pages.tenant in variables and self._has_tenant_field(pages.tenant, variables):
                self._tests.insert(0, s.equal(self.field(pages.tenant), pages.tenant))
            elif pages.tenant in variables:
                self._require_selection(pages, page)
            return
        marks = (prop for prop in slot.properties if prop.name == n.TENANT)
        path = next((x.value for mark in marks for x in mark.args[:1] if type(x) is n.Str), None)
        if path is None:
            return
        names = None if path.startswith(KEY) else fields_of(path)
        if pages.tenant not in variables:
            used = {node.name for node in walk(self._rows) if isinstance(node, n.Field)}
            if (names or [pages.tenant])[-1] in used:  # the author selects the tenant
                return
            message = f"this would list the rows of '{slot.name}' of all the user's tenants"
            fix = f"give the page a variable `{pages.tenant}`, or write `[all_tenants]`"
            raise InvalidPage(message, self._rows.source, fix)
        if not names and pages.tenant not in pages.types.fields(s.item_of(slot.type)):
            message = f"the rows of '{slot.name}' have no field with their tenant"
            fix = f"add the field `{pages.tenant}`, or list them with a handler"
            raise InvalidPage(message, self._rows.source, fix)
        test = s.equal(reduce(s.field, names or [pages.tenant], s.expr(self.row)), pages.tenant)
        if read is self.all:
            self._tests.insert(0, test)
        else:
            self.all = self._filtered_first(self.all, read, test)

    def _require_selection(self, pages: CellPages, page: n.Page | None) -> None:
        """Reject rows of a tenant's slot that depend on neither the tenant nor the page's path."""
        code: list[n.Node] = [self._rows.source, *self._tests]
        lets = [node for node in walk(page.body) if isinstance(node, n.Let)] if page else []
        for let in reversed(lets):
            if let.name in names_in(code):
                code.append(let.value)
        in_path = PLACEHOLDER.findall(page.routes[0].path) if page else []
        if names_in(code).isdisjoint([pages.tenant, *in_path]) and (
            slot := pages.tenant_slot_in(code)
        ):
            message = f"this would read the rows of '{slot.name}' of all the user's tenants"
            fix = f"select them by `{pages.tenant}`, or write `[all_tenants]`"
            raise InvalidPage(message, self._rows.source, fix)

    def _has_tenant_field(self, tenant: str, variables: Variables) -> bool:
        own = variables[tenant].name
        return tenant in self.fields and own in (s.ANY.name, self.field_type(tenant).name)

    def _filtered_first(self, rows: n.Expr, read: n.Expr, test: n.Expr) -> n.Expr:
        if rows is read:
            return self.where(read, test)
        assert isinstance(rows, n.Call)
        return replace(rows, args=(self._filtered_first(rows.args[0], read, test), *rows.args[1:]))
