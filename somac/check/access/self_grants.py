"""Finds the writes through which a client gives itself more rights.

    policy "admins" for d in docs { profiles[caller.user]?.is_admin == true }
    on save(req: Request, profile: Profile) [PUT "/me", user] { profiles.set(req.user, profile) }

See design/access-control.md.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from ...analyses.rule_checks import parts_reading
from ...flow import terms as t
from ...flow.calls import SETTING, Outcome, parts
from ...flow.origins import OriginFinder, Role
from ...flow.term_graph import term_graph
from ...flow.texts import CONTENT
from ...flow.values import Value
from ...frontend import nodes as n
from ...frontend.catalogue.builtins import has_trait
from ...frontend.declarations.identity_handlers import SESSION_ROLES, identity_handlers
from ...frontend.declarations.policies import ANY_CALLER, CALLER_FIELDS
from ...frontend.program import REQUEST, Program
from ...resolve.access.policies import RowPolicy, policies_of, restricting
from ...resolve.annotations.access_control import SIGNED, names_of
from ...resolve.code.bodies import handler_body
from ...resolve.web.served_handlers import is_served
from . import condition_shapes as s
from .call_shapes import Step, call_shapes, is_ownership, passed_policies, writes_to
from .condition_shapes import CALLER, INPUT, KEY, ROW, Alternatives, Atom
from .insertions import is_new
from .privileges import ROLES, is_administrative
from .stored_parts import StoredPart, field_in_branches, stored_parts
from .value_shapes import LISTINGS, alternatives_of, policy_conditions


class Grant(NamedTuple):
    """A `field` of a `slot`, or its whole value, by which the `reader` decides about a caller.

    It `is_own` if the reader finds the row by the caller, and not the caller in the row.
    """

    slot: n.Slot
    field: str
    is_own: bool
    reader: str


def self_grants(program: Program) -> Iterator[tuple[Step, Grant]]:
    """Yield each write in which a client without any privilege chooses what a grant tests."""
    grants: dict[tuple[int, str], Grant] = {}
    for grant in (*_of_roles(program), *(*_of_policy(program, x) for x in policies_of(program))):
        grants.setdefault((id(grant.slot), grant.field), grant)
    writes = _ClientWrites(program, list(grants.values()))
    for grant in grants.values():
        yield from ((step, grant) for step in writes.unguarded(grant))


# --- What grants access ---------------------------------------------------------------------------


def _of_roles(program: Program) -> Iterator[Grant]:
    for cell, handler in identity_handlers(program, SESSION_ROLES):
        for part in stored_parts(call_shapes(program, handler_body(cell, handler)).result):
            if _is_content(program, part):
                yield Grant(part.slot, part.field, True, f"'{handler.name}'")


def _of_policy(program: Program, policy: RowPolicy) -> Iterator[Grant]:
    value, shapes, alternatives = policy_conditions(program)[id(policy.node)]
    reader = "the tenant" if policy.node.of_tenant else f'policy "{policy.node.name}"'
    for part in stored_parts(value):
        if _is_content(program, part) and any(_decides(part, x) for x in alternatives):
            is_own = part.read.operator in LISTINGS or bool(shapes.of(part.read).atom.under(CALLER))
            yield Grant(part.slot, part.field, is_own, reader)


def _is_content(program: Program, part: StoredPart) -> bool:
    """Return whether a read takes more of a row than that it exists."""
    if part.field:
        return True
    has_fields = bool(part.slot.type.args) and part.slot.type.args[-1].name in program.records
    return part.read.operator == "get" and not has_fields


def _decides(part: StoredPart, alternative: frozenset[Atom]) -> bool:
    """Return whether a part decides for which callers an alternative of a policy holds."""
    of_caller = [atom for atom in alternative if atom.under(CALLER)]
    for atom in (atom for atom in of_caller if id(part.slot) in atom.slots):
        if atom.operator == s.PRESENT or (part.field and f".{part.field}" not in atom.fields):
            continue
        # Beside a test of membership, `profile.current_org == row.org` only selects among rows.
        selects = atom.operator == "==" and atom.under(ROW, KEY) and not atom.constants
        if not (selects and any(_admits_alone(x, part) for x in of_caller if x is not atom)):
            return True
    return False


def _admits_alone(atom: Atom, part: StoredPart) -> bool:
    is_presence = atom.operator == s.PRESENT and atom.slots <= {id(part.slot)}
    return not (atom.is_negated or is_presence)


# --- What clients write ---------------------------------------------------------------------------


def _role_of(origin: t.Origin) -> Role:
    is_source = origin.mark.slot is not None or isinstance(origin.mark.node, n.Param)
    return Role.SOURCE if is_source else Role.PASSAGE


class _ClientWrites:
    """Follows the values of writes back to clients, also through other slots."""

    def __init__(self, program: Program, grants: Sequence[Grant]) -> None:
        self._program = program
        self._grants = grants
        self._finder = OriginFinder(_role_of)

    def unguarded(self, grant: Grant, outer: tuple[n.Slot, ...] = ()) -> Iterator[Step]:
        """Yield the writes that let clients choose a field. It is copied to the `outer` slots."""
        if self._is_restricted(grant):
            return
        for step in writes_to(self._program, grant.slot):
            handler = step.call.entry.handler
            if step.operation.name == "delete" or handler is None or names_of(handler, SIGNED):
                continue
            handlers = (body.handler for body in (step.call.entry, *step.running) if body.handler)
            if any(ANY_CALLER in running.annotations for running in handlers):
                continue
            if not is_served(self._program, handler):
                continue
            inputs = {*self._inputs(step, grant, (*outer, grant.slot)), *_deciding(step, grant)}
            if inputs and not _Guards(step, grant, inputs, self._grants).is_guarded():
                yield step

    def _is_restricted(self, grant: Grant) -> bool:
        """Return whether an update policy or a rule about changes limits the field."""
        policies = restricting(self._program, grant.slot, writes=True)
        if any("update" in x.operations and _limits(self._program, x, grant) for x in policies):
            return True
        rules = (part for _, part in parts_reading(self._program, grant.slot))
        reads = (*rule.reads[1:] for rule in rules if rule.over == n.CHANGES)
        uses = (read.uses for read in reads if read.member is grant.slot)
        return any(fields is None or grant.field in fields for fields in uses)

    def _inputs(self, step: Step, grant: Grant, visited: tuple[n.Slot, ...]) -> Iterator[str]:
        """Yield the path of each input that arrives unchanged, and "" for a stored one."""
        write, entry = step.operation, step.call.entry
        term = term_graph(self._program).term(write.body, write.args[-1])
        path = (grant.field, *CONTENT) if grant.field else CONTENT
        for mark, inner in self._finder.origins(term, path):
            names = [name for name in inner if isinstance(name, str)]
            if isinstance(mark.node, n.Param):
                if mark.body.root is entry.root and self._is_sent(mark.node, inner):
                    yield ".".join((INPUT, mark.node.name, *names))
            elif mark.slot and not any(mark.slot is slot for slot in visited):
                reads = [x for x in step.call.steps if x.operation.node is mark.node]
                # A row that the client must name, such as an invitation, is a credential.
                is_read = any(not read.uses.under(INPUT) for read in reads)
                source = grant._replace(slot=mark.slot, field=names[0] if names else "")
                if is_read and inner[:1] != (t.Step.KEY,) and any(self.unguarded(source, visited)):
                    yield ""

    def _is_sent(self, param: n.Param, path: t.Path) -> bool:
        """Return whether a client can send a part of a parameter."""
        declared = param.type
        if declared.name == REQUEST:
            return bool(path) and isinstance(path[0], str) and path[0] not in CALLER_FIELDS
        for selector in path:
            record = self._program.records.get(declared.name)
            if record and isinstance(selector, str):
                fields = {field.name: field.type for field in record.fields}
                if selector not in fields:
                    return False
                declared = fields[selector]
            elif declared.args:
                declared = declared.args[-1]
        return True


def _limits(program: Program, policy: RowPolicy, grant: Grant) -> bool:
    """Return whether a policy tests the granting field of the row that it is asked about."""
    column = f"{ROW}.{grant.field}".rstrip(".")
    tests = s.atoms_in(alternatives_of(program, policy))
    return policy.slot is grant.slot and any(
        column in test.paths and (test.operator != s.PRESENT or test.slots) for test in tests
    )


def _deciding(step: Step, grant: Grant) -> frozenset[str]:
    """Return the inputs that alone decide a computed value, as in `kind == "admin"`."""
    value = field_in_branches(step.args[-1], grant.field)
    atom = step.call.shape(value).atom
    is_computed = isinstance(value, Outcome) or value.operator in ("if", "==", "!", "&&", "||")
    if not is_computed or atom.under(CALLER) or any(map(_is_beyond_client, parts(value))):
        return frozenset()
    return atom.under(INPUT)


def _is_beyond_client(value: Value) -> bool:
    is_operation = isinstance(value, Outcome) and value.operation is not None
    if is_operation or has_trait(value.operator, "one-way"):
        return True
    return value.operator in (SETTING, "merge")  # which hides where a field comes from


class _Guards:
    """Tells whether a call has checked its caller, or the `inputs` that it stores in a grant."""

    def __init__(self, step: Step, grant: Grant, inputs: set[str], grants: Sequence[Grant]) -> None:
        self._program = step.call.program
        self._step = step
        self._grant = grant
        self._inputs = inputs - {""}
        self._granting = {f".{x.field}" for x in grants if x.slot is grant.slot}
        key = step.args[0]
        self._is_callers_row = step.call.shape(key).path == s.USER
        # Whoever creates a team or a document may say who else has access to it.
        self._may_be_creation = not grant.is_own or key.operator == "list"

    def is_guarded(self) -> bool:
        step, call = self._step, self._step.call
        if self._may_be_creation and step.args[1:] and is_new(step.args[0]):
            return True
        policies = list(self._passed_policies())
        if any(
            "insert" in x.operations and _limits(self._program, x, self._grant) for x in policies
        ):
            return True
        facts: list[Alternatives] = [alternatives_of(self._program, x) for x in policies]
        facts += (*step.known, *call.known)
        if any(map(self._tests_input, s.atoms_in(*facts))):
            return True
        return any(all(any(map(self._guards, atoms)) for atoms in fact) for fact in facts)

    def _passed_policies(self) -> Iterator[RowPolicy]:
        """Yield the policies that the call meets whenever it makes the write."""
        step, call = self._step, self._step.call
        taken = {test.value.digest for test in step.position.path}
        certain = (x for x in call.steps if all(y.value.digest in taken for y in x.position.path))
        absent = (x for x in s.atoms_in(*step.known) if x.is_negated and _is_presence(x))
        is_insertion = not step.args[1:] or is_new(step.args[0])
        is_insertion = is_insertion or any(id(self._grant.slot) in x.slots for x in absent)
        for policy in passed_policies(certain):
            if policy.slot is self._grant.slot and policy.operations == ("insert",):
                if is_insertion:
                    yield policy
            # Any member passes the policy of a tenant, and must not promote itself for that.
            elif not (policy.node.of_tenant and self._grant.is_own):
                yield policy

    def _guards(self, atom: Atom) -> bool:
        is_presence = _is_presence(atom)
        if atom.constants & self._program.settings.keys():
            return True  # a secret, or a list of operators
        if not atom.under(CALLER):
            is_absent = is_presence and atom.is_negated and bool(atom.slots)
            return is_absent and self._may_be_creation
        if is_ownership(atom) and atom.under(KEY) and is_new(self._step.args[0]):
            return True  # a new key is not the caller's name, so this case admits nobody
        if atom.is_negated:  # not being banned, unlike not being a guest
            return bool(atom.constants)
        return not self._grant.is_own or self._is_privilege(atom, is_presence)

    def _is_privilege(self, atom: Atom, is_presence: bool) -> bool:
        """Return whether a test of the caller asks for more than to own the written row."""
        if atom.under(ROLES):
            return not self._is_callers_row or any(map(is_administrative, atom.constants))
        if atom.slots == {id(self._grant.slot)}:
            is_whole = not (self._grant.field or is_presence)
            return is_whole or bool(atom.fields & self._granting)
        return bool(atom.slots or atom.constants) or s.USER not in atom.paths

    def _tests_input(self, atom: Atom) -> bool:
        if _is_presence(atom) and not atom.under(CALLER):
            return False  # that a team exists does not let everybody join it
        if atom.operator in ("==", "contains") and not (atom.slots or atom.under(CALLER)):
            names_privilege = any(map(is_administrative, atom.constants))
            # `role != ""` and `contains(["member", "admin"], role)` still admit an admin.
            if not atom.constants if atom.is_negated else names_privilege:
                return False
        has_field = not atom.fields or f".{self._grant.field}" in atom.fields
        return any(
            f"{tested}.".startswith(f"{stored}.") or (stored.startswith(f"{tested}.") and has_field)
            for tested in atom.under(INPUT)
            for stored in self._inputs
        )


def _is_presence(atom: Atom) -> bool:
    is_lookup = bool(atom.slots) and not (atom.operator or atom.fields)
    return is_lookup or atom.operator == s.PRESENT
