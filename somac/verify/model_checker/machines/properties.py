"""The properties that `[verify]` in soma.toml declares for each state machine.

`[verify]` applies to all machines and `[verify.NAME]` to one. The manifest loader has validated the
types of the values; this module validates the names.
"""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal

from somart.core.base.lazy_dataclass import Frozen

from ....frontend.base.spelling import nearest
from ....frontend.diagnostics import Diagnostic, Severity
from ....frontend.source import Source, Span
from ....manifest import DATA_KEYS, REQUIRE_PROOF, VERIFY_KEYS, Manifest
from ..logic.ctl import Formula, FormulaError, any_of, atom, atoms, negation, parse

_TRANSITION = re.compile(r"\s*(\*|\w+)\s*->\s*(\w+)\s*")

COMPARED_MAX = 2000  # Most states to search for a spelling suggestion (about 0.1 s).
LISTED_MAX = 8  # Most states to list in a hint.

StatePair = tuple[str, str]

TemporalKind = Literal[
    "eventually", "never", "always", "after_eventually", "after_never", "ctl", "deadlock_free"
]


class TemporalProperty(Frozen):
    """A temporal property.

    For the `after` kinds, `start` is the state that triggers the property.
    """

    kind: TemporalKind
    names: tuple[str, ...] = ()
    start: str = ""
    formula: Formula | None = None
    title: str = ""
    location: Span | None = None
    start_location: Span | None = None

    @property
    def to_formula(self) -> Formula:
        """The CTL formula for the property."""
        if self.formula is not None:
            return self.formula
        goals = any_of(self.names)
        if self.kind == "always":
            return Formula("AG", (goals,))
        if self.kind in ("never", "after_never"):
            goals = Formula("AG", (negation(goals),))
            if self.kind == "never":
                return goals
            goals = Formula("AX", (goals,))  # After at least one step.
        else:
            goals = Formula("AF", (goals,))
        return Formula("AG", (Formula("->", (atom(self.start), goals)),)) if self.start else goals


class MachineProperties(Frozen):
    """The properties, final states and fairness constraints of one machine."""

    properties: tuple[TemporalProperty, ...] = ()
    final: tuple[str, ...] | None = None
    fair: tuple[tuple[StatePair, ...], ...] = ()
    deadlock_free: bool = False


@dataclass(eq=False, repr=False)
class _VerifySection:
    """A `[verify]` or `[verify.NAME]` table and its dotted path."""

    path: str
    table: Mapping[str, Any]
    machine: str | None = None
    properties: list[TemporalProperty] = field(default_factory=list)


