"""The checks of slot properties: their names, their arguments and their combinations."""

from collections.abc import Iterator

from somart.core.base.units import format_duration

from ...frontend import nodes as n
from ...frontend.base.spelling import misspelt, nearest
from ...frontend.catalogue.annotations import Target, annotations_of
from ...frontend.declarations.foreign_keys import ARROW, REFERENCES
from ...frontend.diagnostics import Diagnostic, Severity
from ...frontend.expansion.builtin_types import formatted_types, tuple_key
from ...frontend.program import Program, sections
from ...frontend.syntax.foreign_syntax import library_hint
from ...resolve.annotations.slot_properties import (
    INDEXED,
    PROPERTIES,
    UNIQUE,
    excludes,
)

EVICTION = ("lru", "lfu", "fifo", "random")
TIMES = ("ttl", "retain", "expire_existing")
COUNTS = ("capacity", "max_key_bytes", "max_value_bytes", "max_element_bytes", "max_instances")


def check_slots(cell: n.Cell) -> Iterator[Diagnostic]:
    """Check the properties of each slot of `cell`."""
    for memory in sections(cell, n.Memory):
        for slot in memory.slots:
            yield from _unknown(slot)
            yield from _contradictions(slot)
            yield from _implications(slot)
            yield from _requirements(slot)
            yield from _lifetimes(slot)


def _unknown(slot: n.Slot) -> Iterator[Diagnostic]:
    for prop in slot.properties:
        if prop.name in PROPERTIES:
            if problem := wrong_value(prop, slot.name):
                yield problem
        elif prop.name == n.TENANT:  # with a declaration, loading has taken it out
            message = f"`tenant` does not protect '{slot.name}': the program declares no tenant"
            fix = "write `tenant org in orgs { … }` in the cell whose slot holds the tenants"
            yield Diagnostic("W101", Severity.ERROR, message, prop.span, fix=fix)
        elif near := misspelt(prop.name, PROPERTIES):
            yield misspelt_property(prop.name, near, f"'{slot.name}'", prop)
        else:
            unknown = Diagnostic(
                "W101",
                Severity.ERROR,
                f"unknown property '{prop.name}' on '{slot.name}'",
                prop.span,
                fix=_unknown_property_fix(prop.name, slot),
            )
            removed = library_hint(f"annotation.{prop.name}")
            yield removed.added_to(unknown) if removed else unknown


def _unknown_property_fix(name: str, slot: n.Slot) -> str:
    known = annotations_of(Target.SLOT)
    if near := misspelt(name, known):
        return f"write `{known[near].example}`"
    return f"remove `{name}` from slot '{slot.name}'"


def misspelt_property(word: str, near: str, owner: str, node: n.Node) -> Diagnostic:
    """Return the error for a misspelled property, which would silently have no effect."""
    return Diagnostic(
        "E105",
        Severity.ERROR,
        f"unknown property '{word}' on {owner} (did you mean '{near}'?)",
        node.span,
        "invalid_properties",
        fix=f"write `{near}`",
    ).about(word, near)


def _contradictions(slot: n.Slot) -> Iterator[Diagnostic]:
    props = slot.properties
    for i, first in enumerate(props):
        for second in props[i + 1 :]:
            if excludes(first.name, second.name):
                dropped = "ephemeral" if "ephemeral" in (first.name, second.name) else second.name
                yield Diagnostic(
                    "E101",
                    Severity.ERROR,
                    f"contradictory memory properties on '{slot.name}':"
                    f" {first.name} and {second.name} cannot coexist",
                    second.span,
                    "property_contradiction",
                    fix=f"remove `{dropped}` from the properties of slot '{slot.name}'",
                )


def _implications(slot: n.Slot) -> Iterator[Diagnostic]:
    written = [p.name for p in slot.properties]
    for prop in slot.properties:
        info = PROPERTIES.get(prop.name)
        if not info:
            continue
        for implied in info.implies:
            if implied in written:
                continue
            if any(excludes(implied, other) for other in written):
                yield _invalid(
                    "E102",
                    slot,
                    prop,
                    f"'{prop.name}' implies '{implied}', but '{implied}' contradicts other"
                    " properties on this slot",
                    f"remove `{prop.name}` from slot '{slot.name}', or the property that conflicts"
                    f" with `{implied}`",
                )
            elif implied != "persistent":  # which is the default
                yield Diagnostic(
                    "N102",
                    Severity.NOTE,
                    f"'{prop.name}' on '{slot.name}' implies '{implied}' (added automatically)",
                    prop.span,
                    fix=f"write `{implied}` in the properties of slot '{slot.name}'",
                )


