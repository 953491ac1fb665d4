"""Reports what a program with policies leaves open: slots, cascades and untyped claims."""

import re
from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.declarations.absent_callers import claim_name
from ...frontend.declarations.foreign_keys import CASCADE, KEY, VALUE, ForeignKey, foreign_keys
from ...frontend.declarations.policies import ANY_CALLER, EXCEPT_CASCADE, READ
from ...frontend.declarations.tenant_slots import has_custom_policies
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import Program, slots_of
from ...resolve.access.absence_checks import absence_checks, deciding_reads
from ...resolve.access.audiences import is_public_slot
from ...resolve.access.defeated_checks import is_accepted
from ...resolve.access.policies import PER_USER, RowPolicy, bypasses, is_per_user, policies_of
from ...resolve.annotations.access_control import PUBLIC
from ...resolve.annotations.claims import claims_record
from ...resolve.annotations.routes import is_published
from ..access.condition_shapes import CALLER, atoms_in
from ..access.ignored_callers import ignored_callers
from ..access.open_writes import open_writes
from ..access.partial_loops import partial_loops, partial_totals
from ..access.value_shapes import alternatives_of
from ..context import CheckContext, diagnose, error
from .tenants import unmarked_slots


def check_policy_gaps(context: CheckContext) -> Iterator[Diagnostic]:
    """Report the gaps, if the program has any policy, and each needless `[per_user]`."""
    if policies := policies_of(context.program):
        unmarked = {id(slot) for _, slot, _ in unmarked_slots(context.program)}
        for cell in (cell for cell in context.program.all_cells if cell.kind != "test"):
            yield from _open_slots(cell, policies, unmarked)
            for key in (key for key in foreign_keys(cell) if key.on_delete):
                yield from _stricter_policies(context, key, policies)
        yield from _untyped_claims(context, policies)
        yield from _ignored_callers(context.program)
        yield from _open_writes(context.program)
    yield from _needless_annotations(context)


def _needless_annotations(context: CheckContext) -> Iterator[Diagnostic]:
    program = context.program
    annotated = [body for body in context.effects.graph.bodies if is_per_user(body)]
    if not annotated:
        return
    checks = (*absence_checks(program), *deciding_reads(program))
    used = {id(body.root) for x in checks if is_accepted(program, x) for body in x.per_user}
    loops = (*partial_loops(program), *partial_totals(program))
    used.update(id(body.root) for loop in loops for body in loop.per_user)
    for body in annotated:
        if body.handler and id(body.root) not in used:
            message = (
                f"'{PER_USER}' has no effect on handler '{body.name}', which checks no query that"
                " a policy narrows"
            )
            yield diagnose("A107", message, body.handler, f"remove `{PER_USER}`")


def _open_slots(
    cell: n.Cell, policies: list[RowPolicy], unmarked: set[int]
) -> Iterator[Diagnostic]:
    for slot in slots_of(cell).values():
        if id(slot) in unmarked:  # naming its tenant field gives it a policy
            continue
        if not (is_public_slot(slot) or any(policy.slot is slot for policy in policies)):
            message = f"slot '{slot.name}' has no policy, so only its handlers protect it"
            fix = f'add `policy "…" for row in {slot.name} {{ … }}`, or declare it `[{PUBLIC}]`'
            yield diagnose("W123", message, slot, fix)


def _ignored_callers(program: Program) -> Iterator[Diagnostic]:
    for policy, slot in ignored_callers(program):
        message = (
            f"policy \"{policy.node.name}\" looks up '{slot.name}' without using `caller`: a policy"
            " sees all rows, so that test is the same for every user"
        )
        fix = f"test `caller.user` there, or add `{ANY_CALLER}` to the policy's annotations"
        yield diagnose("W128", message, policy.node, fix)


def _open_writes(program: Program) -> Iterator[Diagnostic]:
    for policy, operations, is_unnamed in open_writes(program):
        name, writes = policy.node.name, ", ".join(operations)
        if is_unnamed:
            message = (
                f'policy "{name}" names no operation, so outsiders whom it admits could also'
                f" {writes} rows of '{policy.slot.name}'"
            )
            fix = (
                "mark it `[read]`, and add a `[write]` policy that tests the membership; if they"
                " may write, mark it `[read, write]`"
            )
            yield error("E551", "invalid_policy", message, policy.node, fix)
        else:
            message = (
                f'policy "{name}" can hold whoever the caller is, so any user could {writes}'
                f" rows of '{policy.slot.name}'"
            )
            tested = "membership" if has_custom_policies(policy.slot) else "caller"
            fix = (
                f"keep that condition to `[read]`, and test the {tested} in every case of a"
                f" `[write]` policy; if anybody may write, add `{ANY_CALLER}` to the policy's"
                " annotations"
            )
            yield error("E553", "invalid_policy", message, policy.node, fix)


# --- cascades -------------------------------------------------------------------------------------


