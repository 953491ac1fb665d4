"""Makes the entries of slots: their policies as written, and a fingerprint for each operation."""

import re
from collections.abc import Iterable, Iterator

from ...flow import values as v
from ...flow.trace import Trace
from ...flow.typed_values import any_request, row_of
from ...flow.values import UNIT, Origin, Row, Value
from ...flow.wording import IDENTIFIER, declaration, one_line
from ...frontend import nodes as n
from ...frontend.declarations.absent_callers import written_name
from ...frontend.declarations.foreign_keys import CASCADE, KEY, ForeignKey, foreign_keys
from ...frontend.declarations.policies import READ, WRITES
from ...frontend.program import Program, handlers_of, per_program, sections, slots_of
from ...resolve.access.entry_names import slot_names
from ...resolve.access.policies import RowPolicy, policies_of, restricting
from ...resolve.access.tenants import tenant_of
from ...resolve.code.effects import effects_of
from ...typecheck import infer
from .normal_form import FALSE
from .operations import evaluator_of
from .table import Entry, Reason, fingerprint

OPERATIONS = (READ, *WRITES)
"""The order of the fingerprints of a slot."""
USER = v.field(any_request(), "user")
_IS_USER = v.apply("has a user")


def any_row(program: Program, slot: n.Slot, version: str = "the row") -> Row:
    row = row_of(program, slot, slot.name, UNIT, v.apply(version), is_unchecked=False)
    row.key = v.from_origin(v.apply("the key"), Origin(row, KEY))
    return row


def policy_conditions(
    program: Program, row: Row, policies: Iterable[RowPolicy], keeps_order: bool = False
) -> Iterator[Value]:
    """Yield the conditions under which some policies all hold for a row."""
    for policy in policies:
        rows = [row.value]
        if policy.node.of_changes:
            rows.insert(0, any_row(program, row.slot, "the old row").value)
        trace = Trace()
        evaluator = evaluator_of(program, trace, keeps_order)
        yield evaluator.call(policy.body, [any_request(), row.key, *rows])
        yield from map(v.negation, trace.requirements)
        yield v.TRUE if policy.is_public else _IS_USER


class SlotPolicies:
    """The conditions of the policies that restrict a slot, about any `row` of it."""

    def __init__(self, program: Program, slot: n.Slot, keeps_order: bool = False) -> None:
        self.row = any_row(program, slot)
        self.evaluated = [
            (policy, list(policy_conditions(program, self.row, [policy], keeps_order)))
            for policy in restricting(program, slot, writes=True)
        ]

    def of(self, operation: str) -> list[RowPolicy]:
        return [policy for policy, _ in self.evaluated if operation in policy.operations]

    def conditions(self, operation: str) -> list[Value]:
        return [*tests for policy, tests in self.evaluated if operation in policy.operations]

    def tests_caller(self, operations: Iterable[str]) -> bool:
        """Return whether the policies of some operations admit only certain users."""
        return any(v.CALLER in test.uses for x in operations for test in self.conditions(x))


@per_program
def slot_policies(program: Program) -> dict[int, SlotPolicies]:
    """Return the policies of all slots, by the ids of the slots."""
    slots = (*slots_of(cell).values() for cell in program.all_cells)
    return {id(slot): SlotPolicies(program, slot) for slot in slots}


def condition_fingerprints(program: Program, slot: n.Slot, keeps_order: bool = True) -> list[str]:
    policies = SlotPolicies(program, slot, keeps_order)
    return [fingerprint(v.junction("&&", policies.conditions(x))) for x in OPERATIONS]


def named_slots(program: Program) -> dict[str, tuple[n.Cell, n.Slot]]:
    """Return the program's own slots, by their names in the table."""
    names = slot_names(program)
    slots = ((cell, slot) for cell in program.all_cells for slot in slots_of(cell).values())
    return {names[id(slot)]: (cell, slot) for cell, slot in slots if id(slot) in names}


def with_consequences(test: Value) -> Iterator[Value]:
    """Yield the conjuncts of a test, and that each row exists of which they find a field."""
    for part in v.parts_of("&&", test):
        yield part
        opposite = v.negation(part)
        if opposite.operator == "==" and UNIT in opposite.operands:
            for found in (x for x in opposite.operands if x.operator.startswith(".")):
                yield v.negation(v.equality(found.operands[0], UNIT))


def slot_entry(program: Program, cell: n.Cell, slot: n.Slot) -> Entry:
    entry = Entry("", required=condition_fingerprints(program, slot), location=slot.span)
    for value, text, node in _grants(program, cell, slot):
        entry.reasons[fingerprint(value)] = Reason(text, node.span)
    entry.allowed = sorted(entry.reasons)
    written = [
        declaration(part, part.rows.body if part.rows else None)
        for part in _policies(program, cell, slot)
    ]
    remarks = "; ".join(_remarks(program, cell, slot))
    entry.text = "\n".join([f"// {remarks}", *written] if remarks else written)
    if not all(_is_private(program, slot, operation) for operation in OPERATIONS):
        entry.news = "is new"
    return entry