class VerifyConfig:
    """The `[verify]` part of a manifest, validated against a program's machines.

    `machines` maps each machine's name to its states, and `inner` names the machines of interior
    cells. `diagnostics` holds errors and warnings. If it has an error, nothing should be verified.
    """

    def __init__(
        self,
        manifest: Manifest,
        machines: Mapping[str, Sequence[str]],
        inner: Collection[str] = (),
    ) -> None:
        self.machines = {name: set(states) for name, states in machines.items()}
        self.inner = frozenset(inner)
        self.everywhere = {*states for states in machines.values()}
        self.diagnostics: list[Diagnostic] = []
        self._locations = ManifestLocations(manifest.source)
        self._sections = [_VerifySection("verify", manifest.verify)]
        self._find_sections(manifest.verify)
        for section in self._sections:
            section.properties += self._read(section)
        self._check_final_and_fair()

    def count(self) -> int:
        """Return the number of declared properties: state names, formulas and `deadlock_free`."""
        total = 0
        for section in self._sections:
            total += section.table.get("deadlock_free") is True
            for prop in section.properties:
                total += 1 if prop.kind == "ctl" else len(prop.names)
        return total

    def of(self, machine: str) -> MachineProperties:
        """Return a machine's properties, from `[verify]` first and then from its own section."""
        states = self.machines[machine]
        properties: list[TemporalProperty] = []
        final: tuple[str, ...] | None = None
        fair: list[tuple[StatePair, ...]] = []
        deadlock_free = False
        for section in self._sections:
            if section.machine not in (None, machine):
                continue
            deadlock_free = section.table.get("deadlock_free", deadlock_free) is True
            if section.machine is None:
                properties += [d for d in section.properties if self._applies_to(d, machine)]
            else:
                properties += section.properties
            wanted = section.table.get("final")
            if wanted is not None:
                known = tuple(name for name in wanted if name in states)
                elsewhere = section.machine is None and not self.everywhere.isdisjoint(wanted)
                if known or not elsewhere:  # Otherwise it applies to other machines.
                    final = known
            fair += [transitions for transitions, _ in self._fair(section)]
        ordered = [d for d in properties if d.kind != "ctl"]
        ordered += [d for d in properties if d.kind == "ctl"]
        return MachineProperties(tuple(ordered), final, tuple(fair), deadlock_free)

    def unknown(self, machine: str, prop: TemporalProperty) -> Iterator[Diagnostic]:
        """Yield warnings for the states in a property that the machine does not have."""
        states = self.machines[machine]
        mentioned = [*prop.names, *([prop.start] if prop.start else [])]
        if prop.formula is not None:
            mentioned += [a.name for a in atoms(prop.formula)]
        matters = prop.kind in ("eventually", "always")
        for name in dict.fromkeys(mentioned):
            if name in states or (name in self.everywhere and not matters):
                continue
            location = self._locations.text(prop.location, name)
            if name == prop.start:
                location = prop.start_location
            fix = None
            if name in self.everywhere:
                owner = next(m for m, known in self.machines.items() if name in known)
                fix = f"move the property to [verify.{owner}]"
            yield Diagnostic(
                "W282",
                Severity.WARNING,
                f"soma.toml: state '{name}' is not declared in state machine '{machine}'",
                location,
                hint=_suggestion(name, states),
                fix=fix,
            )

    # --- Parsing ----------------------------------------------------------------------------------

    def _find_sections(self, table: Mapping[str, Any]) -> None:
        for key, value in table.items():
            if key in VERIFY_KEYS or (key in DATA_KEYS and key not in self.machines):
                continue
            if key == REQUIRE_PROOF and isinstance(value, bool):
                continue
            if isinstance(value, dict) and key in self.machines:
                self._sections.append(_VerifySection(f"verify.{key}", value, key))
                for inner in value:
                    if inner not in VERIFY_KEYS:
                        self._unknown_key(f"verify.{key}", inner, VERIFY_KEYS)
            else:
                known = self.machines if isinstance(value, dict) else VERIFY_KEYS
                self._unknown_key("verify", key, known, isinstance(value, dict))

    def _unknown_key(
        self, section: str, key: str, known: Mapping[str, Any] | frozenset[str], table: bool = False
    ) -> None:
        near = nearest(key, {*known, *VERIFY_KEYS, *DATA_KEYS, REQUIRE_PROOF})
        message = f"soma.toml: unknown key `{key}` in [{section}]"
        if table:
            message = f"soma.toml: [{section}.{key}] refers to an unknown state machine"
        location = self._locations.key(section, key)
        hint = f"did you mean '{near}'?" if near else None
        self.diagnostics.append(Diagnostic("E281", Severity.ERROR, message, location, hint=hint))

    def _read(self, section: _VerifySection) -> Iterator[TemporalProperty]:
        table, path = section.table, section.path

        def names(key: str) -> tuple[str, ...]:
            return tuple(table.get(key, ()))

        def location(key: str, path: str = path) -> Span | None:
            return self._locations.key(path, key)

        if names("eventually"):
            yield TemporalProperty(
                "eventually", names("eventually"), location=location("eventually")
            )
        for kind in ("never", "always"):
            for name in names(kind):
                yield TemporalProperty(kind, (name,), location=location(kind))
        for start, rules in sorted(table.get("after", {}).items()):
            inner = f"{path}.after.{start}"
            head = self._locations.key(f"{path}.after", start)
            if rules.get("eventually"):
                where = location("eventually", inner)
                yield TemporalProperty(
                    "after_eventually", tuple(rules["eventually"]), start, None, "", where, head
                )
            for name in rules.get("never", ()):
                where = location("never", inner)
                yield TemporalProperty("after_never", (name,), start, None, "", where, head)
            for key in rules:
                if key not in ("eventually", "never"):
                    self._unknown_key(inner, key, frozenset({"eventually", "never"}))
        for title, text in table.get("ctl", {}).items():
            yield from self._formula(path, title, text)

    def _formula(self, path: str, title: str, text: str) -> Iterator[TemporalProperty]:
        location = self._locations.key(f"{path}.ctl", title)
        try:
            yield TemporalProperty("ctl", formula=parse(text), title=title, location=location)
        except FormulaError as error:
            where = self._locations.text(location, text, error.offset)
            message = f"soma.toml: formula `{title}`: {error.message}"
            self.diagnostics.append(
                Diagnostic("E280", Severity.ERROR, message, where, hint=error.hint)
            )

    def _applies_to(self, prop: TemporalProperty, machine: str) -> bool:
        """Return whether a property in `[verify]` applies to a machine.

        A formula applies to the machines that have its states, and any other property to all. Both
        apply to all if they fit no machine. An interior machine gets only the properties that fit
        it, or that would otherwise apply to no machine.
        """
        wanted = {*prop.names, *([prop.start] if prop.start else [])}
        wanted |= {a.name for a in atoms(prop.formula)} if prop.formula is not None else set()
        states = self.machines[machine]
        if wanted <= states:
            return True
        inside = machine in self.inner
        if any(wanted <= known for known in self.machines.values()):
            return prop.formula is None and not inside
        return not inside or self.inner == self.machines.keys() or not wanted.isdisjoint(states)

    def _fair(self, section: _VerifySection) -> Iterator[tuple[tuple[StatePair, ...], str]]:
        """Yield a section's fairness constraints: each a transition or a list of alternatives."""
        for item in section.table.get("fair", ()):
            texts = [item] if isinstance(item, str) else item
            found = [_TRANSITION.fullmatch(text) for text in texts]
            yield (
                tuple((m[1], m[2]) for m in found if m is not None),
                str(texts[0] if texts else ""),
            )

    def _check_final_and_fair(self) -> None:
        for section in self._sections:
            known = self.machines.get(section.machine or "", self.everywhere)
            for name in section.table.get("final", ()):
                self._known_state(section, "final", name, known)
            for item in section.table.get("fair", ()):
                texts = [item] if isinstance(item, str) else item
                for text in texts:
                    found = _TRANSITION.fullmatch(text)
                    if found is None:
                        location = self._locations.text(
                            self._locations.key(section.path, "fair"), text
                        )
                        message = (
                            f'soma.toml: `fair` expects transitions such as "a -> b", got "{text}"'
                        )
                        self.diagnostics.append(
                            Diagnostic("E280", Severity.ERROR, message, location)
                        )
                        continue
                    for name in found.groups():
                        if name != "*":
                            self._known_state(section, "fair", name, known)

    def _known_state(self, section: _VerifySection, key: str, name: str, known: set[str]) -> None:
        if name not in known:
            location = self._locations.text(self._locations.key(section.path, key), name)
            message = f"soma.toml: `{key}` in [{section.path}] names the unknown state '{name}'"
            hint = _suggestion(name, known)
            self.diagnostics.append(
                Diagnostic("W282", Severity.WARNING, message, location, hint=hint)
            )


