"""Splits a policy into digests, by which a deploy tells whether it hides more or less.

    { n.team == caller.claims.team && (n.shared || n.owner == caller.user) }

gives `("user",), ("3f…",), ("a1…", "9c…")`: the caller is not anonymous, and each clause has a true
alternative. The digests are stored with the data, so a later compiler must give the same ones.
"""

from collections.abc import Iterator
from hashlib import sha256

from somart.core.model.policy_spec import Clause

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.declarations.settings import setting_read
from ...frontend.program import Program
from ...resolve.access.policies import RowPolicy
from ...resolve.code.callgraph import call_graph
from ...resolve.code.name_resolution import resolve
from ...resolve.stored.meaning import NormalForm
from ...resolve.stored.stored_names import stored_name, stored_names
from ...typecheck import infer

_AUTHENTICATED = ("user",)


def clauses_of(program: Program, policy: RowPolicy) -> tuple[Clause, ...]:
    """Return the clauses that must all hold for a policy to permit an operation."""
    conditions = (x for x in _operands(policy.body.root, "&&") if x != n.Bool(True))
    clauses = (
        tuple(_digest(program, policy, alternative) for alternative in _operands(condition, "||"))
        for condition in conditions
    )
    return tuple(clauses) if policy.is_public else (_AUTHENTICATED, *clauses)


def _operands(node: n.Node, operator: str) -> Iterator[n.Node]:
    match node:
        case n.Block((n.ExprStmt(value),)):
            yield from _operands(value, operator)
        case n.Binary(used, left, right) if used == operator:
            yield from _operands(left, operator)
            yield from _operands(right, operator)
        case _:
            yield node


def _digest(program: Program, policy: RowPolicy, part: n.Node) -> str:
    graph = call_graph(program)
    edges = (*graph.edges_at(policy.body, node) for node in walk(part))
    helpers = graph.reachable(edge.callee for edge in edges)
    own = _PolicyForm(program, policy.body, helpers).part(part)
    forms = [_PolicyForm(program, helper, helpers).whole() for helper in helpers]
    return sha256(ascii([policy.node.of_changes, own, forms]).encode()).hexdigest()[:12]


class _PolicyForm(NormalForm):
    """Code that reads slots and settings, with the stored names and defaults of the fields."""

    def part(self, node: n.Node) -> object:
        return self._of(node)

    def _of(self, node: object) -> object:
        program = self._program
        if isinstance(node, n.Name) and (slot := resolve(program).slot(self._body, node)):
            return "slot", stored_names(program).of(*slot)
        if isinstance(node, n.Call) and (setting := setting_read(node)):
            return "setting", setting, self._of(program.settings[setting].field.default)
        if isinstance(node, n.Field):
            record = program.records.get(infer(program).of(node.target).name)
            records = [record] if record else program.own_records.values()
            fields = [x for candidate in records for x in candidate.fields if x.name == node.name]
            name = stored_name(fields[0]) if record and fields else node.name
            defaults = tuple(field.default for field in fields if field.default is not None)
            return ".", self._of(node.target), name, self._of(defaults)
        return super()._of(node)
