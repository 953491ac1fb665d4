"""Finds the rows of a tenant, by the program's `tenant` declaration or by its foreign keys."""

from collections.abc import Container, Sequence

from somart.core.values import Value, text
lazy from somart.core.executor.app import App

from ...frontend import nodes as n
from ...frontend.declarations.foreign_keys import KEY
from ...frontend.declarations.tenant_roles import tenant_declarations
from ...frontend.declarations.tenant_slots import tenant_path
from ...frontend.program import Program, slots_of
from ...resolve.code.effects import effects_of
from .copied_tables import CopiedTable, Reference, RowTest, reached_from

_Link = tuple[list[str], CopiedTable, str]
"""The path of a value that names a row of a table, by its key or by a field."""


def declared_tenants(program: Program, tables: Sequence[CopiedTable]) -> CopiedTable | None:
    """Return the slot whose keys the program declares to be its tenants."""
    names = [f".{cell.name}.{tenant.slot}" for cell, tenant in tenant_declarations(program)]
    return next((table for table in tables if f".{table.name}".endswith(tuple(names))), None)


class TenantRows:
    """How the rows of `tables` belong to those of `root`.

    `assumed` lists the fields that are taken for the tenant only because of their names.
    """

    def __init__(self, program: Program, tables: Sequence[CopiedTable], root: CopiedTable) -> None:
        self._root = root
        self._tables = [table for table in tables if table is not root]
        self._links = {table: [*map(_link, _owners(table))] for table in self._tables}
        self.assumed: list[str] = []
        if root is declared_tenants(program, tables):
            self._apply_declarations(program)
        else:
            self._match_field_names(program)

    def _apply_declarations(self, program: Program) -> None:
        for cell in program.all_cells:
            marked = (slot for slot in slots_of(cell).values() if slot.tenant)
            for slot in marked:
                path = tenant_path(slot)
                for table in self._tables:
                    if f".{table.name}".endswith(f".{cell.name}.{slot.name}"):
                        self._links[table] = [(path.split("."), self._root, KEY)] if path else []

    def _match_field_names(self, program: Program) -> None:
        """If `notes.org` refers to the tenants, so does `invitations.org` without a foreign key."""
        usual = {
            path[0]: target
            for links in self._links.values()
            for path, parent, target in links
            if parent is self._root and len(path) == 1 and path != ["id"]
        }
        shared = reached_from(self._root)  # such as the account that owns an organisation
        for table in self._tables:
            if table in shared or any(key.parent is self._root for key in table.references):
                continue
            referring = {key.rule.referring_path[0] for key in table.references}
            paths = {name: name for name in table.fields if name in usual}
            if not paths and self._root not in reached_from(table):
                paths = _named_keys(program, table, usual)
            for path, name in paths.items():
                if path not in referring:
                    self._links[table].append(([path], self._root, usual[name]))
                    self.assumed.append(f"{table.name}.{path}")

    def linked(self) -> set[CopiedTable]:
        """Return the tables that can have rows of a tenant."""
        linked = {self._root}
        while added := {*self._children(linked)} - linked:
            linked |= added
        return linked

    def tenants_of_selected(self) -> set[str]:
        """Return the keys of the root that the selected rows of other tables name."""
        return {
            name
            for table, links in self._links.items()
            for path, parent, target in links
            if parent is self._root and target == KEY
            for name in _names(table, ".".join(path))
        }

    def with_unknown_tenants(self, has_single_use_keys: bool) -> list[str]:
        """Return the tables whose selected rows may reach a new tenant, other than by its key.

        They refer to a unique field of the root, which is free after a deletion, or only to a row
        that is not recovered with them.
        """
        linked, names = self.linked(), []
        for table, links in self._links.items():
            targets = {target for _, parent, target in links if parent is self._root}
            has_other_parent = any(
                parent in linked and not self._has_parents(table, path, parent, target)
                for path, parent, target in links
            )
            is_indirect = has_other_parent and not (targets or has_single_use_keys)
            if table.selected and (is_indirect or targets - {KEY}):
                names.append(table.name)
        return names

    @staticmethod
    def _has_parents(table: CopiedTable, path: list[str], parent: CopiedTable, target: str) -> bool:
        """Return whether the rows to which the selected ones refer are selected too."""
        return _names(table, ".".join(path)) <= {text(None), *_names(parent, target)}

    def _children(self, parents: set[CopiedTable]) -> list[CopiedTable]:
        return [x for x in self._tables if any(link[1] in parents for link in self._links[x])]

    async def select(self, app: App) -> None:
        """Select the rows that belong to the selected ones of the root."""
        pending = set(self._children({self._root}))
        while pending:
            table = min(pending, key=self._tables.index)  # parents first, so most are read once
            pending.remove(table)
            if await table.select(app, self._test(table)):
                pending.update(self._children({table}))

    def _test(self, table: CopiedTable) -> RowTest:
        links = [(path, x, _names(x, target)) for path, x, target in self._links[table]]

        async def belongs(key: str, value: Value) -> bool:
            matches = [
                (parent, text(name) in names)
                for path, parent, names in links
                if (name := table.value_at(path, key, value)) is not None
            ]
            # A row that names another tenant stays there, whatever else it refers to.
            direct = [is_match for parent, is_match in matches if parent is self._root]
            return any(direct or (is_match for _, is_match in matches))

        return belongs


def _named_keys(program: Program, table: CopiedTable, names: Container[str]) -> dict[str, str]:
    """Return the parts of a key that always have one of some names, as in `set((org, kind), n)`."""
    named: dict[str, str] = {}
    others: set[str] = set()
    effects = effects_of(program)
    for write in effects.in_bodies(effects.graph.bodies):
        if write.slot is None or write.name != "set" or not write.args:
            continue
        cell, slot = write.slot
        if not f".{table.name}".endswith(f".{cell.name}.{slot.name}"):
            continue
        parts = {KEY: write.args[0]}
        if isinstance(key := write.args[0], n.ListLit):
            parts = {f"{KEY}[{position}]": part for position, part in enumerate(key.items)}
        for path, part in parts.items():
            if isinstance(part, n.Name | n.Field) and part.name in names:
                named[path] = part.name
            else:
                others.add(path)
    return {path: name for path, name in named.items() if path not in others}


def _owners(table: CopiedTable) -> list[Reference]:
    """A row that outlives its parent through `set_null` does not belong to it."""
    return [reference for reference in table.references if not reference.rule.sets_null]


def _link(reference: Reference) -> _Link:
    return reference.rule.referring_path, reference.parent, reference.rule.target_field or KEY


def _names(table: CopiedTable, target: str) -> set[str]:
    """Return the keys of the selected rows, or their values of a field."""
    rows = table.selected.items()
    return {text(table.value_at(target.split("."), key, row.value)) for key, (_, row) in rows}
