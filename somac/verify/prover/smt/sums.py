"""Eliminates sums over all keys, so that queries need no quantifiers.

A sum is split into the summands of the keys that a step touches, and a rest. A write does not
change the rest, so the sums before and after a step share it. Where rests must be compared, a
witness stands for a key at which their summands differ.
"""

from collections.abc import Iterable, Iterator
from itertools import islice, permutations
from typing import NamedTuple

from ..limits import INNER_SUMS, KEYS_PER_SUM, LIST_CHOICES, WITNESSES
from . import terms as t
from .terms import FALSE, ZERO, Symbol, Term

_POSITION = t.variable("rest")
_VALUES = "values"
"""The domain of the sums that count the repetitions of each value in a List."""
_ANY_VALUE = t.pure("any value", "String")


class _Rest(NamedTuple):
    """The sum of `body` over the keys of `domain` that are not explicit."""

    term: Term
    body: Term
    domain: str

    def at(self, key: Term) -> Term:
        return t.substitute(self.body, _POSITION, key)


class Sums:
    """The sums of one query. The explicit keys come from `touched`, and from sums in `rest`."""

    def __init__(self, touched: list[Term], rest: list[Term]) -> None:
        self.witnesses: list[Term] = []
        self._keys: dict[str, dict[Term, None]] = {}
        self._rests: dict[Term, _Rest] = {}
        self._shapes: dict[object, int] = {}
        self._ground: dict[Term, Term] = {}
        self._probes: dict[str, list[Term]] = {}
        self._by_list: dict[Term, Term] = {}
        with_sums = (term for term in (*touched, *rest) if term.height)
        sums = [self._cases(term) for term in t.subterms(with_sums) if term.op == "sum"]
        sums += [self._cases(count) for term in sums for count in _occurrences(term)]
        for term in t.subterms(sums):
            if term.op == "sum":
                self._keys.setdefault(domain_of(term), {}).update(
                    dict.fromkeys(compared_keys(term))
                )
        for term in t.subterms(touched if self._keys else ()):
            for at, key in enumerate(term.args if term.op == "apply" else ()):
                known = self._keys.get(domain_at(term, at))
                if known is not None and key.sort == "String" and not (key.free or key.height):
                    known[key] = None
        for domain, keys in self._keys.items():
            self._keys[domain] = dict.fromkeys(islice(keys, KEYS_PER_SUM))
            self._probes[domain] = list(keys)[KEYS_PER_SUM:]

    def ground(self, term: Term) -> Term:
        """Return a closed term without its sums."""
        if not term.height:
            return term
        found = self._ground.get(term)
        if found is None:
            if term.op == "sum":
                cases = self._cases(term)
                found = self._split(term) if cases is term else self.ground(cases)
            elif _is_emptiness(term) and self._cases(term.args[0]) is term.args[0]:
                found = self._is_empty(term.args[0])
            else:
                found = t.rebuild(term, tuple(map(self.ground, term.args)))
            self._ground[term] = found
        return found

    def _cases(self, term: Term, depth: int = LIST_CHOICES) -> Term:
        """Turn a sum over the List of a written or an untouched row into a choice of two sums."""
        if term not in self._by_list:
            self._by_list[term] = term
            if depth and term.op == "sum" and (test := _list_choice(term)):
                holds = dict.fromkeys((test, *(test.args if test.op == "and" else ())), t.TRUE)
                sums = (self._cases(t.replace(term, x), depth - 1) for x in (holds, {test: FALSE}))
                self._by_list[term] = t.ite(test, *sums)
        return self._by_list[term]

    def _split(self, term: Term) -> Term:
        domain = domain_of(term)
        keys, parts = list(self._keys.get(domain, ())), []
        for at, key in enumerate(keys):
            parts.append(t.ite(_is_outside(key, keys[:at]), t.summand(term, key), ZERO))
        rest = self._rest(term, domain)
        return t.add(*map(self.ground, parts), rest)

    def _is_empty(self, count: Term) -> Term:
        """Test a count for zero without adding up its summands, at which the solver is slow."""
        domain = domain_of(count)
        rest = self._rest(count, domain)
        summands = (t.summand(count, key) for key in self._keys.get(domain, ()))
        return t.and_(t.le(rest, ZERO), *(self.ground(t.eq(x, ZERO)) for x in summands))

    def _rest(self, term: Term, domain: str) -> Term:
        keys = self._keys.get(domain, ())
        never = {
            test: FALSE for key in keys for test in (t.eq(_POSITION, key), t.eq(key, _POSITION))
        }
        body = t.replace(t.summand(term, _POSITION), never)
        if body.free:  # Otherwise it is zero, like almost all summands.
            parameters: dict[Term, int] = {}
            shape = Symbol("pure", f"rest {domain} {self._shape(body, parameters, {})}")
            rest = t.apply(shape, term.sort, *map(self.ground, parameters))
            self._rests.setdefault(rest, _Rest(rest, body, domain))
            return rest
        return ZERO

    def _shape(self, term: Term, parameters: dict[Term, int], known: dict[Term, int]) -> int:
        """Return a number that identifies a term up to its closed subterms, the `parameters`."""
        if term not in known:
            key: object
            if term.free:
                key = (term.op, term.data, *(self._shape(a, parameters, known) for a in term.args))
            else:
                key = (term.sort, parameters.setdefault(term, len(parameters)))
            known[term] = self._shapes.setdefault(key, len(self._shapes))
        return known[term]

    @property
    def count(self) -> int:
        """The number of rests so far, in the order in which `ground` has met them."""
        return len(self._rests)

    def comparisons(self, first: int) -> list[Term]:
        """Return facts that compare the rests so far with zero, and the `first` with the others."""
        rests = list(self._rests.values())
        pairs: list[tuple[_Rest | None, _Rest | None]] = [(rest, None) for rest in rests]
        pairs += ((None, rest) for rest in rests if not _is_count(rest.body))
        for at, a in enumerate(rests[:first]):
            for b in rests[at + 1 :]:
                if a.domain == b.domain and a.term.data != b.term.data:
                    pairs += ((a, b), (b, a))
        of_items = [
            (a, b)
            for a, b in pairs[WITNESSES:]
            if a and b and _is_partial(a.body) != _is_partial(b.body)
        ]
        of_values = [(a, b) for a, b in pairs[WITNESSES:] if a and a.domain == _VALUES]
        facts = []
        for larger, smaller in (*pairs[:WITNESSES], *of_items[:WITNESSES], *of_values[:INNER_SUMS]):
            known = self.count
            facts.append(self._exceeds(larger, smaller))
            if larger and larger.domain == _VALUES:
                facts += self._of_occurrences(list(self._rests.values())[known:])
        # The summand at a witness may itself be a sum, over the items of that row.
        for rest in list(self._rests.values())[len(rests) :][:INNER_SUMS]:
            if not _is_count(rest.body):
                facts += (self._exceeds(rest, None), self._exceeds(None, rest))
        return facts

    def signs(self, terms: Iterable[Term]) -> list[Term]:
        """Return the facts that a new rest in these terms is negative only if a summand is."""
        known = self.count
        for term in terms:
            self.ground(term)
        rests = [rest for rest in list(self._rests.values())[known:] if not _is_count(rest.body)]
        return [self._exceeds(None, rest) for rest in rests[:INNER_SUMS]]

    def _of_occurrences(self, counts: list[_Rest]) -> Iterator[Term]:
        """Yield facts about the `counts` of one value: where it occurs, and where it repeats."""
        for rest in counts:
            yield self._exceeds(rest, None)
            first, second = self.witnesses[-1], self._witness(rest.domain)
            is_other = _is_outside(second, [first, *self._keys.get(rest.domain, ())])
            occurs = t.lt(ZERO, self.ground(rest.at(second)))
            yield t.implies(t.lt(self.ground(rest.at(first)), rest.term), t.and_(is_other, occurs))
        for a, b in permutations(counts, 2):
            if a.domain == b.domain and a.term.data != b.term.data:
                yield self._exceeds(a, b)

    def _witness(self, domain: str) -> Term:
        witness = t.apply(Symbol("unknown", f"witness {len(self.witnesses)}"), "String")
        self.witnesses.append(witness)
        self._probes.setdefault(domain, []).append(witness)
        return witness

    def _exceeds(self, a: _Rest | None, b: _Rest | None) -> Term:
        """State that if `a` is greater than `b`, then so is one of its summands."""
        domain = next(rest.domain for rest in (a, b) if rest is not None)
        witness = self._witness(domain)
        totals = (ZERO if rest is None else rest.term for rest in (b, a))
        summands = (ZERO if rest is None else self.ground(rest.at(witness)) for rest in (b, a))
        is_outside = _is_outside(witness, self._keys.get(domain, ()))
        return t.implies(t.lt(*totals), t.and_(is_outside, t.lt(*summands)))

    def bounds(self) -> Iterator[Term]:
        """Yield the facts that a count is not negative, and includes each further key."""
        done = 0
        while done < len(self._rests):  # The summands of a nested sum have further rests.
            pending, done = list(self._rests.values())[done:], len(self._rests)
            for rest in (rest for rest in pending if _is_count(rest.body)):
                yield t.le(ZERO, rest.term)
                for key in self._probes.get(rest.domain, ()):
                    is_outside = _is_outside(key, self._keys.get(rest.domain, ()))
                    yield t.implies(is_outside, t.le(self.ground(rest.at(key)), rest.term))


