"""Finds the stored claims that another version would misread. No I/O.

Jobs and workflow runs store the claims of their caller under the stored names of the fields.
Sessions and tokens have them as JSON, under the wire names.
"""

from collections.abc import Iterator
from dataclasses import replace
from functools import partial

from ..model.stored_types import StoredRecord, StoredSum, StoredTypes, TypeName, parse_type
from ..model.workflow_spec import RUNTIME
from ..storage.rows import Key
from ..values import Value
from .difference import Difference, Impact
from .model import Schema
from .type_changes import TypeChange, TypeChanges, ValueTest

_REQUEST = "Request"
_RETYPED = TypeChange("they had no declared type", is_legacy=True)


def claim_differences(old: Schema, new: Schema, table: str) -> Iterator[Difference]:
    """Yield the differences for the callers in an outbox, or of the runs in a workflow's slot."""
    has_policies = bool(new.access and new.access.policies)
    has_requests = any(_REQUEST in old.handlers[name].types for name, _ in old.tables[table].calls)
    if not ((has_policies or has_requests) and (types := _claim_types(old, new))):
        return
    suffix = RUNTIME if old.tables[table].workflow else ""
    changes = TypeChanges(old.types, new.types).with_tests(*types, _RETYPED)
    for change, affects in changes:
        if _breaks_claims(change):
            text = f"{new.tables[table]}: the stored claims do not fit, because {change.text}"
            yield Difference(
                table,
                change.impact,
                text,
                change.fix,
                "let those that exist end first",
                partial(_has_claims, affects, has_policies),
                change.is_legacy,
                subject=change.subject,
                table_suffix=suffix,
                can_wait=False,
            )


def session_changes(old: Schema, new: Schema) -> list[TypeChange]:
    """Return why a version would reject or misread the sessions and tokens of another."""
    if not (types := _claim_types(old, new)):
        return []
    changes = TypeChanges(_as_sent(old.types), _as_sent(new.types)).between(*types, _RETYPED)
    return [x for x in changes if _breaks_claims(x) or x.impact == Impact.NEW_CONSTRAINT]


def _breaks_claims(change: TypeChange) -> bool:
    """A removed claim is harmless, unless it seems renamed: the new one would be absent."""
    if change.impact == Impact.ORPHANED_DATA:
        return change.fix is not None
    return change.impact in (Impact.MISREAD_DATA, Impact.UNSUPPORTED_VALUE)


def _name_of_claims(schema: Schema) -> str:
    """Return the declared type of the claims, or "" if the program takes any."""
    if schema.access:
        return schema.access.claims
    return "Claims" if "Claims" in schema.types.records else ""


def _claim_types(old: Schema, new: Schema) -> tuple[TypeName, TypeName] | None:
    """Return the old and the new type of the claims, unless the new version takes any."""
    before, after = _name_of_claims(old), _name_of_claims(new)
    return (parse_type(before), parse_type(after)) if after else None


def _has_claims(affects: ValueTest, has_policies: bool, _key: Key, row: Value) -> bool:
    """Return whether a row's caller, or a request among its arguments, has affected claims."""
    if type(row) is not dict:
        return False
    values = [*row.get("args", ()), row.get("caller") if has_policies else None]
    callers = (x for x in values if type(x) is dict and x.keys() >= {"user", "roles", "claims"})
    return any(caller["user"] is not None and affects(caller["claims"]) for caller in callers)


def _as_sent(types: StoredTypes) -> StoredTypes:
    """Return types that are stored under their wire names. JSON does not name a type."""

    def record(owner: str, declared: StoredRecord, stored: str) -> StoredRecord:
        names = types.options(owner).names
        fields = (replace(x, stored=names.get(x.name, x.name)) for x in declared.fields)
        return replace(declared, stored=stored, fields=(*fields,))

    def variants(name: str, declared: StoredSum) -> StoredSum:
        own = (record(f"{name}.{x.name}", x, x.wire_name) for x in declared.variants)
        return StoredSum("", (*own,))

    records = {name: record(name, declared, "") for name, declared in types.records.items()}
    sums = {name: variants(name, declared) for name, declared in types.sums.items()}
    return replace(types, records=records, sums=sums)
