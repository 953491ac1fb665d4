"""Compares the routes of a program with their recorded entries."""

import re
from collections.abc import Iterable, Iterator

from .changes import Change, Details, Kind, difference, listed
from .route_lines import unfolded
from .table import FINGERPRINT_LENGTH, FORMAT, PART, REMARK, Entry, Table, Use, is_implied
from .table_file import input_lines, recorded_routes
from .twins import VALUE, WRITE, lacks_guard

_INDIRECT = "note", "its lines read the same, but the code behind them has changed"
_BY_DEFAULT = "an insertion that omits the field stores its default"
_SAME_ROW = "a guard must be about that row or its tenant, or about an argument that equals it"
_NO_ENTRY = Entry("")


def route_changes(recorded: Table, current: Table) -> Iterator[Change]:
    entries = recorded_routes(recorded)
    gone = {x.identity: name for name, x in entries.items() if name not in current.routes}
    for name, entry in current.routes.items():
        if name not in entries and (earlier := gone.pop(entry.identity, None)):
            yield Change(Kind.EQUAL, f"renamed: `{earlier}` is now `{name}`")
            entries[name] = entries[earlier]
        old = entries.get(name, _NO_ENTRY)
        if change := _RouteComparison(recorded, current, name, old).change():
            yield change
    for name in gone.values():
        # Without a route, nobody can make its calls. Without a timer, its writes are missing.
        inputs = sorted(entries[name].named.keys() & current.inputs.keys())
        if inputs and entries[name].text.startswith(f"{REMARK}called by the node"):
            sentence = f"`{name}` is gone, which wrote {_quoted(inputs)}"
            yield Change(Kind.CHANGED, sentence, None, difference(entries[name].text, ""))
        else:
            yield Change(Kind.NARROWER, f"the route `{name}` is gone, with its guards")


class _RouteComparison:
    def __init__(self, recorded: Table, current: Table, name: str, old: Entry) -> None:
        self._recorded, self._current, self._name = recorded, current, name
        self._old, self._new = old, current.routes[name]
        self._inputs = sorted(recorded.inputs.keys() & current.inputs.keys())
        self._added = [self._new.reasons[x] for x in self._new.allowed if x not in old.allowed]

    def change(self) -> Change | None:
        old, new = self._old, self._new
        held = {*new.required, *new.unrecorded}
        implied = [x for x in old.required if x not in held]
        if not all(is_implied(required, held) for required in implied):
            return self._failure("has changed a guard or a condition")
        if self._added and old is _NO_ENTRY:
            return self._failure(new.news)
        if change := self._of_writes():
            return change
        if self._added:
            return self._failure("has changed what it does beyond the policies")
        if change := self._of_twins():
            return change
        if old is _NO_ENTRY:
            sentence = f"the guards and writes of `{self._name}` are not recorded"
            return Change(Kind.NARROWER, sentence) if new.is_recorded else None
        has_same_writes = all(old.named.get(x) == new.named.get(x) for x in self._inputs)
        if (old.required, old.allowed) == (new.required, new.allowed) and has_same_writes:
            return None
        sentence = f"`{self._name}` does less, or has further conditions"
        return Change(Kind.NARROWER, sentence, is_proved=bool(implied))

    def _of_writes(self) -> Change | None:
        """Compare the writes to the inputs that both tables have."""
        dropped, added = [], []
        for name in self._inputs:
            before, after = ({*x.named.get(name, ())} for x in (self._old, self._new))
            if before - after:
                dropped.append(name)
            elif reasons := [
                self._new.reasons[x] for x in after - before if x in self._new.reasons
            ]:
                added.append(name)
                self._added += reasons
        if not (names := dropped or added):
            return None
        readers = dict.fromkeys(self._current.inputs[name].reader for name in names)
        what = "has changed or dropped a write to" if dropped else "now writes"
        return self._failure(f"{what} {_quoted(names)}", listed("read by", [*readers]))

    def _of_twins(self) -> Change | None:
        slots = self._recorded.slots
        uses = [x for x in self._new.uses if x.slot in slots and not x.is_precedent]
        uses = [x for x in uses if lacks_guard(x, slots[x.slot].named)]
        uses = [x for x in uses if not self._has_new_default(x)]
        if not uses:
            return None
        use = min(uses, key=lambda x: (not x.target.startswith(WRITE), x.slot, x.target))
        twins = [
            f"`{name}`: {'; '.join([entry.heading, *_guard_lines(self._current.full_text(entry))])}"
            for name, entry in self._current.routes.items()
            if any(
                x.slot == use.slot
                and x.guards
                and f"{x.target}{PART}".startswith(use.target + PART)
                and not lacks_guard(x, slots[x.slot].named)
                for x in entry.uses
            )
        ]
        sentence = f"`{self._name}` {_action(use)} without the guards of the routes that did so"
        details = (("now", use.text), *listed("unlike", twins))
        if use.target.startswith(VALUE):
            details += (("note", _BY_DEFAULT),)
        elif use.guards:
            details += (("note", _SAME_ROW),)
        return Change(Kind.CHANGED, sentence, self._new.location, details)

    def _has_new_default(self, use: Use) -> bool:
        """Return whether a use stores an input whose changed default is reported by itself."""
        kind, path, *_ = use.target.split(PART)
        if kind != VALUE or (name := f"{use.slot}{PART}{path}") not in self._inputs:
            return False
        return self._recorded.inputs[name] != self._current.inputs[name]

    def _failure(self, predicate: str, notes: Details = ()) -> Change:
        is_current = self._recorded.format == FORMAT
        details, cause = self._edits(notes) if is_current else self._edits_since_format_3()
        details += notes or listed("exposes", _exposed(self._old, self._new))
        sentence = f"`{self._name}` {predicate}"
        return Change(Kind.CHANGED, sentence, self._new.location, details, cause=cause)

    def _edits(self, notes: Details) -> tuple[Details, Details]:
        """Return how the route's lines have changed, and the cause of that."""
        recorded, current = self._recorded, self._current
        if details := difference(recorded.full_text(self._old), current.full_text(self._new)):
            called = recorded.called_by(self._old)
            texts = ("\n".join(map(table.lines_of, called)) for table in (recorded, current))
            removed = (x for x in difference(*map(unfolded, texts)) if x[0] == "was")
            return details, tuple(removed)[:1] or details  # A helper's edit is one for all callers.
        # A variable or a helper has changed, which may be one of the policies.
        edits = difference(*("\n".join(x.helpers.values()) for x in (recorded, current)))
        details = (*edits, *self._affected()) if edits else (*self._affected(), _INDIRECT)
        return details, edits or (*details, *notes)

    def _edits_since_format_3(self) -> tuple[Details, Details]:
        """Return the heading and the guards that have changed. The other lines always differ."""
        now = self._current.full_text(self._new)
        guards = _guard_lines(self._recorded.full_text(self._old))
        lost = listed("was", [x for x in guards if x.removeprefix("require ") not in now])
        headings = difference(_heading(self._old), _heading(self._new))
        return (*headings, *lost, *self._affected()), lost

    def _affected(self) -> Details:
        return listed("affects", sorted({reason.text for reason in self._added}))


