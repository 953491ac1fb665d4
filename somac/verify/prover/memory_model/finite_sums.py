"""Writes out the sums of a formula for a state with a few rows, in which they are exact.

    sum(k => lines[k].held)   becomes   lines[k1].held + lines[k2].held + lines[k3].held

This is only for examples. A proof must hold for any number of rows; see `sums.py`.
"""

from collections.abc import Collection, Iterable, Iterator
from itertools import combinations

from ..limits import EXAMPLE_KEYS, EXAMPLE_TERMS
from ..smt import terms as t
from ..smt.solver import SolverError
from ..smt.sums import domain_at, domain_of
from ..smt.terms import Symbol, Term
from .state import HAS

_KEY = "example key"


def example_keys(domain: str) -> list[Term]:
    """Return the only keys of a table, or the only positions in a List."""
    return [
        t.apply(Symbol("unknown", _KEY, (domain, str(at))), "String") for at in range(EXAMPLE_KEYS)
    ]


def keys_of_table(name: str) -> list[Term]:
    return example_keys(f"{name} 0")


def positions_in(member: Term, position: Term) -> list[Term]:
    """Return the keys or positions for which `member`, a test of a variable, may hold."""
    count = t.count(position, member)
    return example_keys(domain_of(count)) if count.op == "sum" else []


def is_example_key(term: Term) -> bool:
    return t.has_role(term, "unknown") and term.data.name == _KEY


class FiniteSums:
    """Expands the sums of closed terms."""

    def __init__(self) -> None:
        self._expanded: dict[Term, Term] = {}

    def expand(self, term: Term) -> Term:
        if not term.height:
            return term
        if len(self._expanded) > EXAMPLE_TERMS:
            raise SolverError("the sums are nested too deeply")
        if term not in self._expanded:
            if term.op == "sum":
                summands = (t.summand(term, key) for key in example_keys(domain_of(term)))
                self._expanded[term] = t.add(*map(self.expand, summands))
            else:
                self._expanded[term] = t.rebuild(term, tuple(map(self.expand, term.args)))
        return self._expanded[term]


def finiteness(formulas: Iterable[Term], tables: Collection[str]) -> Iterator[Term]:
    """Yield the conditions that these tables and all Lists have only their example keys."""
    applied = [term for term in t.subterms(formulas) if term.op == "apply"]
    lists = {term.data for term in applied if term.data.part == "member"}
    domains: dict[str, None] = {}
    for term in applied:
        symbol = term.data
        if symbol.part == "member" or (symbol.part == HAS and symbol.name in tables):
            domain = domain_at(term, len(term.args) - 1)
            domains[domain] = None
            yield t.implies(term, t.or_(*(t.eq(term.args[-1], x) for x in example_keys(domain))))
        elif symbol.part == "size" and (member := symbol._replace(part="member")) in lists:
            keys = example_keys(domain_at(term, len(term.args)))
            items = (t.apply(member, "Bool", *term.args, key) for key in keys)
            yield t.eq(term, t.add(*(t.ite(item, t.ONE, t.ZERO) for item in items)))
    for domain in domains:
        yield from (t.not_(t.eq(a, b)) for a, b in combinations(example_keys(domain), 2))
