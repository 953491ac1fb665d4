"""Finds the links to recovered rows that `set_null` has cleared, which a recovery leaves cleared.

The referring row may have been edited or linked again since, so only a person can decide.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from somart.core.values import Value, text
from somart.data_commands.recovered_rows import Outcome
lazy from somart.core.executor.app import App

from ...frontend.declarations.foreign_keys import KEY
from .copied_tables import CopiedTable, Reference, copied_tables, key_text, listed


class NullableLink(NamedTuple):
    """A field of a row in the backup that refers to a selected row through `set_null`."""

    table: str
    key: str
    field: str
    parent_table: str
    parent_key: str


async def nullable_links(app: App, selected: Sequence[CopiedTable]) -> list[NullableLink]:
    """Return the links that the deletion of the selected rows would clear."""
    parents = {table.name: table for table in selected}
    links = []
    for table in copied_tables(app):
        for rule, parent in table.references:
            if rule.sets_null and parent.name in parents:
                links += await _links_of(app, table, Reference(rule, parents[parent.name]))
    return links


async def _links_of(app: App, table: CopiedTable, reference: Reference) -> list[NullableLink]:
    rule, parent = reference
    target = (rule.target_field or KEY).split(".")
    parent_keys = {
        text(parent.value_at(target, key, row.value)): key_text(visible)
        for key, (visible, row) in parent.selected.items()
    }
    field = ".".join(rule.referring_path)
    links = []

    async def note_link(key: str, value: Value) -> bool:
        name = table.value_at(rule.referring_path, key, value)
        if name is not None and text(name) in parent_keys:
            shown = key_text(table.visible_key(key))
            links.append(
                NullableLink(table.name, shown, field, parent.name, parent_keys[text(name)])
            )
        return False

    await table.select(app, note_link)
    return links


def cleared_link_warnings(
    links: Sequence[NullableLink], outcomes: Mapping[tuple[str, str], Outcome]
) -> Iterator[str]:
    """Describe the links whose target has come back without the row that referred to it."""
    cleared = defaultdict[tuple[str, str], list[str]](list)
    for link in links:
        is_intact = outcomes.get((link.table, link.key)) in ("stored", "unchanged")
        if outcomes.get((link.parent_table, link.parent_key)) == "stored" and not is_intact:
            cleared[link.table, link.field].append(f"{link.key} -> {link.parent_key}")
    for (table, field), pairs in cleared.items():
        shown = listed(pairs)
        yield (
            f"{table}.{field}: links that `set_null` may have cleared are not recovered: {shown};"
            f" set them again, or recover those rows with --into {table} --where … --existing"
            " replace, which also undoes their later changes"
        )
