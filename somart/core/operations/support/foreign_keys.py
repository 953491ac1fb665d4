"""The links between rows that a program's foreign keys define, in both directions."""

from typing import Any, NamedTuple

from ...base.secret_text import MASK
from ...executor.audit.slot_view import KEY, Fields, SlotView, display_text, value_at
from ...model.rule_spec import FOREIGN_KEY, RuleSpec
from ...values import Value
lazy from ...executor.app import App

Link = dict[str, Any]
"""A `slot`, with the `key` of one row or the `filters` that select some."""


class ForeignKey(NamedTuple):
    """The part of a `child` row at `path` refers to the `parent` row that has it at `target`."""

    title: str
    child: SlotView
    path: str
    parent: SlotView
    target: str
    rule: RuleSpec


class ForeignKeys:
    """The foreign keys from and to one slot."""

    def __init__(self, app: App, view: SlotView) -> None:
        declared = _declared(app)
        self.outgoing = [reference for reference in declared if reference.child is view]
        self.incoming = [reference for reference in declared if reference.parent is view]

    def parents(self, key: Value, fields: Fields) -> dict[str, Link]:
        """Return the links to the rows that a masked row refers to, by the referring path."""
        links = {}
        for _, _, path, parent, target, _ in self.outgoing:
            if link := _link(parent, target, value_at(path, key, fields)):
                links[path] = link
        return links

    def children(self, key: Value, fields: Fields, only: str = "") -> list[Link]:
        """Return the links to the rows that refer to a masked row, by `only` one foreign key."""
        links = []
        for title, child, path, _, target, _ in self.incoming:
            if only in ("", title) and (link := _link(child, path, value_at(target, key, fields))):
                links.append(link)
        return links


def _link(view: SlotView, path: str, value: Value) -> Link | None:
    shown = display_text(value)
    if shown in (None, MASK) or (view.slot.rules.encrypted and not path.startswith(KEY)):
        return None
    if path == KEY:
        return {"slot": view.name, "key": shown}
    return {"slot": view.name, "filters": [[path, "is", shown]]}


def _declared(app: App) -> list[ForeignKey]:
    if app.rules is None:
        return []
    views = {view.slot.table: view for view in app.edit_log.views.values()}
    references = []
    for rule in app.rules.declared.values():
        if rule.kind == FOREIGN_KEY:
            tables = [app.rules.sources[read.table][0].table for read in rule.parts[0].reads]
            path, target = ".".join(rule.referring_path), rule.target_field or KEY
            child, parent = views[tables[0]], views[tables[-1]]
            references.append(ForeignKey(rule.title, child, path, parent, target, rule))
    return references
