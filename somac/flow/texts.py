"""Finds the strings that a term may have, as sequences of literals and sources.

    on _link(path: String) { "https://api.example" + path }         x://x, the parameter `path`
    on fetch(name: String) [GET "/"] { _link(name) }                x://x, a client of `fetch`
    on list_all() [GET "/all"] { _link("/items") }                  x://x/

The strings of a function's result are found once, with its parameters in them, and each call puts
its own arguments there. The work therefore grows with the program, and not with its paths of calls.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from heapq import heappop, heappush
from itertools import groupby
from typing import NamedTuple

from ..frontend.catalogue.builtins import has_trait
from . import terms as t
from .limits import LITERAL_LENGTH, PATH_DEPTH, PIECES_PER_TEXT, TEXTS_PER_VALUE
from .terms import ABSENT, Applied, Except, Origin, Selector, Source, Step, Term
from .terms import Path as Path

CONTENT: Path = (Step.CONTENT,)
_SPELLING: Path = (Step.SPELLING,)


@dataclass(frozen=True)
class Argument:
    """The part at `path` of what a caller passes for a parameter."""

    parameter: t.Parameter
    path: Path


Piece = str | Source | Argument | t.Function | Origin
Text = tuple[Piece, ...]
_OWN: Text = (t.OWN.text,)
ANY_NUMBER = "0"
"""Stands for a number of the program's own, under a reading that `follows_numbers`."""
ENCODED = "\0"
"""Ends the literal before a source that has passed through one of a reading's `encoders`."""


@dataclass(frozen=True)
class Reading:
    """What matters about a string to the checks of one kind of sink.

    * The results of the builtins in `cleaners` are harmless.
    * So is a String in which `replace` has replaced the character `harmful`, if there is one.
    * A source in the result of one of the `encoders` follows the mark `ENCODED`.
    * Nothing matters after a match of `end`, whatever precedes it.
    * Each match of `word` counts as one letter, so that similar literals are the same string.
    * An `is_exact` reading follows unchanged values of any type, within one call.
    * A number has the sources that it is computed from only if the reading `follows_numbers`.
    """

    cleaners: frozenset[str] = frozenset()
    end: re.Pattern[str] = re.compile(r"(?!)")
    word: re.Pattern[str] = re.compile(r".+", re.DOTALL)
    is_exact: bool = False
    encoders: frozenset[str] = frozenset()
    follows_numbers: bool = False
    harmful: str = ""


class Query(NamedTuple):
    """Selects the strings at `path` in a term. If it `is_closed`, they contain no `Argument`."""

    term: Term
    path: Path
    is_closed: bool


@dataclass(eq=False)
class _Solution:
    """The strings of a query so far, and the queries that have read them."""

    query: Query
    number: int
    texts: dict[Text, None] = field(default_factory=dict)
    readers: dict[_Solution, None] = field(default_factory=dict)
    is_pending: bool = False