def _suggestion(name: str, states: Collection[str]) -> str | None:
    """Return a hint for an unknown state: a similar name, or the list of states."""
    if len(states) > COMPARED_MAX:
        return None
    same = [state for state in states if state.lower() == name.lower()]
    near = same[0] if same else nearest(name, states)
    if near is not None:
        return f"did you mean '{near}'?"
    return f"the states are {', '.join(sorted(states))}" if len(states) <= LISTED_MAX else None


class ManifestLocations:
    """Source locations of keys and strings in soma.toml.

    tomllib records no positions, so this searches the text, falling back to the section or the
    start of the file.
    """

    def __init__(self, source: Source | None) -> None:
        self.source = source

    def key(self, section: str, key: str) -> Span | None:
        if self.source is None:
            return None
        text = self.source.text
        head = re.search(rf"^[ \t]*\[{re.escape(section)}\]", text, re.M)
        if head is None and "." in section:  # An inline table or dotted keys.
            above, _, last = section.rpartition(".")
            outer = self.key(above, last)
            start = outer.start if outer is not None else 0
        else:
            start = head.end() if head else 0
        found = re.compile(rf"(?<![\w\"'-])[\"']?({re.escape(key)})[\"']?\s*[=\].]", re.M).search(
            text, start
        )
        if found:
            return Span(self.source, *found.span(1))
        return Span(self.source, head.start() if head else 0, start) if start else None

    def text(self, after: Span | None, text: str, offset: int = 0) -> Span | None:
        """Return the span of `text`, from its character `offset`, following the key at `after`."""
        if self.source is None or after is None:
            return after
        found = re.compile(rf"(?<!\w){re.escape(text)}(?!\w)").search(self.source.text, after.end)
        if found is None:
            found = re.compile(rf"(?<!\w){re.escape(text)}(?!\w)").search(
                self.source.text, after.start
            )
        if found is None:
            return after
        return Span(self.source, found.start() + offset, max(found.end(), found.start() + offset))
