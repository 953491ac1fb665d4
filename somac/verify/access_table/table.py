"""The access table as data: the source that a reviewer reads, and the fingerprints that decide."""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from ...flow.values import Value
from ...frontend.source import Span
from .name_groups import names_in
from .route_lines import unfolded

FORMAT = 4
FINGERPRINT_LENGTH = 12
AND, PART = "+", ":"
"""What joins the fingerprints of a clause, and the parts of a name such as `notes:draft`."""
REMARK = "// "
"""Begins the first line of an entry, if that says what the entry is or who may call it."""
DURABLE = "durable"
"""The lifetime of rows that only a deletion ends."""


def fingerprint(value: Value, ignores_wording: bool = False) -> str:
    return (value.outline if ignores_wording else value.digest)[:FINGERPRINT_LENGTH]


def clause_fingerprint(tests: Iterable[Value]) -> str:
    """Return the fingerprint of a requirement that rejects a call if all of these tests hold."""
    return AND.join(sorted({fingerprint(test) for test in tests}))


def is_implied(required: str, others: Iterable[str]) -> bool:
    """Return whether one of some requirements rejects all the calls that another does."""
    tests = {*required.split(AND)}
    return any(tests.issuperset(other.split(AND)) for other in others)


def without_remark(text: str) -> str:
    return text.partition("\n")[2] if text.startswith(REMARK) else text


class Reason(NamedTuple):
    """The line and the code behind a fingerprint."""

    text: str
    location: Span


class Use(NamedTuple):
    """A route's read or write of a slot, behind the fingerprints of its `guards`.

    `target` names it from the general to the specific, as in `write:update:status:Approved`.
    The `implied` guards are those that the policies make in any route. The `value:` target of an
    update `is_precedent`: it sets the guards for insertions, and is not compared itself.
    """

    slot: str
    target: str
    text: str
    guards: frozenset[str]
    implied: frozenset[str]
    is_precedent: bool = False


@dataclass
class Entry:
    """What is recorded of a slot or a route. Its `text` is for reviewers.

    A route may gain `required` fingerprints and lose `allowed` ones, but not the reverse. `named`
    has its writes to each `Input`, which may do neither. Its `identity` survives a new name, and it
    `is_recorded` if it adds anything to the policies. For a slot, `required` has the condition of
    each operation, and `named` the guards behind which routes use it.

    Only the entries of a loaded program have the fields from `location` on.
    """

    text: str
    identity: str = ""
    required: list[str] = field(default_factory=list)
    allowed: list[str] = field(default_factory=list)
    named: dict[str, list[str]] = field(default_factory=dict)
    is_recorded: bool = True
    location: Span | None = field(default=None, compare=False)
    heading: str = field(default="", compare=False)
    """The paths of a route, and who may call it."""
    reasons: dict[str, Reason] = field(default_factory=dict, compare=False)
    copied: set[str] = field(default_factory=set, compare=False)
    """The slots from which the route copies values."""
    news: str = field(default="", compare=False)
    """What to report if the record lacks the whole entry."""
    unrecorded: set[str] = field(default_factory=set, compare=False)
    """The route's other requirements, which an earlier table may have had a reason to record."""
    uses: list[Use] = field(default_factory=list, compare=False)
    exposures: dict[str, str] = field(default_factory=dict, compare=False)
    """Who gets which field through each copy, by its fingerprint."""
    bypassed: set[str] = field(default_factory=set, compare=False)
    """The slots that the route uses without their policies."""

    @property
    def tenant(self) -> str:
        """The annotation that names the tenant of a slot, with which its text begins."""
        annotation = re.match(r"// (tenant\((?:[^()]|\([^()]*\))*\)|no_tenant)", self.text)
        return annotation[1] if annotation else ""

    def allow(self, digest: str, text: str, location: Span) -> None:
        """Add an `allowed` fingerprint, with the line and the code behind it."""
        self.allowed.append(digest)
        self.reasons.setdefault(digest, Reason(text, location))


@dataclass
class Input:
    """Stored data that decides access: the field `notes:draft`, or which rows `bans` has.

    `text` is the default of a field, or the lifetime of rows. A loaded program also knows the
    `reader` whose decision depends on it.
    """

    text: str
    reader: str = field(default="", compare=False)
    location: Span | None = field(default=None, compare=False)


class Table(NamedTuple):
    """The entries by name.

    `helpers` has the source of the handlers and constants that policies use, and `shared` the
    lines of the handlers that routes call.
    """

    slots: Mapping[str, Entry]
    helpers: Mapping[str, str]
    inputs: Mapping[str, Input]
    routes: Mapping[str, Entry]
    shared: Mapping[str, str]
    format: int = FORMAT

    def called_by(self, route: Entry) -> dict[str, str]:
        """Return the lines of each helper that those of a route call, directly or not."""
        texts, called = [route.text], dict[str, str]()
        for text in texts:  # grows during iteration
            calls = re.findall(r"(?m)^ *call ([^(\n]+)", unfolded(text))
            for name in (*names_in(groups) for groups in calls):
                if name not in called:
                    called[name] = self.lines_of(name)
                    texts.append(called[name])
        return called

    def lines_of(self, helper: str) -> str:
        own = self.routes[helper].text if helper in self.routes else ""
        return self.shared.get(helper, without_remark(own))

    def full_text(self, route: Entry) -> str:
        return unfolded("\n".join([route.text, *self.called_by(route).values()]))