def _stricter_policies(
    context: CheckContext, key: ForeignKey, policies: list[RowPolicy]
) -> Iterator[Diagnostic]:
    parent = key.parent(context.program)
    deleting = [policy for policy in policies if "delete" in policy.operations]
    passed = [policy for policy in deleting if policy.slot is parent]
    operation = "delete" if key.on_delete == CASCADE else "update"
    skipped = (policy for policy in policies if operation in policy.operations)
    for policy in (policy for policy in skipped if policy.slot is key.slot):
        is_meant = policy.is_open or EXCEPT_CASCADE in policy.node.annotations
        if is_meant or any(_implies(first, key, policy) for first in passed):
            continue
        if _callers_delete(context, parent):
            message = (
                f"a cascade from '{key.target}' {operation}s rows of '{key.slot.name}' without"
                f' checking policy "{policy.node.name}"'
            )
            is_implied = policy.node.of_tenant or policy.node.of_roles
            marks = "the slot's `tenant(…)`" if is_implied else "the policy's annotations"
            fix = f"remove `{key.on_delete}`, or add `{EXCEPT_CASCADE}` to {marks}"
            yield diagnose("W124", message, policy.node, fix)


def _callers_delete(context: CheckContext, slot: n.Slot | None) -> bool:
    """Return whether anyone but the system may delete from a slot."""
    graph = context.effects.graph
    deletions = (use for use in context.effects.in_bodies(graph.bodies) if use.name == "delete")
    reaching = graph.reachable(
        (use.body for use in deletions if use.slot and use.slot[1] is slot),
        lambda body: () if bypasses(body) else (edge.caller for edge in graph.callers(body)),
    )
    return any(
        is_published(body.handler) or all(edge.caller.is_test for edge in graph.callers(body))
        for body in reaching
        if body.handler and not bypasses(body)
    )


def _implies(parent: RowPolicy, key: ForeignKey, child: RowPolicy) -> bool:
    """Return whether a child's condition plainly repeats one that its parent's deletion passed."""
    if child.node.of_tenant:  # a foreign key stays in its tenant
        return parent.node.of_tenant
    if child.node.of_roles or child.node.admits:
        # Whoever has passed the parent's roles may use all rows of the child.
        return parent.node.of_roles and {*parent.node.passing_roles} <= _full_roles(child.slot)
    own_key, row = child.body.params[1:3]
    reference = key.path.replace(KEY, own_key) if key.fields is None else f"{row}.{key.path}"
    reference = row if key.path == VALUE else reference
    reference = "?" if key.target_field else reference  # the child lacks the parent's key
    # A caller who could read the parent has written the child, so they have the same tenant.
    subjects = [f"{key.target}[{reference}]"]
    if READ in parent.operations:
        subjects.append(row)
    exists = f"{key.target}.has({reference})&&"
    allowed = {text.removeprefix(exists) for text in _alternatives(child, {})}
    names = (dict(zip(parent.body.params[1:], (reference, x), strict=False)) for x in subjects)
    is_repeated = "true" in allowed or any(_alternatives(parent, x) <= allowed for x in names)
    return is_repeated and (child.is_public or not parent.is_public)


def _full_roles(slot: n.Slot) -> set[n.Name | n.Str]:
    return set(slot.tenant.roles if slot.tenant else ())


def _alternatives(policy: RowPolicy, names: dict[str, str]) -> set[str]:
    """Return the source of the operands of a condition's `||`, with some variables replaced."""

    def operands(node: n.Node) -> list[str]:
        match node:
            case n.Block((n.ExprStmt(value),)):
                return operands(value)
            case n.Binary("||", left, right):
                return operands(left) + operands(right)
        return ["".join(node.span.text.split()).replace("?.", ".")]

    texts = operands(policy.body.root)
    return {re.sub(r'(?<![."\w])\w+', lambda word: names.get(word[0], word[0]), x) for x in texts}


# --- claims ---------------------------------------------------------------------------------------


def _untyped_claims(context: CheckContext, policies: list[RowPolicy]) -> Iterator[Diagnostic]:
    """Report the policies whose claims the type checker cannot verify."""
    if claims_record(context.program):
        return
    for policy in policies:
        bodies = context.effects.graph.reachable([policy.body])
        nodes = [*context.resolution.nodes(body) for body in bodies]
        requests = {*context.program.requests(body.handler) for body in bodies if body.handler}
        claims = [n.Field(n.Name(name), "claims") for name in requests]
        if (first := next((node for node in nodes if node in claims), None)) is None:
            continue
        types = dict.fromkeys(filter(None, map(claim_name, nodes)), "…")
        for test in (node for node in nodes if isinstance(node, n.Binary) and node.op == "=="):
            for claim, other in ((test.left, test.right), (test.right, test.left)):
                kind = context.types.of(other).kind
                if claim_name(claim) and kind in ("Int", "String", "Bool"):
                    types[claim_name(claim)] = kind
        fields = ", ".join(f"{name}: {kind}" for name, kind in types.items()) or "…"
        reader = "the tenant" if policy.node.of_tenant else f'policy "{policy.node.name}"'
        message = f"{reader} reads claims that have no declared type: one with a wrong name or type"
        fix = f"declare `cell type Claims {{ {fields} }}`"
        tests = atoms_in(alternatives_of(context.program, policy))
        if any(test.is_negated and test.under(f"{CALLER}.claims") for test in tests):
            yield error("E554", "invalid_policy", f"{message} passes its test", first, fix)
        else:
            yield diagnose("W125", f"{message} denies every row", first, fix)
