"""State shared by the passes: the program, manifest and cached traversals."""

from collections.abc import Iterator
from functools import cached_property

from somart.core.base.lazy_dataclass import Frozen

from ..frontend import nodes as n
from ..frontend.ast_walk import children
from ..frontend.diagnostics import Diagnostic, Severity, severity_of
from ..frontend.program import Program, handlers_of, sections, slots_of
from ..manifest import Manifest
from ..resolve.code.bodies import Body
from ..resolve.code.call_syntax import calls
from ..resolve.code.effects import ProgramEffects, effects_of
from ..resolve.code.name_resolution import Resolution, resolve
from ..typecheck import ProgramTypes, infer


class CheckContext(Frozen):
    """The inputs and caches of one checker run."""

    program: Program
    manifest: Manifest
    warns: bool = True
    """False if only errors are shown, so that a pass can skip costly advice."""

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
        if id(body.root) not in self._written_builtins:
            self._written_builtins[id(body.root)] = [
                node
                for node in calls(self.resolution.nodes(body))
                if node.span.source.text.startswith(node.name, node.site.start)
                and self.resolution.builtin(body, node)
            ]
        return self._written_builtins[id(body.root)]

    @cached_property
    def _written_builtins(self) -> dict[int, list[n.Call]]:
        return {}

    @cached_property
    def handler_names(self) -> frozenset[str]:
        """The handler names of all cells, including interior cells."""
        return frozenset(*handlers_of(cell) for cell in self.program.all_cells)

    @cached_property
    def machines(self) -> tuple[n.Machine, ...]:
        """The state machines of all cells, including interior cells."""
        return tuple(*sections(cell, n.Machine) for cell in self.program.all_cells)

    @cached_property
    def slot_names(self) -> frozenset[str]:
        """The slot names of all cells, including interior cells."""
        return frozenset(*slots_of(cell) for cell in self.program.all_cells)

    def parents(self, body: Body) -> dict[int, n.Node]:
        """Return the parent of each node in `body`, by the node's id. The result is cached."""
        if id(body.root) not in self._parents:
            nodes = self.resolution.nodes(body)
            self._parents[id(body.root)] = {
                id(child): node for node in nodes for child in children(node)
            }
        return self._parents[id(body.root)]

    @cached_property
    def _parents(self) -> dict[int, dict[int, n.Node]]:
        return {}

    def ancestors(self, body: Body, node: n.Node) -> Iterator[n.Node]:
        """Yield the nodes around `node`, from the innermost."""
        parents = self.parents(body)
        while (parent := parents.get(id(node))) is not None:
            yield (node := parent)

    def nodes(self, root: n.Node) -> tuple[n.Node, ...]:
        """Return all nodes under `root`. The result is cached."""
        return self.resolution.written(root)


def error(code: str, kind: str, message: str, node: n.Node, fix: str, **more: str) -> Diagnostic:
    """Return an error located at `node`. `more` may contain a hint."""
    return Diagnostic(code, Severity.ERROR, message, node.site, kind, fix=fix, **more)  # type: ignore[arg-type]


def diagnose(
    code: str, message: str, node: n.Node, fix: str, hint: str | None = None
) -> Diagnostic:
    """Return an error located at `node`, or a warning if the code is one of the `ADVICE`."""
    return Diagnostic(code, severity_of(code), message, node.site, fix=fix, hint=hint)
