"""Chooses the lookup of a field, by its name and by its foreign key."""

from collections.abc import Collection, Iterable, Iterator

from ..frontend import nodes as n
from ..frontend.declarations.foreign_keys import KEY, ForeignKey, foreign_keys
from ..frontend.program import Program, sections
from ..workflows import syntax as s
from .cell_pages import CellPages
from .syntax import InvalidPage

_ID = "id"


def lookup_for(pages: CellPages, field: str, holders: Collection[n.Slot]) -> n.Lookup | None:
    """Return the lookup of a field that one of the `holders` stores. Raises InvalidPage."""
    named = [lookup for lookup in sections(pages.cell, n.Lookup) if lookup.field == field]
    if not named:
        return _lookup_of_target(pages, field, holders)
    targets = list(_targets(pages.program, holders, field))
    fitting = [lookup for lookup in named if not targets or _may_list(pages, lookup, targets)]
    if named and not fitting:
        slot = targets[0].name
        message = f"'{field}' also refers to '{slot}' on a page, but this lookup lists other rows"
        fix = f"add `lookup {field} for row in {slot} {{ … }}`, or rename one of the fields"
        raise InvalidPage(message, named[0], fix)
    if len(fitting) > 1:
        message = f"two lookups are named '{field}', and no foreign key decides between them"
        fix = f"declare `references({field} -> …)` on the slot, or remove one of them"
        raise InvalidPage(message, fitting[1], fix)
    return fitting[0] if fitting else None


def _lookup_of_target(pages: CellPages, field: str, holders: Collection[n.Slot]) -> n.Lookup | None:
    """Return the lookup of the slot that a field refers to.

    Of several, that is the one named after the type of its rows, as `person` is after `Person`.
    """
    lookups = sections(pages.cell, n.Lookup)
    keys = list(_keys(pages.program, holders, field)) if lookups else []
    if len({(id(key.parent(pages.program)), key.target_field) for key in keys}) != 1:
        return None
    parent, stored = keys[0].parent(pages.program), keys[0].target_field or _ID
    fitting = [x for x in lookups if _listed_slot(pages, x) is parent and _key_of(x) == stored]
    if parent and len(fitting) > 1:
        row = s.item_of(parent.type).name.lower()
        fitting = [lookup for lookup in fitting if lookup.field.replace("_", "") == row]
    return fitting[0] if parent and len(fitting) == 1 else None


def _keys(program: Program, holders: Collection[n.Slot], field: str) -> Iterator[ForeignKey]:
    for key in (*foreign_keys(cell) for cell in program.all_cells):
        if key.path.rpartition(".")[2] == field and any(key.slot is slot for slot in holders):
            yield key


def _targets(program: Program, holders: Collection[n.Slot], field: str) -> Iterator[n.Slot]:
    """Yield the slots to which a field of some slots refers."""
    return filter(None, (key.parent(program) for key in _keys(program, holders, field)))


def _listed_slot(pages: CellPages, lookup: n.Lookup) -> n.Slot | None:
    source = lookup.rows.source
    while type(source) is n.Call and source.args and not pages.types.handler(source.name):
        source = source.args[0]
    return pages.types.slot(source.target if isinstance(source, n.Field) else source, {})


def _key_of(lookup: n.Lookup) -> str:
    names = (x.value for option in lookup.rows.options if option.word == "key" for x in option.args)
    return next(names, _ID)


def _may_list(pages: CellPages, lookup: n.Lookup, targets: Iterable[n.Slot]) -> bool:
    """Return whether the keys of a lookup may be those of one of some slots."""
    slot, key = _listed_slot(pages, lookup), _key_of(lookup)
    if slot is None:  # a helper makes the rows
        return True
    listed = list(_targets(pages.program, [slot], key))
    if key != _ID and not listed:  # nothing says what this field holds
        return True
    return not _keyed_alike(pages, [slot, *listed]).isdisjoint(_keyed_alike(pages, targets))


def _keyed_alike(pages: CellPages, slots: Iterable[n.Slot]) -> set[int]:
    """Return the ids of some slots, and of those whose keys they share, as a profile does."""
    reached = {id(slot): slot for slot in slots}
    while parents := [
        parent
        for parent in _targets(pages.program, reached.values(), KEY)
        if id(parent) not in reached
    ]:
        reached |= {id(parent): parent for parent in parents}
    return set(reached)
