"""Finds the expressions and slot reads that a value comes from.

    on _contact(id: Int) { { mail: users[id].email, at: now() } }
    on show(id: Int) { _contact(id).mail }          `users[id]` at (ANY, "email"), and not `now()`

A client gives each place on the way a `Role`. Only explicit flows count: the result of an `if` or
of a comparison contains nothing of what it has tested.
"""

from collections.abc import Callable, Iterable, Sequence
from enum import Flag, auto
from functools import cache

from ..frontend.catalogue.builtins import Items, has_trait, items_of
from . import terms as t
from .terms import ABSENT, Applied, Except, Origin, Path, Step, Term
from .texts import CONTENT, Piece, Query, Reading, Text, TextFinder, within

_COMPARISONS = frozenset({"==", "<", "<="})
_COMPUTED: Text = (t.OWN.text,)
_WITHOUT_HEADERS: Path = (Except(frozenset({"headers"})), Step.CONTENT)


class Role(Flag):
    """What a place means to a search. One that is a `SOURCE` may be a `PASSAGE` too."""

    CLEAN = 0  # nothing of interest comes from it or through it
    SOURCE = auto()  # it is reported
    PASSAGE = auto()  # the search goes on to what it is made from


class OriginFinder(TextFinder):
    """Evaluates queries whose texts have one piece each: a source, or what stands for any other.

    If it `follows_operations`, a computed value contains all of its operands, unless one of the
    builtins in `cleaners` has computed it. Otherwise it finds only values that arrive unchanged.
    `further_operands` returns what else a passage may be, by rules that only the client has.
    """

    def __init__(
        self,
        role_of: Callable[[Origin], Role],
        *,
        follows_operations: bool = False,
        cleaners: frozenset[str] = frozenset(),
        further_operands: Callable[[Origin], Sequence[Term]] = lambda _: (),
    ) -> None:
        super().__init__(Reading(cleaners | _COMPARISONS, is_exact=not follows_operations))
        self._role_of = role_of
        self._follows_operations = follows_operations
        self._further_operands = cache(further_operands)  # new terms would be new queries
        self._lambdas = TextFinder(Reading())

    def origins(self, term: Term, path: Path = ()) -> list[Origin]:
        """Return the sources of the part at `path`, and of all within it after `CONTENT`."""
        return [piece for (piece,) in self.texts(term, path) if isinstance(piece, Origin)]

    def only_origins(self, term: Term, path: Path = ()) -> list[Origin] | None:
        """Return the sources of which a part is always one, or None. It may also be `()`."""
        origins = [_exact(piece) for (piece,) in self.texts(term, path) if piece != ABSENT]
        return None if None in origins else [origin for origin in origins if origin]

    def alternatives(self, term: Term, path: Path = ()) -> list[Origin | None]:
        """Return the sources that a part may be, and None if it may be another value or `()`."""
        return list(dict.fromkeys(_exact(piece) for (piece,) in self.texts(term, path)))

    def _role(self, mark: t.Marked, path: Path) -> Role:
        if any(isinstance(selector, Applied) for selector in path):
            return Role.PASSAGE  # the result of a lambda is no part of it
        role = self._role_of(Origin(mark, path))
        is_cleaned = mark.builtin in self._reading.cleaners
        return role & ~Role.PASSAGE if is_cleaned else role

    def _query(self, term: Term, path: Path, is_closed: bool) -> Query:
        while True:
            if isinstance(term, t.Part):
                path = within(term.selector, path)
                term = term.whole
            elif isinstance(term, t.Scalar) or (
                isinstance(term, t.Marked) and self._is_plain(term, path)
            ):
                term = term.value
            else:
                return Query(term, path, is_closed)

    def _is_plain(self, mark: t.Marked, path: Path) -> bool:
        is_passage = self._role(mark, path) is Role.PASSAGE
        return is_passage and not self._further_operands(Origin(mark, path))

    def _limited(self, texts: list[Text], known: int) -> list[Text]:
        return texts  # there are no more of them than places

    def _may_be(self, callee: Term, function: t.Function) -> bool:
        texts = self._lambdas.texts(callee)
        return (function,) in texts or _COMPUTED in texts

    def _find(self, term: Term, path: Path, is_closed: bool) -> Iterable[Text]:
        is_exact = not self._follows_operations
        match term:
            case t.Marked():
                return self._at_mark(Origin(term, path), is_closed)
            case t.Merged(first, second):
                return self._merged(first, second, path, is_closed)
            case t.Shared(load):
                return self._known(load(), path, True)
            case t.Literal():
                return [_COMPUTED]
            case t.Joined(parts) if not path:
                return self._computed(parts, CONTENT, is_closed)
            case t.Replaced(template, _, new):
                return self._computed([template, new], CONTENT, is_closed)
            case t.Derived(operation, operands) if path and is_exact and _keeps_parts(operation):
                return [_COMPUTED, *self._any_of(operands, _moved(operation, path), is_closed)]
            case t.Derived(operation, operands):
                is_clean = operation in self._reading.cleaners
                return self._computed([] if is_clean else operands, CONTENT, is_closed)
            case t.Response(address, request):
                # A response may repeat any part of its request except the headers.
                options = [argument for argument in request if argument is not address]
                texts = self._computed([address], CONTENT, is_closed)
                return texts + self._computed(options, _WITHOUT_HEADERS, is_closed)
        return super()._find(term, path, is_closed)

    def _at_mark(self, origin: Origin, is_closed: bool) -> list[Text]:
        role = self._role(*origin)
        texts: list[Text] = [(origin,)] if Role.SOURCE in role else []
        if Role.PASSAGE in role:
            texts += self._known(origin.mark.value, origin.path, is_closed)
            texts += self._any_of(self._further_operands(origin), origin.path, is_closed)
        return texts

    def _merged(self, first: Term, second: Term, path: Path, is_closed: bool) -> list[Text]:
        texts, made = self._known(second, path, is_closed), t.unmarked(second)
        known = made.known if isinstance(made, t.Entries) else {}
        if path and isinstance(path[0], str) and known.get(path[0], ABSENT) is not ABSENT:
            return texts
        return [*(x for x in texts if x != (ABSENT,)), *self._known(first, path, is_closed)]

    def _computed(self, operands: Iterable[Term], path: Path, is_closed: bool) -> list[Text]:
        if not self._follows_operations:
            return [_COMPUTED]
        return [_COMPUTED, *self._any_of(operands, path, is_closed)]


