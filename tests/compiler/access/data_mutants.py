"""Small edits of the data that policies and guards read, and twins of routes without their guards.

What they read is found in the syntax, so that the law does not take the table's word for it.
"""

import re

from somac.frontend import nodes as n
from somac.frontend.ast_walk import walk
from somac.frontend.catalogue.builtins import Effect
from somac.frontend.declarations.identity_handlers import identity_kind
from somac.frontend.declarations.tenant_slots import tenant_path
from somac.frontend.source import Span
from somac.resolve.access.policies import policies_of
from somac.resolve.access.rights import client_handlers, rights_of
from somac.resolve.code.effects import effects_of
from somac.typecheck import infer
from tests.compiler.access.code_mutants import CALLER, Mutant, other_constant


def data_mutants_of(program):
    """Return each mutant once, in a fixed order."""
    mutator = _DataMutator(program)
    mutants = (*mutator.of_defaults(), *mutator.of_lifetimes(), *mutator.of_writes())
    written = (x for x in (*mutants, *mutator.twins()) if x.span not in program.generated_spans)
    return list({(mutant.span, mutant.text): mutant for mutant in written}.values())


class _DataMutator:
    def __init__(self, program):
        self.program, self.effects = program, effects_of(program)
        successors = rights_of(program).successors
        self.served = self.effects.graph.reachable(client_handlers(program), successors)
        self.fields, self.slots = {}, {}  # as ordered sets
        types = infer(program)
        for body, nodes in self.deciding_code():
            for node in (node for node in nodes if isinstance(node, n.Field)):
                self.fields[types.of(node.target).name, node.name] = None
            for use in (x for x in self.effects.within(body, nodes) if x.slot):
                self.slots[id(use.slot[1])] = use.slot[1]

    def deciding_code(self):
        """Yield the nodes of policies, of identity handlers and of the tests of the caller."""
        graph = self.effects.graph
        roots = [policy.body for policy in policies_of(self.program)]
        roots += (x for x in graph.bodies if x.handler and identity_kind(self.program, x.handler))
        for body in graph.reachable(roots):
            yield body, list(walk(body.root))
        for body in self.served:
            for guard in _guards(body):
                yield body, list(walk(guard.constraint))

    def of_defaults(self):
        rows = {slot.type.args[-1].name for slot in self.all_slots() if slot.type.args}
        for record, name in (pair for pair in self.fields if pair[0] in rows):
            fields = self.program.records[record].fields if record in self.program.records else ()
            for default in (x.default for x in fields if x.name == name and x.default):
                if other := other_constant(self.program, default):
                    yield Mutant("data", "change a default", default.span, other, None)

    def all_slots(self):
        uses = self.effects.in_bodies(self.served)
        return {id(use.slot[1]): use.slot[1] for use in uses if use.slot}.values()

    def of_lifetimes(self):
        for slot in self.slots.values():
            declared = slot.span.text if slot.span.text.endswith("]") else f"{slot.span.text} []"
            if "ttl(" in declared:
                edits = [re.sub(r"ttl\((\d)", r"ttl(9\1", declared)]
            else:
                start, _, properties = declared.partition(" [")
                limits = ("ttl(1d)", "capacity(9), evict(lru)")
                edits = [f"{start} [{x}, {properties}".replace(", ]", "]") for x in limits]
            for text in (text for text in edits if text != declared):
                yield Mutant("data", "change a lifetime", slot.span, text, None)

    def of_writes(self):
        for body in self.served:
            statements = {id(x.value) for x in walk(body.root) if isinstance(x, n.ExprStmt)}
            for use in self.effects.own(body):
                if not (use.slot and use.name in ("set", "delete") and use.args):
                    continue
                entries = list(self.deciding_entries(use.slot[1], use.args[-1]))
                for value in entries:
                    other = '"x"' if value.span.text == "req.user" else None
                    if other := other or other_constant(self.program, value):
                        yield Mutant("data", "change a stored field", value.span, other, body)
                is_whole = use.name == "delete" or isinstance(use.args[-1], n.MapLit | n.Bool)
                is_read = entries or (is_whole and id(use.slot[1]) in self.slots)
                if is_read and id(use.node) in statements:
                    yield Mutant("data", "drop a write", use.node.span, "()", body)

    def deciding_entries(self, slot, row):
        if not isinstance(row, n.RecordBuilder):
            return
        for key, value in row.entries:
            name = getattr(key, "value", None)
            if (slot.type.args[-1].name, name) in self.fields and name != tenant_path(slot):
                yield value

    def twins(self):
        """Yield a second route beside each guarded one that writes, without its guards."""
        for body in (x for x in client_handlers(self.program) if x.handler.routes):
            whole = body.handler.span
            text = re.sub(r"\brole\([^)]*\)", "user", whole.text)
            for guard in _guards(body):
                text = text.replace(guard.span.text, "")
            reached = self.effects.graph.reachable([body])
            if text != whole.text and self.effects.in_bodies(reached, Effect.WRITE_DATA):
                twin = re.sub(r'\b((?:GET|POST|PUT|PATCH|DELETE) "[^"]*)', r"\1/twin", text)
                twin = twin.replace(f"on {body.name}(", f"on {body.name}_twin(", 1)
                end = Span(whole.source, whole.end - 1, whole.end)
                yield Mutant("data", "add an unguarded twin", end, f"}}\n{twin}", None)


def _guards(body):
    requirements = (x for x in walk(body.root) if isinstance(x, n.Require))
    written = (x for x in requirements if x.span.text.startswith("require"))
    return [x for x in written if CALLER.search(x.constraint.span.text)]