class TextFinder:
    """Evaluates queries under one reading, by iterating to a fixed point.

    Dicts serve as ordered sets, so that a message names the same source in each run.
    """

    def __init__(self, reading: Reading) -> None:
        self._reading = reading
        self._solutions: dict[Query, _Solution] = {}
        self._pending: list[tuple[int, _Solution]] = []
        """A heap with the newest first, so that a choice waits until its options are complete."""
        self._empty_parts: list[Query] = []
        self._results: dict[tuple[Term, Applied], Term] = {}
        self._current: _Solution | None = None

    def texts(self, term: Term, path: Path = (), is_closed: bool = True) -> list[Text]:
        """Return the strings of a term for all callers, or else with its function's parameters."""
        solution = self._solution(term, path, is_closed)
        while self._pending or self._empty_parts:
            if self._pending:
                self._current = current = heappop(self._pending)[1]
                current.is_pending = False
                self._add(current, self._find(*current.query))
            elif not self._present(part := self._empty_parts.pop()):
                # A part without any value, such as an unused parameter, must not hide the others.
                self._add(self._solution(*part), [_OWN])
        self._current = None
        return list(solution.texts)

    def sources(self, term: Term, path: Path = CONTENT) -> list[Source]:
        """Return the sources of a term, wherever they are in its strings."""
        texts = self.texts(term, path)
        return [piece for text in texts for piece in text if isinstance(piece, Source)]

    def _query(self, term: Term, path: Path, is_closed: bool) -> Query:
        """Return the query that has the same strings, without the terms that only pass them on."""
        return Query(t.unmarked(term), path, is_closed)

    def _solution(self, term: Term, path: Path, is_closed: bool) -> _Solution:
        asked = Query(term, path, is_closed)
        if asked not in self._solutions:
            query = self._query(*asked)
            if query not in self._solutions:
                self._solutions[query] = _Solution(query, len(self._solutions))
                self._repeat(self._solutions[query])
            self._solutions[asked] = self._solutions[query]
        return self._solutions[asked]

    def _repeat(self, solution: _Solution) -> None:
        if not solution.is_pending:
            solution.is_pending = True
            heappush(self._pending, (-solution.number, solution))

    def _known(self, term: Term, path: Path, is_closed: bool) -> list[Text]:
        """Return the strings that are known so far. The current query is repeated for others."""
        solution = self._solution(term, path, is_closed)
        if self._current is not None:
            solution.readers[self._current] = None
        return list(solution.texts)

    def _add(self, solution: _Solution, texts: Iterable[Text]) -> None:
        count = len(solution.texts)
        new = [text for text in texts if text not in solution.texts]
        solution.texts.update(dict.fromkeys(self._limited(new, count)))
        if len(solution.texts) > count:
            for reader in solution.readers:
                self._repeat(reader)

    def _limited(self, texts: list[Text], known: int) -> list[Text]:
        return self._fewer(texts) if known + len(texts) > TEXTS_PER_VALUE else texts

    def _fewer(self, texts: Iterable[Text]) -> list[Text]:
        """Return few strings in place of many. Each source may then come first, as may the rest."""
        pieces = (piece for text in texts for piece in text if not isinstance(piece, str))
        return [(), *((piece,) for piece in dict.fromkeys(pieces))]

    def _present(self, query: Query) -> list[Text]:
        return [text for text in self._known(*query) if text != (ABSENT,)]

    # --- Terms ------------------------------------------------------------------------------------

    def _find(self, term: Term, path: Path, is_closed: bool) -> Iterable[Text]:
        match term:
            case Source():
                return [(term,)]
            case t.Literal(text):
                return [self._normalized((text,), path)] if _is_ordered(path) else [_OWN, (ABSENT,)]
            case t.Scalar():
                return self._scalar(term, path, is_closed)
            case t.Choice(options):
                return self._any_of(options, path, is_closed)
            case t.Part(whole, selector):
                return self._known(whole, within(selector, path), is_closed)
            case t.Entries():
                return self._in_entries(term, path, is_closed)
            case t.Merged(first, second):
                texts = self._known(second, path, is_closed)
                is_field = bool(path) and isinstance(path[0], str)
                if is_field and all(isinstance(piece, str) for text in texts for piece in text):
                    return texts
                own = (text for text in texts if text != (ABSENT,))
                return [*own, *self._known(first, path, is_closed)]
            case t.Joined(parts) if _is_ordered(path):
                return self._joined([Query(part, path, is_closed) for part in parts], path)
            case t.Joined(parts):
                return self._in_lists(parts, path, is_closed)
            case t.Replaced():
                return self._replaced(term, path, is_closed)
            case t.Response(address, request):
                # Whoever chooses the host also chooses the response.
                if path[-1:] == CONTENT:
                    return [(t.RESPONSE,), *self._any_of(request, CONTENT, is_closed)]
                return [(t.RESPONSE,), *self._known(address, (), is_closed)]
            case t.Derived():
                return self._derived(term, path, is_closed)
        return self._across_calls(term, path, is_closed)

    def _across_calls(self, term: Term, path: Path, is_closed: bool) -> Iterable[Text]:
        match term:
            case t.Shared(load):
                return [_OWN] if self._reading.is_exact else self._known(load(), path, True)
            case t.Parameter(arguments):
                return (
                    self._known(arguments, path, True) if is_closed else [(Argument(term, path),)]
                )
            case t.Function() if path and isinstance(path[0], Applied):
                return self._known(self._result(term, path[0]), path[1:], is_closed)
            case t.Function(_, result):
                return self._known(result, path, is_closed) if path == CONTENT else [(term,)]
            case t.IndirectArgument(argument, callee, function):
                return self._known(argument, path, True) if self._may_be(callee, function) else []
        assert isinstance(term, t.Invocation)
        return self._invoked(term, path, is_closed)

    def _may_be(self, callee: Term, function: t.Function) -> bool:
        """A lambda that has passed through an operation of unknown effect may be any."""
        callees = self._known(callee, (), True)
        return (function,) in callees or _OWN in callees

    def _any_of(self, terms: Iterable[Term], path: Path, is_closed: bool) -> list[Text]:
        return [*self._known(term, path, is_closed) for term in terms]

    def _scalar(self, term: t.Scalar, path: Path, is_closed: bool) -> list[Text]:
        is_followed = term.is_numeric and self._reading.follows_numbers
        if is_followed and _is_ordered(path):
            # `+` adds numbers and does not concatenate them, so their operands have no order.
            content = self._known(term.value, CONTENT, is_closed)
            return [(ANY_NUMBER,), *(text for text in content if text not in (_OWN, (ABSENT,)))]
        if is_followed or self._reading.is_exact:
            return self._known(term.value, path, is_closed)
        return [_OWN] if _is_ordered(path) else [_OWN, (ABSENT,)]

    def _in_entries(self, entries: t.Entries, path: Path, is_closed: bool) -> list[Text]:
        if _is_ordered(path) or isinstance(path[0], Applied):
            return [_OWN]
        selector, known = path[0], entries.known
        inherited = [] if entries.base is None else [entries.base]
        if selector is Step.CONTENT or isinstance(selector, Except):
            omitted = selector.names if isinstance(selector, Except) else frozenset()
            parts = [part for name, part in known.items() if name not in omitted]
            texts = self._any_of([*parts, *entries.others, *entries.keys], CONTENT, is_closed)
            rest = (Except(omitted.union(known)), Step.CONTENT) if known else path
            return texts + self._any_of(inherited, rest, is_closed)
        if selector is Step.KEY:
            values = [t.OWN, *entries.keys]
        elif selector is Step.ANY or (isinstance(selector, int) and selector < 0):
            values = [*known.values(), *entries.others]
        elif selector in known:
            assert not isinstance(selector, Step | Applied)
            values, inherited = [known[selector], *entries.others], []
        elif selector == t.KEYS:
            values = []
        else:
            values = [*entries.others] if inherited else [*entries.others, ABSENT]
        return self._any_of(values, path[1:], is_closed) + self._any_of(inherited, path, is_closed)

    def _in_lists(self, lists: Sequence[Term], path: Path, is_closed: bool) -> list[Text]:
        """Return a part of concatenated Lists. Only the first item keeps its position."""
        if not isinstance(path[0], int):
            return self._any_of(lists, path, is_closed)
        if path[0] == 0 and not self._reading.is_exact:
            first = t.unmarked(lists[0])
            texts = self._known(lists[0], path, is_closed)
            is_literal = isinstance(first, t.Entries) and 0 in first.known
            # A List that may be empty has a source among these strings, if only `ABSENT`.
            if is_literal or all(isinstance(piece, str) for text in texts for piece in text):
                return texts
        return [*self._any_of(lists, (Step.ANY, *path[1:]), is_closed), (ABSENT,)]

    def _derived(self, term: t.Derived, path: Path, is_closed: bool) -> list[Text]:
        if self._reading.is_exact and path != CONTENT:
            return [_OWN]
        if has_trait(term.operation, "keeps") and _is_ordered(path):
            return self._any_of(term.operands, path, is_closed)
        texts = [_OWN] if _is_ordered(path) else [_OWN, (ABSENT,)]
        if term.operation not in self._reading.cleaners:
            content = self._any_of(term.operands, CONTENT, is_closed)
            is_encoded = term.operation in self._reading.encoders and _is_ordered(path)
            mark = (ENCODED,) if is_encoded else ()
            texts += ((*mark, *text) for text in content if text not in (_OWN, (ABSENT,)))
        return texts

    def _replaced(self, term: t.Replaced, path: Path, is_closed: bool) -> list[Text]:
        """Return the template's own strings, and those with the first match replaced."""
        if not _is_ordered(path):
            is_cleaned = self._reading.harmful and term.pattern.fullmatch(self._reading.harmful)
            operands = [term.new] if is_cleaned else [term.template, term.new]
            return self._any_of(operands, CONTENT, is_closed)
        if self._reading.is_exact:
            return [_OWN]
        texts = self._known(term.template, path, is_closed)
        for template in self._known(term.template, _SPELLING, is_closed=True):
            letters: list[Piece] = []
            for piece in template:
                letters += piece if isinstance(piece, str) else [piece]
            spelled = "".join(x if isinstance(x, str) else t.OWN.text for x in letters)
            new = Query(term.new, path, is_closed)
            if not template:  # there were too many to keep
                texts += self._known(*new)
            elif match := term.pattern.search(spelled):
                before = self._normalized(tuple(letters[: match.start()]), _SPELLING)
                after = self._normalized(tuple(letters[match.end() :]), _SPELLING)
                texts += self._joined([*before, new, *after], path)
        return texts

    def _result(self, function: t.Function, applied: Applied) -> Term:
        argument, call = applied.argument, applied.call
        if argument is None:
            return function.result
        if call is not None:
            inside = t.Function(call.load().parameters, argument)
            argument = t.Invocation(lambda: inside, call.arguments)
        result = t.Invocation(lambda: function, [argument])
        return self._results.setdefault((function, applied), result)

    def _invoked(self, call: t.Invocation, path: Path, is_closed: bool) -> Iterator[Text]:
        function = call.load()
        passed: dict[Term, Term] = {x: x.default for x in function.parameters}
        passed.update(zip(function.parameters, call.arguments, strict=False))
        for text in self._known(function.result, _moved(path, None), is_closed=False):
            parts: list[Piece | Query] = []
            for piece in text:
                if isinstance(piece, Argument):  # perhaps of the function around a lambda
                    given = passed.get(piece.parameter, piece.parameter)
                    parts.append(Query(given, _moved(piece.path, call), is_closed))
                else:
                    parts.append(piece)
            match parts:
                case [Query() as only]:
                    yield from self._known(*only)
                case _:
                    yield from self._joined(parts, path)

    # --- Concatenation ----------------------------------------------------------------------------

    def _joined(self, parts: Sequence[Piece | Query], path: Path) -> list[Text]:
        """Return the concatenations of some parts. What follows the end is not even evaluated."""
        ended: list[Text] = []
        texts: list[Text] = [()]
        for part in parts:
            endings = self._present(part) if isinstance(part, Query) else [(part,)]
            if isinstance(part, Query) and not endings:
                self._empty_parts.append(part)
            longer = [self._normalized(text + end, path) for text in texts for end in endings]
            texts = list(dict.fromkeys(longer))
            if len(texts) > TEXTS_PER_VALUE or any(len(x) > PIECES_PER_TEXT for x in texts):
                texts = self._fewer(texts)
            ended += (text for text in texts if self._has_ended(text, path))
            texts = [text for text in texts if not self._has_ended(text, path)]
            if not texts:
                break
        return ended + texts

    def _has_ended(self, text: Text, path: Path) -> bool:
        last = text[-1] if text else None
        return path != _SPELLING and isinstance(last, str) and bool(self._reading.end.search(last))

    def _normalized(self, text: Text, path: Path) -> Text:
        pieces: list[Piece] = []
        for is_literal, group in groupby(text, lambda piece: isinstance(piece, str)):
            if not is_literal:
                pieces += group
                continue
            literal = "".join(map(str, group))
            if path != _SPELLING:
                end = self._reading.end.search(literal)
                literal = self._reading.word.sub(t.OWN.text, literal[: end and end.end()])
                if end:
                    return (*pieces, literal)
            if literal:
                pieces.append(literal[:LITERAL_LENGTH])
        return tuple(pieces)


def _is_ordered(path: Path) -> bool:
    """Return whether a path selects the pieces of a String in their order."""
    return path in ((), _SPELLING)


def within(selector: Selector, path: Path) -> Path:
    """Return the path in a whole value, for a path in one of its parts."""
    if selector is Step.CONTENT:
        return CONTENT
    longer = (selector, *path)
    if len(longer) <= PATH_DEPTH:
        return longer
    return (*longer[: PATH_DEPTH - 1], Step.CONTENT)


def _moved(path: Path, leaving: t.Invocation | None) -> Path:
    """Return a path as it enters or leaves a call. A lambda's argument survives leaving one."""

    def moved(applied: Applied) -> Applied:
        survives = leaving and applied.argument and not applied.call
        return Applied(applied.argument, leaving) if survives else Applied()

    return tuple(moved(x) if isinstance(x, Applied) else x for x in path)