def _requirements(slot: n.Slot) -> Iterator[Diagnostic]:
    written = {p.name for p in slot.properties}
    for prop in slot.properties:
        info = PROPERTIES.get(prop.name)
        if not info:
            continue
        for required in info.requires:
            if required not in written:
                yield _invalid(
                    "E103",
                    slot,
                    prop,
                    f"'{prop.name}' requires '{required}' but it is not present",
                    f"add `{required}` to the properties of slot '{slot.name}'",
                )


def _lifetimes(slot: n.Slot) -> Iterator[Diagnostic]:
    times = {
        p.name: (p, p.args[0].milliseconds)
        for p in slot.properties
        if p.args and isinstance(p.args[0], n.Duration)
    }
    if "ttl" not in times or "retain" not in times:
        return
    (prop, ttl), (_, retain) = times["ttl"], times["retain"]
    if ttl < retain:
        yield _invalid(
            "E104",
            slot,
            prop,
            f"ttl ({format_duration(ttl)}) is shorter than retain ({format_duration(retain)});"
            " data would expire before retention period ends",
            f"raise `ttl` of slot '{slot.name}' to at least {format_duration(retain)}",
        )


def check_key_components(cell: n.Cell, program: Program) -> Iterator[Diagnostic]:
    """Check the types in the tuple keys of a cell's slots."""
    enums = (
        name for name, of in program.sums.items() if all(v.shape == "unit" for v in of.values())
    )
    allowed = {"Int", "String", *formatted_types(program), *enums}
    for slot in (*memory.slots for memory in sections(cell, n.Memory)):
        if not tuple_key(slot):
            continue
        for part in slot.type.args[0].args:
            if part.name not in allowed or part.optional or part.args:
                message = f"a component of the key of '{slot.name}' must be an Int or a String"
                fix = "write `Int`, `String`, `UUID`, `Date`, `DateTime` or an enum"
                yield Diagnostic(
                    "E107", Severity.ERROR, message, part.span, "invalid_type", fix=fix
                )


def _invalid(code: str, slot: n.Slot, prop: n.Property, what: str, fix: str) -> Diagnostic:
    message = f"invalid property combination on '{slot.name}': {what}"
    return Diagnostic(code, Severity.ERROR, message, prop.span, "invalid_properties", fix=fix)


def wrong_value(prop: n.Property, owner: str) -> Diagnostic | None:
    """Return a diagnostic if the argument is invalid. `owner` names the slot or state machine.

    At run time, an argument of the wrong type is ignored or replaced by the default.
    """
    name, value = prop.name, prop.args[0] if prop.args else None
    if name in TIMES and not isinstance(value, n.Duration | n.Int | n.Float):
        return _wrong(prop, owner, "a time", f"{name}(30d)")
    if name in COUNTS and not isinstance(value, n.Int | n.Float):
        return _wrong(prop, owner, "a number", f"{name}(1000)")
    if name == "evict" and value is not None:
        word = value.value if isinstance(value, n.Str) else ""
        if word not in EVICTION:
            near = nearest(word, EVICTION) or EVICTION[0]
            return _wrong(prop, owner, f"one of {', '.join(EVICTION)}", f"evict({near})")
    has_fields = prop.args and all(isinstance(arg, n.Str) for arg in prop.args)
    if name in (INDEXED, UNIQUE) and not has_fields:
        return _wrong(prop, owner, "field names", f"{name}(customer)")
    if name == REFERENCES and not (isinstance(value, n.Str) and ARROW in value.value):
        return _wrong(prop, owner, "a field and a slot", f"{name}(customer -> customers)")
    if isinstance(value, n.Bool) and not value.value:
        return _wrong(prop, owner, "no `false` argument: the property would still be enabled", "")
    if name == "versioned" and prop.args and not has_retention(prop):
        return _wrong(prop, owner, "one positive time with a unit", "versioned(90d)")
    return None


def has_retention(prop: n.Property) -> bool:
    """Return whether a property is `versioned` with a valid duration."""
    if prop.name != "versioned" or len(prop.args) != 1:
        return False
    return isinstance(prop.args[0], n.Duration) and prop.args[0].milliseconds >= 1


def _wrong(prop: n.Property, owner: str, wanted: str, example: str) -> Diagnostic:
    return Diagnostic(
        "E106",
        Severity.ERROR,
        f"property '{prop.name}' on '{owner}' takes {wanted}",
        prop.span,
        "invalid_properties",
        fix=f"write `{example}`" if example else f"remove `{prop.name}`",
    )
