"""Finds the rows whose streamed files a new version could not keep (design/files.md). No I/O."""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from functools import partial

from ..backends.placement import STRONG
from ..model.retry_policy import DONE
from ..model.stored_types import ANY, StoredTypes, TypeName, parse_type
from ..model.workflow_spec import RUNTIME
from ..storage.rows import Key
from ..values import Value
from ..values.file_references import referenced_files
from .difference import Difference, Impact
from .model import JOBS, SLOT, Schema
from .type_changes import admits_any

STREAMED_FILES = "streamed files"
"""The subject of these differences. No migration settles one, as it would move the references."""

MISPLACES_FILES = (Impact.UNREPLICATED_FILES, Impact.VERSIONED_FILES)
"""The impacts of a slot's new properties. They concern only the files that it has already."""

_SHARE = "use `consistency: strong` or PostgreSQL, or delete those rows with the previous version"
_UNVERSIONED = "move the files to a slot that is not `versioned`, with the previous version"
_KEEP = "keep `max_body` on a route with a `File`, or delete those rows with the previous version"


def file_differences(old: Schema, new: Schema, name: str) -> Iterator[Difference]:
    """Yield the differences for the streamed files in a table of `old`."""
    if not old.types.streams_files:
        return
    before = old.tables[name]
    is_used = name in new.tables or name in new.migrated(old.migrations)
    if is_used and not new.types.streams_files:
        loss = "a version without `max_body` would lose streamed files"
        if _may_hold_files(old, _row_types(old, name)):
            yield _difference(name, Impact.UNSUPPORTED_VALUE, f"{before}: {loss}", _KEEP)
        if _may_hold_files(old, _part_types(old, name)):
            text = f"an `all` in {before}: {loss}"
            yield _difference(name, Impact.UNSUPPORTED_VALUE, text, _KEEP, RUNTIME)
    elif name in new.tables and _may_hold_files(old, _row_types(old, name)):
        if _may_diverge(new, name) and not _may_diverge(old, name):
            text = f"{before}: without PostgreSQL, other nodes would not get its streamed files"
            yield _difference(name, Impact.UNREPLICATED_FILES, text, _SHARE)
        if _has_property(new, name, "versioned") and not _has_property(old, name, "versioned"):
            text = f"{before}: as `versioned`, it could not change rows with streamed files"
            yield _difference(name, Impact.VERSIONED_FILES, text, _UNVERSIONED)


def _difference(name: str, impact: Impact, text: str, advice: str, suffix: str = "") -> Difference:
    has_file = partial(_has_file, name + suffix)
    difference = Difference(name, impact, text, advice=advice, affects=has_file)
    return replace(difference, subject=STREAMED_FILES, table_suffix=suffix)


def _has_property(schema: Schema, name: str, wanted: str) -> bool:
    declared = (schema.declarations or {}).get(name)
    return declared is not None and wanted in declared.properties


def _may_diverge(schema: Schema, name: str) -> bool:
    """Return whether an embedded cluster replicates a slot without consensus."""
    table = schema.tables[name]
    scale, is_local = schema.scales.get(table.cell), _has_property(schema, name, "local")
    return table.kind == SLOT and scale is not None and scale.consistency != STRONG and not is_local


def _row_types(schema: Schema, name: str) -> list[str]:
    """Return the types of what a table stores. A job stores its result for its callback."""
    table = schema.tables[name]
    if table.kind == JOBS:
        return _parameter_types(schema, (x + end for x, _ in table.calls for end in ("", DONE)))
    return [str(parse_type(table.type).row)] if table.kind == SLOT else []


def _part_types(schema: Schema, name: str) -> list[str]:
    """Return the types of the arguments, items and results that a workflow's fan-outs store."""
    flow = schema.tables[name].workflow
    steps = flow.steps if flow else ()
    results = [step.result for step in steps if step.result]
    items = [ANY.name for step in steps if step.keeps_parts]
    return [*results, *items, *_parameter_types(schema, (step.callee for step in steps))]


def _parameter_types(schema: Schema, handlers: Iterable[str]) -> list[str]:
    return [*schema.handlers[x].types for x in handlers if x in schema.handlers]


def _may_hold_files(schema: Schema, declared: Iterable[str]) -> bool:
    types, kinds = schema.types, map(parse_type, declared)
    return any(_has_content(types, kind) or admits_any(types, kind) for kind in kinds)


def _has_content(types: StoredTypes, declared: TypeName) -> bool:
    """Return whether a type has a `File`, or a record that may have replaced one in a deploy."""
    records = (types.records[x.name] for x in types.reachable(declared) if x.name in types.records)
    fields = (*record.fields for record in records)
    return any(field.stored == "content" and field.declared.name == "Bytes" for field in fields)


def _has_file(table: str, _key: Key, value: Value) -> bool:
    return any(referenced_files(value, in_strings="#" in table))
