"""A caller's standing towards a row: what its policies permit, and the role in its tenant."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from functools import cache
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.declarations.foreign_keys import ForeignKey, foreign_keys, type_at
from ...frontend.declarations.policies import READ
from ...resolve.access.tenants import tenant_of
from ...resolve.annotations.claims import claims_record
from ...verify.access_table import ANONYMOUS, ANY_ROLE, FOUNDER, MEMBER, NOT_ROLES, OUTSIDER, USER
from ..memory_model import values as v
from ..memory_model.state import BEFORE, State
from ..memory_model.tables import Table
from ..memory_model.type_paths import variants_of
from ..memory_model.values import Value
from ..smt import terms as t
from ..smt.terms import FALSE, TRUE, Term
from ..symbolic.execution import Caller, Execution, Progress
from ..symbolic.interpreter import Interpreter
from ..symbolic.keys import stored_key
from ..symbolic.policy_memory import PolicyMemory
from .outcome_log import LoggingInterpreter, OutcomeLog
from .rows import Access, AccessContext


class Classes(NamedTuple):
    """The condition that a caller is in each class. One of them holds.

    `assumed` is what is known about the role, and `tables` are those that it comes from.
    """

    conditions: dict[str, Term]
    assumed: Term = TRUE
    tables: tuple[str, ...] = ()


@dataclass
class Judgement(Execution):
    """Keeps the `choices` of unknowns apart, such as that `find` gives a row which matches.

    As a failure, a wrong choice would look like a policy that rejects its caller.
    """

    choices: list[Term] = field(default_factory=list)

    def assume(self, condition: Term) -> None:
        if condition is FALSE or self.bound or self.now.assumed[1:]:  # in or after a loop
            super().assume(condition)
        else:
            self.choices.append(t.implies(self.alive, condition))


def permitted(memory: PolicyMemory, access: Access) -> Term:
    """Return the condition that the policies allow an access to the caller of a memory."""
    table, key = access.table, access.key
    is_visible = memory.permits(READ, table, key, access.old) if access.old else TRUE
    if access.operation == READ:
        return is_visible
    return t.and_(is_visible, memory.permits(access.operation, table, key, access.old, access.new))


class Standing:
    """Evaluates the policies and the tenant's declaration for one caller."""

    def __init__(self, context: AccessContext, run: Execution, request: Value) -> None:
        self.request, self.user = request, request.field("user")
        self.log = OutcomeLog()
        self._context = context
        self._tenant = tenant_of(context.program)
        # No row expires while it is judged. The symbols have their own names, but share `gaps`.
        self._run = Judgement("standing", run.types, instant=True, gaps=run.gaps)
        self._parent_key = cache(self._find_parent_key)

    def begin(self) -> None:
        """Forget the evaluations for earlier accesses."""
        self.log.outcomes.clear()
        self._run.choices.clear()

    def _interpreter(self, state: State, caller: Caller | None = None) -> Interpreter:
        self._run.now, self._run.caller = Progress(state, origin=state), caller
        return LoggingInterpreter(self._context, self._run, self.log)

    def ever_permits(self, access: Access) -> Term:
        """Return that the policies allow an access now, or would have at the request."""
        self._run.tables_read = {}
        at_request = self.permits(access, BEFORE)
        if self._run.tables_read.keys().isdisjoint(access.state.layers):
            return at_request
        return t.or_(at_request, self.permits(access, access.state))

    def permits(self, access: Access, state: State) -> Term:
        """Return the condition that the policies allow an access, if they look up `state`."""
        return permitted(self._interpreter(state, Caller(self.request)).memory, access)

    # --- Tenants ----------------------------------------------------------------------------------

    def tenant_path(self, table: Table) -> str | None:
        """Return where a row has its tenant, or the foreign key through which it has one."""
        if self._tenant is None:
            return None
        if declared := self._tenant.field_of(self._context.slot_of(table)):
            return declared
        key = self._parent_key(table)
        return key.path if key else None

    def tenant_of(self, table: Table, key: Term, row: Value, state: State) -> Value | None:
        """Return the key of the tenant of a row."""
        if (path := self.tenant_path(table)) is None:
            return None
        value = self._context.value_at(table, key, row, path)
        reference = self._parent_key(table)
        if reference is None or (parent := reference.parent(self._context.program)) is None:
            return value
        table, key = self._context.table_of(parent), self.key_in(parent, value)
        return self.tenant_of(table, key, self._context.row(state, table, key), state)

    def key_in(self, slot: n.Slot, key: Value) -> Term:
        """Return the stored form of a slot's key."""
        if key.elements is None:
            return self._interpreter(BEFORE).ops.text(key)
        return stored_key(self._interpreter(BEFORE), slot, self._context.table_of(slot), key, slot)

    def _find_parent_key(self, table: Table, seen: tuple[Table, ...] = ()) -> ForeignKey | None:
        """Return the first required foreign key that gives a tenant to a slot that names none."""
        program, slot = self._context.program, self._context.slot_of(table)
        if self._tenant is None or slot.tenant or table in seen:
            return None
        keys = [
            (key, parent)
            for key in foreign_keys(table.cell)
            if key.slot is slot and (parent := key.parent(program))
            if not (key.target_field or type_at(program, slot, key.path).optional)
        ]
        direct = (key for key, parent in keys if self._tenant.field_of(parent))
        tables = ((key, self._context.table_of(parent)) for key, parent in keys)
        indirect = (key for key, parent in tables if self._parent_key(parent, (*seen, table)))
        return next(direct, None) or next(indirect, None)

    # --- Roles ------------------------------------------------------------------------------------

    def classes(
        self, tenant: Value | None, formula: Term, later: State = BEFORE, is_new: Term = FALSE
    ) -> Classes:
        """Return the classes of callers in a tenant, which `is_new` if this call creates it.

        The role is that at the request. A caller who had none has that in the state `later`.
        """
        is_user = self.user.is_(v.STRING)
        if tenant is None:
            return Classes({ANONYMOUS: t.not_(is_user), USER: is_user}, t.and_(*self._run.choices))
        self._run.tables_read = {}
        role, is_member = self._role(tenant, BEFORE)
        if later is not BEFORE:
            later_role, joins = self._role(tenant, later)
            role, is_member = v.choice(is_member, role, later_role), t.or_(is_member, joins)
        is_old = t.not_(is_new)
        conditions = {
            ANONYMOUS: t.and_(is_old, t.not_(is_user)),
            OUTSIDER: t.and_(is_old, is_user, t.not_(is_member)),
            FOUNDER: is_new,
        }
        roles = dict(self._roles(role, formula))
        conditions |= {name: t.and_(is_old, is_user, is_member, x) for name, x in roles.items()}
        has_role = t.implies(is_member, t.or_(*roles.values()))
        return Classes(
            conditions, t.and_(has_role, *self._run.choices), tuple(self._run.tables_read)
        )

    def _role(self, tenant: Value, state: State) -> tuple[Value, Term]:
        """Return the caller's role, and the condition that there is one."""
        assert self._tenant is not None
        body = self._tenant.role
        role = self._interpreter(state).call(body, [self.request, tenant], body.root)
        is_false = t.and_(role.is_(v.BOOL), t.not_(role.truth))
        return role, t.and_(self._run.alive, role.is_(*v.PRESENT), t.not_(is_false))

    def _roles(self, role: Value, formula: Term) -> Iterator[tuple[str, Term]]:
        """Yield the variants of a role, or the Strings that a formula compares it with."""
        program = self._context.program
        if not role.may_be(v.STRING, v.VARIANT):
            yield MEMBER, TRUE
            return
        names = [x.data for x in _alternatives(role.atom) if x.op == "constant"]
        variants = {x: None for y in _alternatives(role.atom) for x in self._context.variants_in(y)}
        if variants and not role.may_be(v.STRING, v.BOOL):
            for name in variants:
                yield role_name(program.variants[name].decl.name), t.eq(role.atom, t.string(name))
            return
        names += literals_compared_with(_alternatives(role.atom), [formula])
        names += (name for x in _alternatives(role.atom) for name in self._variants_of_claim(x))
        tests = {}
        for name in names:
            kind = v.VARIANT if name in program.variants else v.STRING
            tests[role_name(name)] = t.and_(role.is_(kind), t.eq(role.atom, t.string(name)))
        yield from tests.items()
        yield ANY_ROLE, t.not_(t.or_(*tests.values()))

    def _variants_of_claim(self, term: Term) -> Iterator[str]:
        program = self._context.program
        record = program.records.get(claims_record(program) or "")
        if record and t.has_role(term, "input"):
            for claim in (x for x in record.fields if term.data.path == (f".{x.name}",)):
                yield from variants_of(program, claim.type)


def role_name(literal: str) -> str:
    """Return the name of a role in the table, where it must not look like another class."""
    name = plain_words(literal)
    return f"role {name}" if name in (*NOT_ROLES, ANY_ROLE) else name


def plain_words(literal: str) -> str:
    """Return a String of the program without the punctuation of the table."""
    escaped = (x if x.isalnum() or x in "_-.:/@" else f"%{ord(x):02X}" for x in literal)
    return "".join(escaped) or "''"


def _alternatives(term: Term) -> list[Term]:
    return [x for arg in term.args[1:] for x in _alternatives(arg)] if term.op == "ite" else [term]


def literals_compared_with(values: Iterable[Term], formulas: Iterable[Term]) -> list[str]:
    """Return the literals that formulas compare with the same fields or inputs as `values`."""

    def symbols(terms: Iterable[Term]) -> set[t.Symbol]:
        return {term.data._replace(version="") for term in terms if term.op == "apply"}

    wanted, literals = symbols(values), set()
    for term in t.subterms(formulas):
        if term.op == "=" and term.args[0].sort == "String":
            sides = [x for arg in term.args for x in _alternatives(arg)]
            if wanted & symbols(sides):
                literals |= {side.data for side in sides if side.op == "constant"}
    return sorted(literals)
