"""What the pages of one cell share, and the code that their lowering adds to the program."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from itertools import chain, count

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.catalogue.builtins import BUILTINS, Effect
from ..frontend.declarations.cell_guards import FRAME
from ..frontend.declarations.tenant_roles import tenant_declarations
from ..frontend.diagnostics import Diagnostic
from ..frontend.program import Program, handlers_of, sections
from ..frontend.source import Span
from ..resolve.annotations.routes import LOGIN_PAGE
from ..resolve.code.bodies import handler_body
from ..resolve.code.effects import effects_of
from ..resolve.data_flow.rule_reads import is_range
from ..workflows import syntax as s
from .declared_types import DeclaredTypes, Variables
from .syntax import VIEW, InvalidPage, page_error, placed, record_type

RECORDS = ""
"""In place of a cell, the owner of the names of records."""


@dataclass
class Output:
    """The generated records, and the generated handlers by the names of their cells.

    `is_taken` tells whether other generated code has a name in an owner.
    """

    program: Program
    is_taken: Callable[[str, str], bool] = lambda _owner, _name: False
    records: list[n.Cell] = field(default_factory=list)
    handlers: dict[str, list[n.Handler]] = field(default_factory=dict)

    def add_handler(self, cell: n.Cell, handler: n.Handler, span: Span) -> str:
        """Add a handler under a name that is free in `cell`, and return that name."""
        added = self.handlers.setdefault(cell.name, [])
        taken = {*handlers_of(cell), *(other.name for other in added)}
        name = self._unused(cell.name, handler.name, taken)
        role = handler.page_role or n.PAGE_PART
        added.append(placed(replace(handler, name=name, page_role=role), span))
        return name

    def add_record(self, words: str, fields: Iterable[n.Param], span: Span) -> n.TypeRef:
        """Add a record type whose name is made of `words`."""
        wanted = "".join(word.capitalize() for word in words.split("_"))
        taken = {cell.name for cell in (*self.program.all_cells, *self.records)}
        name = self._unused(RECORDS, wanted, taken)
        self.records.append(record_type(name, fields, span))
        return n.TypeRef(name)

    def _unused(self, owner: str, wanted: str, taken: set[str]) -> str:
        names = chain([wanted], (f"{wanted}{number}" for number in count(2)))
        return next(x for x in names if x not in taken and not self.is_taken(owner, x))


class CellPages:
    """A cell with pages. `library` is the name of the cell of the library `ui`."""

    def __init__(self, output: Output, cell: n.Cell, library: str) -> None:
        self.output = output
        self.program = output.program
        self.cell = cell
        self.types = DeclaredTypes(self.program, self.program.cells_by_name[cell.name])
        self._library = library
        self.errors: list[Diagnostic] = []
        self.shared: dict[tuple[str, str], str] = {}
        """The added handlers that several pages call, by the cell and the name that they serve."""
        self.tenant = ""
        """The name that the program's `tenant` declaration gives to the key of a tenant."""
        for owner, declaration in tenant_declarations(self.program):
            self.tenant = handlers_of(owner)[declaration.role].params[-1].name

    def report(self, invalid: InvalidPage) -> None:
        self.errors.append(page_error(*invalid.args))

    @contextmanager
    def recovering(self) -> Iterator[None]:
        """Report an `InvalidPage` and go on, so that a page's other errors are found too."""
        try:
            yield
        except InvalidPage as invalid:
            self.report(invalid)

    def ui(self, name: str, *args: s.Operand) -> n.Call:
        """Return a call of the library."""
        return s.call(f"{self._library}.{name}", *args)

    def draw(self, name: str, *args: s.Operand) -> n.Call:
        """Return a call of a piece of the library, which takes the view first."""
        return self.ui(name, VIEW, *args)

    def add(self, handler: n.Handler, span: Span) -> str:
        return self.output.add_handler(self.cell, handler, span)

    def may_reject(self, code: n.Node) -> bool:
        """Return whether some code has a `require`, or calls a handler of the program."""
        calls = (node.name for node in walk(code) if isinstance(node, n.Call))
        callees = filter(None, map(self.types.handler, calls))
        has_own_call = any(cell.name != self._library for cell, _ in callees)
        return has_own_call or any(isinstance(node, n.Require) for node in walk(code))

    def tenant_slot_in(self, code: list[n.Node]) -> n.Slot | None:
        """Return a slot with a tenant whose rows some code lists, itself or through handlers."""
        effects, nodes = effects_of(self.program), [*walk(root) for root in code]
        callees = filter(None, (self.types.handler(x.name) for x in nodes if isinstance(x, n.Call)))
        slots = [self.types.slot(x.target, {}) for x in nodes if isinstance(x, n.Field)]
        for body in effects.graph.reachable(handler_body(*callee) for callee in callees):
            reads = effects.within(body, walk(body.root))
            slots += (read.slot[1] for read in reads if read.slot and is_range(read.name))
        has_tenant = (x for x in slots if x and any(y.name == n.TENANT for y in x.properties))
        return next(has_tenant, None)

    def effects_of_call(self, name: str) -> Effect:
        if callee := self.types.handler(name):
            return effects_of(self.program).summary(handler_body(*callee))
        return BUILTINS[name].effects if name in BUILTINS else Effect.NONE

    def frame(self, page: n.Page, request: str, variables: Variables) -> n.Expr:
        """Return the call of the cell's frame, whose arguments are the page's of the same names."""
        note = next((note for note in self.cell.annotations if note.word == FRAME), None)
        if note is None:
            return s.map_of({})
        callee = self.types.handler(note.names[0])
        if callee is None or len(note.names) > 1:
            fix = "name one handler that returns a `Frame`"
            raise InvalidPage(f"the frame '{note.names[0]}' is no handler", note, fix)
        owner, handler = callee
        requests = self.program.requests(handler)
        for param in handler.params:
            if param.name not in (*requests, *variables):
                message = f"the frame takes '{param.name}', which this page does not have"
                raise InvalidPage(message, page, f"add `{{{param.name}}}` to the page's path")
        args = (request if param.name in requests else param.name for param in handler.params)
        return placed(s.call(f"{owner.name}.{handler.name}", *args), note.span)

    def login_frame(self, request: str) -> n.Expr | None:
        """Return the call of the login page's frame, if another cell has it and lets us call it."""
        for cell in self.program.cells:
            logins = [page for page in sections(cell, n.Page) if LOGIN_PAGE in page.annotations]
            if not logins or cell.name == self.cell.name:
                continue
            with suppress(InvalidPage):  # the frame takes more than the request
                call = CellPages(self.output, cell, self._library).frame(logins[0], request, {})
                if isinstance(call, n.Call) and "._" not in call.name:
                    return call
        return None
