"""Construction of a program's symbol index from its declarations and bodies."""

import re
from collections.abc import Iterator

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.declarations.absent_callers import written_name
from ..frontend.declarations.foreign_keys import foreign_keys
from ..frontend.declarations.identity_handlers import FIRST_LOGIN
from ..frontend.declarations.migrations import conversions_of
from ..frontend.expansion.named_arguments import named_arguments
from ..frontend.program import Program, handlers_of, sections, slots_of
from ..frontend.source import Source, Span
from ..frontend.syntax.printer import signature_text
from ..resolve import Resolution, resolve
from ..resolve.access.policies import ROWS
from ..resolve.annotations.scale_settings import scale_entries, shards_of
from ..resolve.code.bodies import Body
from ..resolve.code.call_syntax import calls, literal_string
from ..resolve.code.name_resolution import FoundSlot, HandlerCall
from ..resolve.code.scopes import Var
from ..workflows.sequential import without_generated_code
from .symbol_index import Occurrence, Symbol, SymbolIndex, SymbolKind

STORED = ("_done", "_failed")
"""The suffixes that form the names of a job's callbacks."""
_STATE = re.compile(
    r"(?<![\w.])([A-Za-z_]\w*)(?=\s*->)|(?<=->)\s*([A-Za-z_]\w*)|initial\s*:\s*(\w+)"
)
_NESTED = re.compile(r"\{[^{}]*\}")


def build_symbol_index(program: Program) -> SymbolIndex:
    """Return the symbol index of a program."""
    return _SymbolIndexer(without_generated_code(program)).run()


