"""State shared by the passes: the program, manifest and cached traversals."""

from collections.abc import Callable, Iterable, Iterator
from functools import cached_property

from somart.core.base.lazy_dataclass import Frozen

from ..frontend import nodes as n
from ..frontend.ast_walk import children
from ..frontend.diagnostics import Diagnostic, Severity, severity_of
from ..frontend.program import (
    Program,
    handlers_of,
    per_program,
    sections,
    slots_of,
    tracked,
)
from ..manifest import Manifest
from ..resolve.code.bodies import Body
from ..resolve.code.call_syntax import calls
from ..resolve.code.effects import ProgramEffects, effects_of
from ..resolve.code.name_resolution import Resolution, resolve
from ..typecheck import ProgramTypes, infer


class CheckContext(Frozen):
    """The inputs and caches of one checker run."""

    program: Program
    given_manifest: Manifest | None
    warns: bool = True
    """False if only errors are shown, so that a pass can skip costly advice."""

    @property
    def manifest(self) -> Manifest:
        assert self.given_manifest is not None, "`findings_in` keeps results without their manifest"
        return self.given_manifest

    @cached_property
    def resolution(self) -> Resolution:
        """The resolved names and calls of the program."""
        return resolve(self.program)

    @cached_property
    def effects(self) -> ProgramEffects:
        """What each body reads, writes and sends."""
        return effects_of(self.program)

    @cached_property
    def types(self) -> ProgramTypes:
        """The types of the program's expressions."""
        return infer(self.program)

    @cached_property
    def bodies(self) -> tuple[Body, ...]:
        """All executable bodies, cell by cell, including the assertions of test cells."""
        return tuple(self.resolution.bodies())

    def written_builtins(self, body: Body) -> list[n.Call]:
        """Return the calls of builtins that are written in `body`, and not expanded into it."""
        return _written_builtins(self.program, body)

    @cached_property
    def handler_names(self) -> frozenset[str]:
        """The handler names of all cells, including interior cells."""
        return _handler_names(self.program)

    @cached_property
    def machines(self) -> tuple[n.Machine, ...]:
        """The state machines of all cells, including interior cells."""
        return tuple(*sections(cell, n.Machine) for cell in self.program.all_cells)

    @cached_property
    def slot_names(self) -> frozenset[str]:
        """The slot names of all cells, including interior cells."""
        return _slot_names(self.program)

    def parents(self, body: Body) -> dict[int, n.Node]:
        """Return the parent of each node in `body`, by the node's id."""
        return _parents(self.program, body)

    def ancestors(self, body: Body, node: n.Node) -> Iterator[n.Node]:
        """Yield the nodes around `node`, from the innermost."""
        parents = self.parents(body)
        while (parent := parents.get(id(node))) is not None:
            yield (node := parent)

    def nodes(self, root: n.Node) -> tuple[n.Node, ...]:
        """Return all nodes under `root`."""
        return self.resolution.written(root)


@tracked
def _written_builtins(program: Program, body: Body) -> list[n.Call]:
    resolution = resolve(program)
    return [
        node
        for node in calls(resolution.nodes(body))
        if node.span.source.text.startswith(node.name, node.site.start)
        and resolution.builtin(body, node)
    ]


@per_program
def _handler_names(program: Program) -> frozenset[str]:
    return frozenset(*handlers_of(cell) for cell in program.all_cells)


@per_program
def _slot_names(program: Program) -> frozenset[str]:
    return frozenset(*slots_of(cell) for cell in program.all_cells)


@tracked
def _parents(program: Program, body: Body) -> dict[int, n.Node]:
    return {id(child): node for node in resolve(program).nodes(body) for child in children(node)}


BodyCheck = Callable[[CheckContext, Body], Iterable[Diagnostic]]


def findings_in(
    context: CheckContext, *checks: BodyCheck, in_tests: bool = True
) -> Iterator[Diagnostic]:
    """Run some checks on each body, unless it has passed them and no edit has concerned them."""
    for body in context.bodies:
        if in_tests or not body.is_test:
            yield from _findings(context.program, body, context.warns, checks)


@tracked
def _findings(
    program: Program, body: Body, warns: bool, checks: tuple[BodyCheck, ...]
) -> list[Diagnostic]:
    body.root.span.source.note_read()  # a check may look at the text around a node
    context = CheckContext(program, None, warns)
    if findings := [*check(context, body) for check in checks]:
        program.analyses.drop_at_each_edit()
    return findings


def error(code: str, kind: str, message: str, node: n.Node, fix: str, **more: str) -> Diagnostic:
    """Return an error located at `node`. `more` may contain a hint."""
    return Diagnostic(code, Severity.ERROR, message, node.site, kind, fix=fix, **more)  # type: ignore[arg-type]


def diagnose(
    code: str, message: str, node: n.Node, fix: str, hint: str | None = None
) -> Diagnostic:
    """Return an error located at `node`, or a warning if the code is one of the `ADVICE`."""
    return Diagnostic(code, severity_of(code), message, node.site, fix=fix, hint=hint)
