"""The tenant of a program, and the slots that belong to it (design/access-control.md)."""

from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.declarations.tenant_roles import tenant_declarations
from ...frontend.declarations.tenant_slots import implied_handlers, tenant_path
from ...frontend.program import Program, handlers_of, per_program, sections, slots_of
from ..code.bodies import Body, handler_body


class Tenant(NamedTuple):
    """The declaration that each key of `slot` is a tenant.

    Both bodies take an authenticated caller and such a key. `role` returns the caller's role, or
    `()` or `false` for an outsider, and `test` whether there is a role. An error means an outsider.
    """

    node: n.Tenant
    slot: n.Slot
    role: Body
    test: Body

    def field_of(self, slot: n.Slot) -> str | None:
        """Return where a slot's rows have their tenant, in the form of `ForeignKey.path`."""
        return tenant_path(slot)


@per_program
def tenant_of(program: Program) -> Tenant | None:
    """Return the program's tenant, if it declares one."""
    for cell, node in tenant_declarations(program):
        role = handler_body(cell, handlers_of(cell)[node.role])
        test = handler_body(cell, handlers_of(cell)[node.test])
        return Tenant(node, slots_of(cell)[node.slot], role, test)
    return None


@per_program
def tenant_code(program: Program) -> frozenset[int]:
    """Return the ids of the roots of the bodies that a tenant adds, which reports leave out."""
    if (tenant := tenant_of(program)) is None:
        return frozenset()
    roots = [tenant.role.root]
    for cell in program.all_cells:
        roots += (handlers_of(cell)[name].body for name in implied_handlers(cell))
        roots += (rule.value for rule in sections(cell, n.DataRule) if rule.of_tenant)
    return frozenset(map(id, roots))
