"""The part of a program on which some verdicts depend, by which they are cached."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.builtins import Effect
from ..frontend.decimals import has_decimals
from ..frontend.program import Program
from ..frontend.source import Span
from ..manifest import Manifest
from ..resolve.bodies import Body
from ..resolve.callgraph import call_graph
from ..resolve.effects import effects_of
from ..resolve.policies import policies_of
from ..resolve.routes import START_HOOKS
from . import terms as t
from .digests import digest_of
from .program_model import ProgramModel
from .properties import Property
from .steps import Step, cone_of


class CodeSlice:
    """The declarations of a program, with the code that some `roots` reach and the named rules.

    The `digest` ignores layout, tests and all other code. A span is cached as its index in
    `spans`, which stays the same if the code moves.
    """

    def __init__(self, program: Program, roots: Iterable[Body], rules: Collection[str]) -> None:
        graph = call_graph(program)
        always = [x for x in graph.bodies if x.kind == "rule" or x.name in START_HOOKS]
        always += (policy.body for policy in policies_of(program))
        needed = {id(body.root) for body in graph.reachable([*always, *roots])}

        def is_needed(section: n.Section) -> bool:
            if isinstance(section, n.Handler | n.Every | n.After | n.Test):
                return id(section.body) in needed
            return not isinstance(section, n.DataRule) or section.enforced or section.name in rules

        cells = [
            replace(cell, sections=tuple(filter(is_needed, cell.sections)))
            for cell in program.cells
            if cell.kind != "test"
        ]
        nodes = [node for cell in cells for node in walk(cell)]
        digits = [node.digits for node in nodes if isinstance(node, n.Float)]
        self.digest = digest_of(cells, digits, program.edition, has_decimals(program))
        self.spans = [node.span for node in nodes]

    def index_of(self, span: Span | None) -> int | None:
        """Return the index of the smallest span around one, if there is any."""
        around = (
            (other.end - other.start, at)
            for at, other in enumerate(self.spans)
            if span and other.source.path == span.source.path
            if other.start <= span.start and span.end <= other.end
        )
        return min(around, default=(0, None))[1]


def handler_digests(program: Program) -> dict[str, str]:
    """Return, by `Cell.handler`, a digest of the code that each handler may run."""
    effects = effects_of(program)
    bodies = [body for body in effects.graph.bodies if not body.is_test]
    own = {}
    for body in bodies:
        code = body.handler or body.root
        digits = [node.digits for node in walk(code) if isinstance(node, n.Float)]
        own[id(body.root)] = digest_of(body.cell.name, code, digits)
    digests: dict[str, str] = {}
    for body in (body for body in bodies if body.kind == "handler"):
        # A lambda that it calls may be written anywhere.
        is_open = effects.summary(body) & Effect.INDIRECT_CALL
        reached = bodies if is_open else effects.graph.reachable([body])
        name = f"{body.cell.name}.{body.name}"
        digests[name] = digest_of(digests.get(name), [own[id(x.root)] for x in reached])
    return digests


class ProgramSlice(CodeSlice):
    """Properties that may help to prove each other, and the code that writes their `cone`."""

    def __init__(
        self, model: ProgramModel, manifest: Manifest, properties: list[Property], cone: set[str]
    ) -> None:
        self.properties, self.names = properties, {prop.name for prop in properties}
        steps = [x for x in model.steps if any(w.table.name in cone for w in x.run.now.writes)]
        super().__init__(model.context.program, (x.body for x in steps if x.body), self.names)
        entries = [(step.name, step.is_call, _rights(step)) for step in steps]
        settings = manifest.verify, manifest.serve.types, sorted(model.context.fully_listed)
        self.digest = digest_of(self.digest, entries, settings, sorted(self.names))


def _rights(step: Step) -> object:
    """Return the rights of a step, which depend on all code that may enqueue it."""
    caller = step.run.caller
    return caller and (caller.is_system is t.FALSE, [slot.name for slot in caller.kept])


def slices_of(model: ProgramModel, manifest: Manifest) -> Iterator[ProgramSlice]:
    """Yield the groups of properties that share a name, or a table that can influence them."""
    tables = model.context.tables.by_name
    groups: list[tuple[set[str], set[str]]] = []
    for one in model.properties:
        read = tables if one.gap else one.run.tables_read
        names, cone = {one.name}, set(cone_of(model.steps, read, len(tables)))
        for group in [x for x in groups if x[0] & names or x[1] & cone]:
            groups.remove(group)
            names, cone = names | group[0], cone | group[1]
        groups.append((names, cone))
    for names, cone in groups:
        yield ProgramSlice(model, manifest, [x for x in model.properties if x.name in names], cone)