def _occurrences(term: Term) -> tuple[Term, ...]:
    """Return the count of one value, if a term is a closed sum of repetitions."""
    is_repetitions = term.op == "sum" and not term.free and _is_surplus(term.args[1])
    return t.summand(term, _ANY_VALUE).args if is_repetitions else ()


def _list_choice(term: Term) -> Term | None:
    """Return a closed condition that decides which List a sum ranges over."""
    is_nested = _is_surplus(term.args[1])
    counted = term.args[1].args[0] if is_nested else term
    for inner in t.subterms([counted.args[1]] if counted.op == "sum" and not term.free else []):
        tests = inner.args[:1] if inner.op == "ite" and inner.sort == "Bool" else ()
        if is_nested and inner.op == "and":  # The choice of an empty List is a conjunction.
            tests = inner.args
        if inner.free and (test := next((x for x in tests if not x.free), None)):
            applied = (x for x in t.subterms(inner.args) if x.op == "apply")
            if any(x.data.part == "member" and x.args[-1] is counted.args[0] for x in applied):
                return test.args[0] if test.op == "not" else test
    return None


def _is_outside(key: Term, keys: Iterable[Term]) -> Term:
    return t.and_(*(t.not_(t.eq(key, other)) for other in keys))


def _is_partial(body: Term) -> bool:
    """Return whether a sum ranges over the items that a loop has visited."""
    return any(x.op == "apply" and x.data.part == "visited" for x in t.subterms([body]))