def computed_from(origin: Origin) -> Sequence[Term] | None:
    """Return the operands of an expression that computes this part, or None if it passes it on."""
    value = origin.mark.value
    while isinstance(value, t.Scalar):
        value = value.value
    is_whole = origin.path in ((), CONTENT)
    match value:
        case t.Derived(operation, operands) if is_whole or not _keeps_parts(operation):
            return operands
        case t.Joined(parts) if is_whole:
            return parts
        case t.Literal() | t.Replaced() | t.Response():
            return ()
    return () if is_whole and isinstance(value, t.Entries | t.Merged) else None


def _keeps_parts(operation: str) -> bool:
    """Return whether a builtin's result has whole fields or items of its arguments."""
    return has_trait(operation, "copies-fields") or items_of(operation, 1) is Items.SOME


def _moved(operation: str, path: Path) -> Path:
    """Return the path in the arguments. An item may have moved, and a slice is not the whole."""
    if path == CONTENT and items_of(operation, 1) is Items.SOME:
        return Step.ANY, Step.CONTENT
    return (Step.ANY, *path[1:]) if isinstance(path[0], int) else path


def _exact(piece: Piece) -> Origin | None:
    """A path that is too long ends in `CONTENT`, and no longer selects the very part."""
    return piece if isinstance(piece, Origin) and Step.CONTENT not in piece.path else None