def _is_private(program: Program, slot: n.Slot, operation: str) -> bool:
    """Return whether an operation is only for the members of a row's tenant, or for its user."""
    policies = slot_policies(program)[id(slot)]
    tests = [*v.parts_of("&&", condition) for condition in policies.conditions(operation)]
    return any(policy.node.of_tenant for policy in policies.of(operation)) or any(
        test.digest == FALSE.digest
        or (test.operator == "==" and USER.digest in (x.digest for x in test.operands))
        for test in tests
    )


def _grants(program: Program, cell: n.Cell, slot: n.Slot) -> Iterator[tuple[Value, str, n.Node]]:
    """Yield what gives access to a slot without being a condition: roles and cascades."""
    if (tenant := tenant_of(program)) and tenant.slot is slot:
        for role in _roles(program):
            text = f"the role `{role}` has the rights of a member"
            yield v.apply(f"role {role}"), text, tenant.node
    for key in _cascading_keys(program, cell, slot):
        parent = slot_names(program).get(id(key.parent(program)))
        change = "deletes the rows" if key.on_delete == CASCADE else "changes the rows"
        text = f"a deletion in `{parent}` {change} whose `{key.path}` refers to it"
        yield v.apply(f"{key.on_delete} {key.path} {parent}"), text, key.declaration


def _cascading_keys(program: Program, cell: n.Cell, slot: n.Slot) -> list[ForeignKey]:
    keys = foreign_keys(cell) if restricting(program, slot, writes=True) else ()
    return [key for key in keys if key.slot is slot and key.on_delete]


def _remarks(program: Program, cell: n.Cell, slot: n.Slot) -> Iterator[str]:
    """Yield what the source of a slot's policies does not show."""
    if slot.tenant and slot.tenant.span.text != n.TENANT:
        yield re.sub(r'("[^"]*")|\s+', r"\1", slot.tenant.span.text).replace(",", ", ")
    if (tenant := tenant_of(program)) and tenant.slot is slot and (roles := _roles(program)):
        yield f"the roles of members: {', '.join(roles)}"
    if not any(policy.slot is slot for policy in policies_of(program)):
        yield "no policy"
    for key in _cascading_keys(program, cell, slot):
        parent = slot_names(program).get(id(key.parent(program)))
        yield f"references({key.path} -> {parent}, {key.on_delete})"


def _roles(program: Program) -> list[str]:
    """Return the roles in a tenant, if they are variants."""
    tenant = tenant_of(program)
    return sorted(program.sums.get(infer(program).result(tenant.role).name, ())) if tenant else []


# --- Source ---------------------------------------------------------------------------------------


@per_program
def written_cells(program: Program) -> dict[str, n.Cell]:
    """Return the cells as the files have them, before loading has expanded anything."""
    cells = [*module.cells for module in program.modules]
    for cell in cells:  # grows during iteration
        cells += (*interior.cells for interior in sections(cell, n.Interior))
    return {cell.name: cell for cell in cells if cell.kind != "type"}


def _policies(program: Program, cell: n.Cell, slot: n.Slot) -> list[n.Policy | n.Tenant]:
    parts = written_cells(program).get(cell.name, cell).sections
    return [x for x in parts if isinstance(x, n.Policy | n.Tenant) and x.slot == slot.name]


def constant_texts(program: Program, cell: str) -> dict[str, str]:
    """Return the source of the value of each constant that a cell can use by its plain name."""
    constants = [*module.consts for module in program.modules]
    if written := written_cells(program).get(cell):
        constants += sections(written, n.Const)
    return {constant.name: one_line(constant.value, {}) for constant in constants}


def helper_sources(program: Program) -> dict[str, str]:
    """Return the source of each handler and constant that policies use, by its qualified name."""
    tenant, cells = tenant_of(program), written_cells(program)
    roots = [*(policy.body for policy in policies_of(program)), *([tenant.role] if tenant else [])]
    sources: dict[str, str] = {}
    users = []
    for body in effects_of(program).graph.reachable(roots):
        name = written_name(body.name)
        if written := handlers_of(cells.get(body.cell.name, body.cell)).get(name):
            sources[f"{body.cell.name}.{name}"] = declaration(written, written.body)
        users.append((body.cell.name, body.handler.span.text if body.handler else ""))
    constants = [("", constant) for module in program.modules for constant in module.consts]
    constants += ((name, x) for name, cell in cells.items() for x in sections(cell, n.Const))
    for user, text in users:  # grows during iteration
        words = set(IDENTIFIER.findall(text))
        for owner, constant in constants:
            if (
                constant.name in words
                and (name := f"{owner or user}.{constant.name}") not in sources
            ):
                sources[name] = declaration(constant)
                users.append((owner or user, constant.span.text))
    return dict(sorted(sources.items()))