class _SymbolIndexer:
    def __init__(self, program: Program) -> None:
        self.program = program
        self.resolution: Resolution = resolve(program)
        self.symbol_index = SymbolIndex()
        self.handlers: dict[int, Symbol] = {}
        self.slots: dict[int, Symbol] = {}
        self.settings: dict[str, Symbol] = {}
        self.types: dict[str, Symbol] = {}
        self.variants: dict[tuple[str, str], Symbol] = {}
        self.cells: dict[str, Symbol] = {}
        self.states: dict[tuple[int, str], Symbol] = {}
        self.variables: dict[int, Symbol] = {}
        self.page_variables: dict[tuple[Span, str], Symbol] = {}
        self.parameters: dict[tuple[Symbol, str], Symbol] = {}
        self.originals: dict[int, Var] = {}
        """Maps a lambda's copy of a variable that it assigns to the original; both are one symbol.
        """
        self.statuses: set[int] = set()
        """The variables of the current body that hold the result of `get_status`."""
        self.shorthands: set[tuple[Source, int]] = set()
        """The places where a variable is also a key, as in `{ a, b }`."""
        self.recorded: set[tuple[Source, int]] = set()

    def run(self) -> SymbolIndex:
        for cell in self.program.declared_cells:
            if not cell.is_test_file:
                self._declare(cell)
        for name, one in self.program.settings.items():
            self.settings[name] = Symbol(SymbolKind.SETTING, name, declaration=one.span.text)
            self._record_word(self.settings[name], one.span, name, declares=True)
        for alias in (*module.aliases for module in self.program.modules):
            name = re.findall(r"\w+", alias.span.text)[1]  # loading may have prefixed it
            self.types[alias.name] = Symbol(SymbolKind.TYPE, name, declaration=alias.span.text)
            self._record_word(self.types[alias.name], alias.span, name, declares=True)
        for module in self.program.modules:
            self._use_written_names(module)
        for cell in self.program.all_cells:
            if self.variants:
                for node in walk(cell):
                    self._use_variant(node)
            self._use_signals(cell)
            self._use_slots(cell)
        # The rules and policies of foreign keys and tenant fields have no text of their own.
        generated = {x.declaration.span for c in self.program.all_cells for x in foreign_keys(c)}
        slots = (*slots_of(cell).values() for cell in self.program.all_cells)
        generated.update(slot.tenant.span for slot in slots if slot.tenant)
        for body in self.resolution.bodies():
            if body.root.span not in generated:
                self._index_body(body)
        for module in self.program.modules:
            self._use_argument_names(module)
        return self.symbol_index

    # --- Declarations -----------------------------------------------------------------------------

    def _declare(self, cell: n.Cell) -> None:
        kind = SymbolKind.TYPE if cell.kind == "type" else SymbolKind.CELL
        shown = cell.span.text if cell.kind == "type" else f"cell {cell.name}"
        written = cell.name_span.text
        symbol = Symbol(kind, written, declaration=shown)
        self.cells[cell.name] = symbol
        if cell.kind == "type":
            self.types[cell.name] = symbol
        self._record_word(symbol, cell.span, written, declares=True)
        for handler in handlers_of(cell).values():
            word = "workflow" if handler.name in self.program.workflows_of(cell) else "on"
            text = f"{word} {signature_text(handler)}"
            if handler.page_role == n.PAGE:  # its parameters are no longer those of the source
                text = " ".join(handler.span.text.partition("[GET")[0].split())
            self._add(
                self.handlers, handler, Symbol(SymbolKind.HANDLER, handler.name, cell.name, text)
            )
        for slot in slots_of(cell).values():
            end = slot.span.end
            text = " ".join(slot.span.source.text[slot.span.start : end].split())
            self._add(self.slots, slot, Symbol(SymbolKind.SLOT, slot.name, cell.name, text))
        for migration, step, handler in conversions_of(cell):
            if migration.cell:  # it has the stored name, which a rename keeps
                continue
            after_params = Span(step.span.source, handler.params[-1].span.end, step.span.end)
            for name, span in {step.target: after_params, step.source: step.span}.items():
                if name in slots_of(cell):
                    self._record_slot((cell, slots_of(cell)[name]), span)
        for machine in sections(cell, n.Machine):
            self._declare_states(cell, machine)
        for flow in (flow for flow in self.program.workflows if flow.cell == cell.name):
            self._declare_steps(cell, flow.node)
        for block in sections(cell, n.Variants):
            for variant in block.variants:
                found = Symbol(SymbolKind.VARIANT, variant.name, cell.name, variant.span.text)
                self.variants[cell.name, variant.name] = found
                self._record_word(found, variant.span, variant.name, declares=True)

    def _add(self, table: dict[int, Symbol], node: n.Handler | n.Slot, symbol: Symbol) -> None:
        table[id(node)] = symbol
        self._record_word(symbol, node.span, node.name, declares=True)

    def _declare_steps(self, cell: n.Cell, flow: n.Workflow) -> None:
        """Index the steps of a workflow and its named ends, which are its states."""
        for node in walk(flow):
            match node:
                case n.Step(name) | n.End(str(name)):
                    new = Symbol(SymbolKind.STATE, name, flow.name, f"state of {flow.name}")
                    symbol = self.states.setdefault((id(cell), name), new)
                    self._record_word(symbol, node.span, name, declares=symbol is new)

    def _declare_states(self, cell: n.Cell, machine: n.Machine) -> None:
        """Index a machine's states, which appear next to `->` or after `initial`."""
        span = machine.span
        text = span.source.text[span.start : span.end]
        head, brace, drawing = text.partition("{")
        while (flat := _NESTED.sub(lambda m: " " * len(m[0]), drawing)) != drawing:
            drawing = flat  # Guards and effects are indexed as separate bodies.
        for found in _STATE.finditer(drawing):
            group = next(number for number in (1, 2, 3) if found[number])
            name, start = found[group], found.start(group) + len(head) + len(brace) + span.start
            symbol = self.states.get((id(cell), name))
            if symbol is None:
                symbol = Symbol(SymbolKind.STATE, name, machine.name, f"state of {machine.name}")
                self.states[id(cell), name] = symbol
            first = not self.symbol_index.mentions.get(symbol)
            self.symbol_index.note(Occurrence(span.source, start, start + len(name), symbol, first))

    # --- References in declarations ---------------------------------------------------------------

    def _use_written_names(self, module: n.Module) -> None:
        """Index what loading expands or drops: types, qualifiers and shorthand fields."""
        parameters: tuple[str, ...] = ()
        for node in walk(module):
            parameters = getattr(node, "type_params", parameters)
            self.shorthands.update((one.span.source, one.span.start) for one in _keys(node))
            self._use_variant(node)
            if isinstance(node, n.Name | n.Assign) and node.name in self.settings:
                self._record_word(self.settings[node.name], node.span, node.name)
            if isinstance(node, n.TypeRef | n.Name | n.Record):
                name: str | None = node.name.partition(".")[0]
            else:
                name = (
                    node.type if isinstance(node, n.Machine) else getattr(node, "type_name", None)
                )
            if name in self.types and name not in parameters:
                self._record_word(self.types[name], node.span, self.types[name].name)

    def _use_argument_names(self, module: n.Module) -> None:
        """Index the `limit` of `f(limit: 3)` as a use of that parameter."""
        for call in (one for one in walk(module) if isinstance(one, n.Call | n.Method | n.Later)):
            for argument in named_arguments(call.args):
                span = call.span
                callee = self.symbol_index.at(span.source.path, span.start + span.text.index("("))
                if callee and (symbol := self.parameters.get((callee.symbol, argument.name))):
                    self._record_word(symbol, argument.span, argument.name)

    def _use_variant(self, node: n.Node) -> None:
        if isinstance(node, n.Field | n.Method) and isinstance(node.target, n.Name):
            if symbol := self.variants.get((node.target.name, node.name)):
                self._record_word(symbol, node.site, symbol.name)
        elif isinstance(node, n.Name | n.Call | n.Record | n.VariantPattern):
            info = self.program.variants.get(node.name)
            if info is not None:
                symbol = self.variants[info.type_name, info.decl.name]
                self._record_word(symbol, node.site, symbol.name)

    def _use_slots(self, cell: n.Cell) -> None:
        """Index the slots that a cell's declarations name."""
        named = [(key.target, _last_word(key.declaration.args[0])) for key in foreign_keys(cell)]
        for tenant in sections(cell, n.Tenant):
            key = handlers_of(cell)[tenant.role].params[-1].span
            named.append((tenant.slot, Span(key.source, key.end, tenant.span.end)))
        for policy in (x for x in sections(cell, n.Policy) if not (x.of_tenant or x.of_roles)):
            row = handlers_of(cell)[policy.handler].params[-1].span
            named.append((policy.slot, Span(row.source, row.end, policy.span.end)))
        for handler in handlers_of(cell).values():
            notes = (note for note in handler.named if note.word == FIRST_LOGIN)
            named += ((name, note.span) for note in notes for name in note.names)
        if shard := scale_entries(cell).get("shard"):
            named += ((name, shard.span) for name in shards_of(cell))
        properties = [*machine.properties for machine in sections(cell, n.Machine)]
        for flow in (flow for flow in self.program.workflows if flow.cell == cell.name):
            properties += flow.node.properties
        for prop in (prop for prop in properties if prop.name == ROWS):
            named += ((arg.value, arg.span) for arg in prop.args if isinstance(arg, n.Str))
        for name, span in named:
            self._record_slot(self.resolution.find_slot(cell, name), span)

    def _use_signals(self, cell: n.Cell) -> None:
        own = handlers_of(cell)
        for face in sections(cell, n.Face):
            for declared in face.declarations:
                if isinstance(declared, n.Signature) and declared.name in own:
                    symbol = self.handlers[id(own[declared.name])]
                    self._record_word(symbol, declared.span, declared.name)
        for timer in sections(cell, n.After):
            if timer.state:
                self._record_state(cell, timer.state, timer.span)

    # --- Bodies -----------------------------------------------------------------------------------

    def _index_body(self, body: Body) -> None:
        scopes = self.resolution.scopes(body)
        for function in (scopes.function, *scopes.functions.values()):
            self.originals.update({id(copy): var for var, copy in function.copies.items()})
        if body.handler is not None:
            for param, var in zip(body.handler.params, scopes.function.variables, strict=False):
                self._record_variable(var, body, param.span, declares=True)
                if owner := self.handlers.get(id(body.handler)):
                    self.parameters[owner, param.name] = self.variables[id(var)]
        nodes = self.resolution.nodes(body)
        self.statuses = {
            id(scopes.var(node))
            for node in nodes
            if isinstance(node, n.Let | n.Assign) and _is_get_status(node.value)
        }
        for node in nodes:
            known = scopes.var(node)
            if known is not None and node.span.start < node.span.end:
                self._record_variable(known, body, node.site)
            if isinstance(node, n.Method | n.Field):
                self._record_slot(self.resolution.slot(body, node.target), node.target.span)
            self._index_call(body, node)
        for node in calls(nodes):
            self._record_callee(body, node)

    def _index_call(self, body: Body, node: n.Node) -> None:
        if isinstance(node, n.Later):
            found = self.resolution.handler(body.cell, node.name)
            if found is not None and found.handler is not None:
                self._record_handler(found.handler, node.span, node.name)
        elif isinstance(node, n.Audience) and node.slot:
            self._record_slot(self.resolution.find_slot(body.cell, node.slot), _last_word(node))
        elif isinstance(node, n.Emit):
            for receiver in self.resolution.receivers(body.cell, node.name):
                if receiver.handler is not None:
                    self._record_word(self.handlers[id(receiver.handler)], node.span, node.name)
                    return
        elif isinstance(node, n.Binary) and node.op in ("==", "!="):
            for one, other in ((node.left, node.right), (node.right, node.left)):
                if self._is_status(body, one):
                    self._record_state(body.cell, literal_string(other), other.span)
        elif isinstance(node, n.Match) and self._is_status(body, node.subject):
            for arm in node.arms:
                for pattern in arm.patterns:
                    if isinstance(pattern, n.LiteralPattern):
                        state = literal_string(pattern.value)
                        self._record_state(body.cell, state, pattern.span)

    def _is_status(self, body: Body, node: n.Node) -> bool:
        """Return whether `node` is a `get_status` call or a variable assigned from one."""
        return _is_get_status(node) or id(self.resolution.scopes(body).var(node)) in self.statuses

    def _record_callee(self, body: Body, node: n.Call) -> None:
        target, name, args = self.resolution.call(body, node), node.name, node.args
        if isinstance(target, HandlerCall) and target.body.handler is not None:
            written = written_name(target.body.name)
            handler = handlers_of(target.body.cell)[written]
            self._record_handler(handler, node.site, name.removesuffix(target.body.name) + written)
        elif name == "transition" and len(args) >= 2:
            self._record_state(body.cell, literal_string(args[1]), args[1].span)
        elif name == "delegate" and literal_string(args[0]) and len(args) > 1:
            for found in self.resolution.delegates(body.cell, args):
                if found.handler is not None and found.name == literal_string(args[1]):
                    self._record_word(self.handlers[id(found.handler)], args[1].span, found.name)

    def _record_slot(self, slot: FoundSlot | None, span: Span) -> None:
        """Record the first `slot` or `Cell.slot` in `span`."""
        if slot is None or id(slot[1]) not in self.slots:
            return
        cell, name = slot[0].name, slot[1].name
        if written := re.search(rf"(?:\b({cell})\s*\.|(?<![\w.]))({name})\b", span.text):
            if written[1]:
                self._record_occurrence(self.cells[cell], span, written.start(), len(cell))
            self._record_occurrence(self.slots[id(slot[1])], span, written.start(2), len(name))

    def _record_handler(self, handler: n.Handler, span: Span, called: str) -> None:
        cell, _, name = called.rpartition(".")
        if cell in self.cells:
            self._record_word(self.cells[cell], span, self.cells[cell].name)
        self._record_word(self.handlers[id(handler)], span, name)

    def _record_state(self, cell: n.Cell, name: str | None, span: Span) -> None:
        owner = self.resolution.machine_cell(cell)
        symbol = None if name is None else self.states.get((id(owner), name))
        if symbol is not None:
            self._record_word(symbol, span, symbol.name)

    def _record_variable(self, var: Var, body: Body, span: Span, declares: bool = False) -> None:
        while id(var) in self.originals:
            var = self.originals[id(var)]
        symbol = self.variables.get(id(var))
        if symbol is None and body.handler and body.handler.page_role:
            # The handlers of a page have copies of its variables, which are one symbol.
            symbol = self.page_variables.get((span, var.name))
        if symbol is None:
            symbol = Symbol(
                SymbolKind.VARIABLE,
                var.name,
                body.name,
                f"{var.origin} of {body.name}",
                is_parameter=var.origin == "param",
            )
            self.page_variables[span, var.name] = symbol
            declares = True
        self.variables[id(var)] = symbol
        self._record_word(symbol, span, var.name, declares)

    # --- Occurrences ------------------------------------------------------------------------------

    def _record_word(self, symbol: Symbol, span: Span, word: str, declares: bool = False) -> None:
        """Record the first whole-word match of `word` in `span` as an occurrence."""
        text = span.source.text
        pattern = re.compile(rf"(?<![\w]){re.escape(word)}(?!\w)")
        found = pattern.search(text, span.start, max(span.end, span.start + len(word)))
        if found is not None:
            self._record_occurrence(symbol, span, found.start() - span.start, len(word), declares)

    def _record_occurrence(
        self, symbol: Symbol, span: Span, offset: int, length: int, declares: bool = False
    ) -> None:
        start = span.start + offset
        is_key = symbol.kind is SymbolKind.VARIABLE and (span.source, start) in self.shorthands
        found = Occurrence(span.source, start, start + length, symbol, declares, is_key)
        if (span.source, start) not in self.recorded:  # expansions copy nodes
            self.recorded.add((span.source, start))
            self.symbol_index.note(found)


def _last_word(node: n.Node) -> Span:
    """Return the span of the name at the end of a node, with its qualifiers."""
    word = re.split(r"[^\w.]", node.span.text)[-1]
    return Span(node.span.source, node.span.end - len(word), node.span.end)


def _keys(node: n.Node) -> Iterator[n.Node]:
    """Yield the nodes that are at the place of a field's name."""
    if isinstance(node, n.Str):
        yield node
    elif isinstance(node, n.Record | n.MapPattern | n.VariantPattern):
        for key, value in node.fields:
            before = node.span.source.text[node.span.start : value.span.start]
            if value.span.text == key and not before.rstrip("( \t\n").endswith(":"):
                yield value


def _is_get_status(node: n.Node) -> bool:
    return isinstance(node, n.Call) and node.name == "get_status"


def job_callback_names(name: str) -> Iterator[str]:
    """Yield the names of the handlers that receive the results of the job `name`."""
    yield from (name + end for end in STORED)
