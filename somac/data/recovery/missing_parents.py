"""Names the rows that rejected ones refer to, and that the service no longer has."""

import shlex
from collections.abc import Callable, Iterator, Mapping, Sequence

import trio

from somart.core.base import limits
from somart.core.storage.value_codec import encode
from somart.core.values import Value, text
from somart.data_commands.recovered_rows import Outcome
from somart.data_commands.row_import import ImportRequest, ImportResponse
lazy from somart.core.executor.app import App

from ...frontend.declarations.foreign_keys import KEY
from .copied_tables import CopiedTable, Reference, key_text


def missing_parent_remedies(
    app: App,
    tables: Sequence[CopiedTable],
    outcomes: Mapping[tuple[str, str], Outcome],
    send: Callable[[ImportRequest], ImportResponse],
) -> Iterator[str]:
    """Say how to bring back each such row, such as the account of a tenant's owner."""
    parents: dict[tuple[str, str], tuple[Value, bool]] = {}
    for table in tables:
        for reference in table.references:
            path, parent = reference.rule.referring_path, reference.parent.name
            names = [
                table.value_at(path, key, row.value)
                for key, (visible, row) in table.selected.items()
                if outcomes[table.name, key_text(visible)] == "rejected"
            ]
            for key, is_copied in _parents_named(app, reference, names):
                if (parent, key_text(key)) not in outcomes:
                    parents[parent, key_text(key)] = key, is_copied
    for (parent, shown), (key, is_copied) in list(parents.items())[: limits.IMPORT_ROWS]:
        if not send(ImportRequest("has", rows=[encode([[parent, key, None]])[1]])).unchanged:
            remedy = "neither the backup nor history has it, so add it with `soma eval --write`"
            if is_copied:
                remedy = f"recover it with `--into {parent} --key {shlex.quote(shown)}`"
            yield (
                f"rejected rows refer to {parent} {shown}, which no longer exists: {remedy}, and"
                " repeat this command. Or pass --defer-rules, and then correct those references"
            )


def _parents_named(app: App, reference: Reference, names: list[Value]) -> list[tuple[Value, bool]]:
    """Return the keys of the rows that a foreign key names, and whether the copy has each."""
    rule, parent = reference
    wanted = {text(name): name for name in names if name is not None}
    target = (rule.target_field or KEY).split(".")
    copied = []

    async def note_parent(key: str, value: Value) -> bool:
        if wanted.pop(text(parent.value_at(target, key, value)), None) is not None:
            copied.append((parent.visible_key(key), True))
        return False

    if wanted:
        trio.run(parent.select, app, note_parent)
    others = wanted.values() if target == [KEY] else ()
    return copied + [(key, False) for key in others]