def _is_emptiness(test: Term) -> bool:
    is_zero = test.op in ("<=", "=") and test.args[1] is ZERO
    return is_zero and test.args[0].op == "sum" and _is_count(test.args[0].args[1])


def _is_surplus(summand: Term) -> bool:
    return t.is_call(summand, "surplus")


def _is_count(body: Term) -> bool:
    if body.op == "ite":
        return _is_count(body.args[1]) and _is_count(body.args[2])
    return _is_surplus(body) or (body.op == "constant" and body.data >= 0)


def domain_of(term: Term) -> str:
    """Return the table or List that a sum ranges over. A wrong guess only loses precision."""
    if _is_surplus(term.args[1]):
        return _VALUES
    for inner in t.subterms([term.args[1]]):
        if (
            inner.op == "apply"
            and inner.data.part in ("has", "member")
            and term.args[0] in inner.args
        ):
            return domain_at(inner, inner.args.index(term.args[0]))
    return ""


def domain_at(term: Term, at: int) -> str:
    return f"{term.data.name} {at}"


def compared_keys(term: Term) -> Iterator[Term]:
    """Yield the keys that the variable of a sum is compared with, such as those of writes."""
    for inner in t.subterms([term.args[1]]):
        if inner.op == "=" and term.args[0] in inner.args:
            keys = _alternatives(inner.args) if _is_surplus(term.args[1]) else inner.args
            yield from (key for key in keys if not (key.free or key.height))


def _alternatives(keys: Iterable[Term]) -> Iterator[Term]:
    """Yield the values among which keys choose, such as an item that was pushed."""
    for key in keys:
        if key.op == "text" and key.args[0].op == "ite" and key.free:
            yield from _alternatives(map(t.text, key.args[0].args[1:]))
        else:
            yield from _alternatives(key.args[1:]) if key.op == "ite" and key.free else [key]
