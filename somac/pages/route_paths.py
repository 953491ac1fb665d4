"""What is known of a route's values before it has its input, along one path through its code."""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from functools import cached_property

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.catalogue.builtins import Effect
from ..frontend.program import Program
from ..resolve.code.bodies import Body
from ..resolve.code.effects import Operation, combined, effects_of
from .syntax import names_in

_HARMLESS = Effect.REPEATABLE | Effect.INDIRECT_CALL
_FRESH = Effect.NEXT_ID | Effect.RANDOM
_WITHOUT_TRACE = _HARMLESS | _FRESH | Effect.PRINT | Effect.WORKER
"""The effects of a statement that can be left out without changing what the later ones read."""


class Origin(Enum):
    """Whether a form can compute a value of its route before it opens."""

    KNOWN = auto()
    INPUT = auto()
    """It depends on what the user will enter, or on a new id."""
    OPAQUE = auto()
    """It does not, but computing it has side effects."""


class Work(Enum):
    """Whether the route has done something with its input."""

    NONE = auto()
    FLAGGED = auto()
    """That depends on the branches, so a variable of the generated code tells."""
    DONE = auto()


@dataclass
class Path:
    """The variables that are not known, and what has happened so far.

    * `fields`: the fields of known records that the input has replaced, as (variable, field).
    * `of_caller` and `of_form`: the variables that depend on the request, and on a field that the
      form has although the input is invalid.
    * `changed`: the ids of the slots that were written. None stands for states and jobs.
    * `is_chosen`: whether the input has decided that this path is taken.
    * `has_other_work`: whether a change outside any branch has followed a test of the input.
    """

    unknown: dict[str, Origin] = field(default_factory=dict)
    fields: frozenset[tuple[str, str]] = frozenset()
    of_caller: frozenset[str] = frozenset()
    of_form: frozenset[str] = frozenset()
    changed: frozenset[int | None] = frozenset()
    has_tested_caller: bool = False
    has_tested_input: bool = False
    is_in_branch: bool = False
    is_chosen: bool = False
    has_other_work: bool = False
    work: Work = Work.NONE

    def copy(self) -> Path:
        return replace(self, unknown=dict(self.unknown))

    def branch(self) -> Path:
        return replace(self.copy(), is_in_branch=True)

    def join(self, branches: list[Path]) -> None:
        """Continue after some branches, which began as copies of this path."""
        for branch in branches:
            self.unknown = branch.unknown | self.unknown
            self.fields |= branch.fields
            self.of_caller |= branch.of_caller
            self.of_form |= branch.of_form
            self.changed |= branch.changed
        self.has_tested_caller = all(branch.has_tested_caller for branch in branches)
        works = {branch.work for branch in branches}
        self.work = works.pop() if len(works) == 1 else Work.FLAGGED

    def bind(self, names: Iterable[str], origin: Origin, value: n.Node) -> None:
        """Declare variables that are computed from a value."""
        names, used = frozenset(names), names_in([value])
        self.unknown = {name: old for name, old in self.unknown.items() if name not in names}
        if origin is not Origin.KNOWN:
            self.unknown |= dict.fromkeys(names, origin)
        self.fields = frozenset(pair for pair in self.fields if pair[0] not in names)
        self.of_caller = self.of_caller | names if used & self.of_caller else self.of_caller - names
        self.of_form |= names if used & self.of_form else frozenset()

    def uses_caller(self, code: n.Node) -> bool:
        return not self.of_caller.isdisjoint(names_in([code]))

    def uses_input(self, code: n.Node) -> bool:
        """Return whether some code reads any part of the form."""
        used = names_in([code])
        is_input = (self.unknown.get(name) is Origin.INPUT for name in used)
        return any(is_input) or bool(used & self.of_form) or self.uses_replaced_field(code)

    def uses_replaced_field(self, code: n.Node) -> bool:
        records = {name for name, _ in self.fields}
        read = {id(node.target): node.name for node in walk(code) if isinstance(node, n.Field)}
        uses = (node for node in walk(code) if isinstance(node, n.Name) and node.name in records)
        return any(id(use) not in read or (use.name, read[id(use)]) in self.fields for use in uses)


class RouteValues:
    """The origins of the values in one handler.

    The `fields` are parameters that are available, but a test of only those is one of the input.
    """

    def __init__(self, program: Program, body: Body, fields: frozenset[str]) -> None:
        self.program, self.body = program, body
        self._effects, self._fields = effects_of(program), fields

    @cached_property
    def _variables(self) -> set[str]:
        lets = (node.name for node in walk(self.body.root) if isinstance(node, n.Let))
        return {*lets, *self.body.params}

    def origin(self, code: n.Node, path: Path) -> Origin:
        """Return whether an expression or a statement can be copied, and else why not."""
        used = names_in([code])
        origins = {path.unknown[name] for name in used & path.unknown.keys()}
        variables = used & self._variables
        tests_fields = bool(variables) and variables <= self._fields and not isinstance(code, n.Let)
        if Origin.INPUT in origins or tests_fields or path.uses_replaced_field(code):
            return Origin.INPUT
        operations = self._operations(walk(code))
        if any(self._reads_changes(operation, path) for operation in operations):
            # A route that reads back its own row for the response has tested its caller before.
            return Origin.INPUT if origins or path.has_tested_caller else Origin.OPAQUE
        effects = combined(operations)
        if effects & _FRESH and not effects & ~_WITHOUT_TRACE:
            return Origin.INPUT
        is_plain = not (effects & ~_HARMLESS or has_node(code, n.Return, n.While, n.Propagate))
        return Origin.KNOWN if is_plain and not origins else Origin.OPAQUE

    def is_harmless(self, code: n.Node) -> bool:
        """Return whether some code has no effect, and neither assigns nor returns."""
        has_effects = combined(self._operations(walk(code))) & ~_HARMLESS
        return not (has_effects or has_node(code, n.Return, n.Assign, n.While, n.Propagate))

    def leaves_trace(self, nodes: Iterable[n.Node]) -> bool:
        return bool(combined(self._operations(nodes)) & ~_WITHOUT_TRACE)

    def commits(self, code: n.Node) -> bool:
        return bool(combined(self._operations(walk(code))) & Effect.COMMIT)

    def note_changes(self, code: n.Node, path: Path) -> None:
        """Record what some code that is left out would have written."""
        writes = (x for x in self._operations(walk(code)) if x.effects & Effect.WRITE_DATA)
        path.changed |= {id(write.slot[1]) if write.slot else None for write in writes}

    def _reads_changes(self, operation: Operation, path: Path) -> bool:
        if not operation.effects & (Effect.READ_SLOT | Effect.READ_STATE | Effect.READ_JOBS):
            return False
        return (id(operation.slot[1]) if operation.slot else None) in path.changed

    def _operations(self, nodes: Iterable[n.Node]) -> list[Operation]:
        return self._effects.within(self.body, nodes)


def has_node(root: n.Node, *kinds: type[n.Node]) -> bool:
    return any(isinstance(node, kinds) for node in walk(root))
