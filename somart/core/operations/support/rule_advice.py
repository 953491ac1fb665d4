"""Says what an operator can do on the support page about a rule that has rejected a write."""

from typing import NamedTuple

from ...executor.audit.slot_view import Fields, SlotView
from ...model.rule_spec import FIXED_TENANT, FOREIGN_KEY, TENANT_REFERENCE, RuleSpec
from ...values import Value
from .foreign_keys import ForeignKeys, Link
lazy from ...executor.app import App


class Advice(NamedTuple):
    """An error, the messages for the `fields` at fault, and `links` to what can be changed."""

    error: str
    fields: dict[str, str]
    links: list[Link]


def advice_on(app: App, title: str, view: SlotView, key: Value, fields: Fields) -> Advice:
    """Explain a violation by the row with these masked `fields`, as written or as deleted."""
    assert app.rules is not None
    foreign_keys = ForeignKeys(app, view)
    parents = foreign_keys.parents(key, fields)
    for reference in foreign_keys.outgoing:
        if reference.title == title:
            problem, link = f"{reference.parent.name} has no such row", parents.get(reference.path)
            error = f"the row refers to a missing row of {reference.parent.name}"
            return Advice(
                f"{error}: choose another, or add or restore that one first",
                {reference.path.partition(".")[0]: problem},
                [link] if link else [],
            )
    rule = next((rule for rule in app.rules.declared.values() if rule.title == title), None)
    if rule is None:
        return Advice(f"this would violate the {title}", {}, [])
    if rule.kind == FIXED_TENANT:
        error = "a row cannot move to another tenant: add a row there, and delete this one"
        return Advice(error, {rule.referring_path[0]: "this field cannot be changed"}, [])
    if rule.kind == TENANT_REFERENCE:
        error = "a row can refer only to rows of its own tenant: choose one of those"
        return Advice(error, {}, [])
    read = _fields_read(app, rule)
    links = []
    for slot, names in read.items():
        related = [link for link in parents.values() if link["slot"] == slot]
        links += [{**link, "fields": names} for link in related or [{"slot": slot}]]
    if rule.kind == FOREIGN_KEY:
        return Advice(f"other rows still need this one ({title}): change them first", {}, links)
    error = f"this would violate the {title}"
    return Advice(f"{error}: first change the rows that it reads" if links else error, {}, links)


def _fields_read(app: App, rule: RuleSpec) -> dict[str, list[str]]:
    """Return the slots that a rule reads, each with the fields that matter if those are known."""
    views = {view.decl.table: view for view in app.edit_log.views.values()}
    fields: dict[str, set[str]] = {}
    for read in (read for part in rule.parts for read in part.reads):
        if view := views.get(read.table):  # otherwise it is a state machine
            fields.setdefault(view.name, set()).update(filter(None, read.uses or ()))
    return {slot: sorted(names) for slot, names in fields.items()}