def _heading(entry: Entry) -> str:
    """Return the first line that a route has up to format 3."""
    return entry.heading or entry.text.partition("\n")[0].removeprefix(REMARK)


def _quoted(inputs: list[str]) -> str:
    return ", ".join(f"`{name.replace(PART, '.')}`" for name in inputs)


def _action(use: Use) -> str:
    match use.target.split(PART):
        case [_, "update", path, *constant]:
            return " to ".join([f"sets `{use.slot}.{path}`", *constant])
        case ["value", path, name] if not re.fullmatch(f"[0-9a-f]{{{FINGERPRINT_LENGTH}}}", name):
            return f"inserts rows with `{use.slot}.{path}` set to {name}"
        case ["value", path, *_]:
            return f"inserts rows with another value of `{use.slot}.{path}`"
        case ["write", operation]:
            return f"{operation}s rows of `{use.slot}`"
    return f"returns rows of `{use.slot}`"


def _guard_lines(text: str) -> list[str]:
    lines = (line.strip() for line in text.splitlines())
    return [line for line in lines if line.startswith("require ") and "req." in line]


def _exposed(old: Entry, new: Entry) -> list[str]:
    """Return who gets a route's new copies, or else which slots it uses."""
    if copies := {text for digest, text in new.exposures.items() if digest not in old.allowed}:
        return sorted(copies)
    if new.bypassed:
        return [f"the rows of {_quoted(sorted(new.bypassed))}, whatever their policies say"]
    slots: dict[str, set[str]] = {}
    for use in (use for use in new.uses if not use.target.startswith(VALUE)):
        slots.setdefault(use.target.partition(PART)[0], set()).add(f"`{use.slot}`")
    return [
        f"the rows of {', '.join(sorted(names))} that the policies let its caller {operation}"
        for operation, names in sorted(slots.items())
    ]


def since_format_3(changes: Iterable[Change]) -> Iterator[Change]:
    """Yield one change for all narrower routes, since Soma 0.9.0 recorded more copies."""
    is_narrower = False
    for change in changes:
        if change.kind is Kind.NARROWER:
            is_narrower = True
        else:
            yield change
    if is_narrower:
        yield Change(Kind.NARROWER, "it has format 3, and allows more than some routes do")


def changes_since_format_2(recorded: Table, current: Table) -> Iterator[Change]:
    """Compare what can be compared of the routes of format 2, and ask for a review of the rest."""
    for name, new in current.routes.items():
        old = recorded.routes.get(name, _NO_ENTRY)
        edits = difference(_heading(old), _heading(new))
        if new.allowed and not old.allowed:
            details = difference("", current.full_text(new))
            yield Change(Kind.CHANGED, f"`{name}` {new.news}", new.location, details)
        elif old.text and edits:
            yield Change(Kind.CHANGED, f"`{name}` has another path or guard", new.location, edits)
    sentence = (
        "the access file has format 2, which lacks the data that policies and guards read, and"
        " whose fingerprints of routes cannot be compared"
    )
    details = (
        ("review", "each edit of a route's guards, bypasses and copies since the file was written"),
        ("review", "these lifetimes and defaults, and the routes that write these fields"),
        *(("input", line) for line in input_lines(current.inputs)),
    )
    yield Change(Kind.CHANGED, sentence, None, details)
