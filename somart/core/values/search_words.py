"""What `text_search` indexes of a row, and how it matches and ranks one (design/storage.md).

The index has each word. Of text without spaces it has each pair of neighbouring characters and the
last character, so that every character begins an entry:

    "Tokyo 東京都"   →   ["tokyo", "東京", "京都", "都"]
"""

import re
from collections.abc import Iterator
from functools import cache
from itertools import groupby, pairwise

from ..base import limits
from ..base.lazy_pattern import lazy_pattern
from ..base.pacing import walked
from ..errors import invalid_value
from .markup import plain
from .search_symbols import symbol_patterns
from .string_format import excerpt
from .text_folding import folded_with_symbols, folded_words, is_unspaced
from .value_types import Value

_JOINER = lazy_pattern("[-'\u2010\u2011\u2019]")
"""The hyphens and apostrophes within words such as `e-mail` and `O'Brien`."""
_APOSTROPHE = lazy_pattern("['\u2019]")
_LIST_SEPARATOR = lazy_pattern(
    r"[;\u060c\u061b\u3001\u3002\uff1b\uff64]|(?<!\d)[,\uff0c]|[,\uff0c](?!\d)"
)
"""Separates the terms of a query as a space does. The comma in `1,000` does not."""
_BETWEEN_NUMBERS = lazy_pattern(r"(?<=\d )[^\s\d]{1,2} (?=\d)")
_LONGEST_RANKED_FIELD = 1_000
"""Fields with more words than this rank alike."""


def _words(value: Value) -> list[str]:
    """Return the words of a field's value. Raises SomaError if it holds no text."""
    return [*_words_of_text(text) for text in walked(_texts(value))]


def _texts(value: Value) -> list[str]:
    if type(value) is str:
        return [value]
    if value is None:
        return []
    if type(value) is int:
        return [str(value)]
    if type(value) is list:
        return [*_texts(item) for item in walked(value)]
    if plain(value) is not value:
        return _texts(plain(value))
    raise invalid_value(f"text_search cannot search {excerpt(value)}: it is not a String")


def _words_of_text(text: str) -> list[str]:
    """Return a string's words, and the forms in which people type them without a separator."""
    words = _with_joined_runs(folded_words(text)) if not text.isascii() else folded_words(text)
    if _JOINER.search(text):
        known = set(words)
        words += [word for word in walked(folded_words(_JOINER.sub("", text))) if word not in known]
    return words


def _with_joined_runs(words: list[str]) -> list[str]:
    """Join what a space separates in a script that needs none, such as the parts of a name."""
    joined: list[str] = []
    for are_unspaced, neighbours in groupby(walked(words), is_unspaced):
        run = list(neighbours)
        joined += ["".join(run)] if are_unspaced else run
    return joined


def _pairs(run: str) -> list[str]:
    return [run[start : start + 2] for start in range(len(run))]


def indexed_words(*values: Value) -> list[str]:
    """Return the items that the index of a search has for the values of a row's fields."""
    items: list[str] = []
    for word in walked(dict.fromkeys(_words(list(values)))):
        items += _pairs(word) if is_unspaced(word) else [word]
    return items


class TextSearch:
    """What a user has typed. Raises SomaError if that is no String or too long.

    Each row that matches has all `items` in the index, and an item for each of the `prefixes`.
    A search without words has no prefix. If it `is_exact`, each row with those items matches.
    """

    def __init__(self, query: Value) -> None:
        if query is not None and type(query) is not str:
            raise invalid_value(f"text_search expects a String to look for, got {excerpt(query)}")
        if query and len(query) > limits.SEARCH_CHARACTERS:
            raise invalid_value(
                f"a search can have at most {limits.SEARCH_CHARACTERS} characters,"
                f" but this one has {len(query)}"
            )
        query = query or ""
        words = folded_words(query)
        is_plain = query.replace(" ", "").isalnum() if words else not query
        self._symbols = [] if is_plain else symbol_patterns(query, bool(words))
        self.is_blank = not (words or self._symbols)
        self._sequences = _sequences(query)
        # The index has no positions, neither of words nor of the pairs in a longer run.
        needs_positions = self._sequences or any(is_unspaced(x) and len(x) > 2 for x in words)
        self.is_exact = not (needs_positions or self._symbols)
        self.items: list[str] = []
        self.prefixes: list[str] = []
        self._patterns: list[str] = []
        """What a field's text must contain for each word. That text has spaces around its words."""
        for position, word in enumerate(words, 1):
            self._add(word, is_last=position == len(words))
        self._phrase = " ".join(words)
        self._whole_last_word = f" {words[-1]} " if words else ""

    def _add(self, word: str, is_last: bool) -> None:
        if is_unspaced(word):
            *pairs, last_pair = _pairs(word)[:-1] or [word]
            self.items += pairs
            self.prefixes.append(last_pair)
            self._patterns.append(word)
        elif is_last:
            self.prefixes.append(word)
            self._patterns.append(f" {word}")
        else:
            self.items.append(word)
            self._patterns.append(f" {word} ")

    def matches(self, values: list[Value]) -> bool:
        """Return whether the values of a row's fields have all words, sequences and symbols."""
        if self._symbols:
            text = _with_symbols(values)
            if not all(symbol.search(text) for symbol in self._symbols):
                return False
        text = _spaced(values) if self._patterns else ""
        if not all(pattern in text for pattern in self._patterns):
            return False
        lines = _lines(values) if self._sequences else ""
        return all(sequence in lines for sequence in self._sequences)

    def score(self, values: list[Value]) -> int:
        """Return the relevance of a row that matches. More is better.

        Words in earlier fields count most. In the first field with any of them, it then counts
        that they stand together as typed, that the last one is complete, and that it is short.
        Symbols rank only without words.
        """
        if not self._patterns:
            texts = [_with_symbols([value]) for value in values]
            return -sum([*map(bool, map(x.search, texts))].index(True) for x in self._symbols)
        texts = list(map(_spaced, values))
        positions = [
            next(position for position, text in enumerate(texts) if pattern in text)
            for pattern in self._patterns
        ]
        best = texts[min(positions)]
        score = sum(len(texts) - position for position in positions)
        for is_close in self._phrase in best, self._whole_last_word in best:
            score = 2 * score + is_close
        return score * _LONGEST_RANKED_FIELD - min(best.count(" "), _LONGEST_RANKED_FIELD - 1)


@cache
def _units() -> frozenset[str]:
    """Return the units of dates, times and addresses. Other characters may begin any word."""
    return frozenset(
        folded_words(" ".join("年月日時时点點分秒号號番階层層楼樓室년월일시분초호동층번"))
    )


def _terms(query: str) -> Iterator[list[str]]:
    """Yield the words that are typed together.

    In a script without spaces, their absence means nothing, as in `PDF変換`. There, only numbers
    with their units belong together, as in `3月4日`.
    """
    for words in map(folded_words, _LIST_SEPARATOR.sub(" ", query).split()):
        start = 0
        for position, (left, right) in enumerate(pairwise(words), 1):
            is_unit = left.isdigit() and right in _units()
            follows_unit = position - start > 1 and right.isdigit()
            if (is_unspaced(left) or is_unspaced(right)) and not (is_unit or follows_unit):
                yield words[start:position]
                start = position
        if words:
            yield words[start:]


def _sequences(query: str) -> list[str]:
    """Return what `_lines` must contain for the terms of a query that have several words.

    "2027-03-04 due ann@exa"   →   [" 2027 03 04 ", " ann exa"]
    """
    words_by_term = list(_terms(query))
    sequences = []
    for position, words in enumerate(words_by_term, 1):
        if len(words) > 1:
            start = "" if is_unspaced(words[0]) else " "
            end = "" if is_unspaced(words[-1]) or position == len(words_by_term) else " "
            sequences.append(start + " ".join(_with_joined_runs(words)) + end)
    return sequences


def _forms(values: list[Value]) -> set[str]:
    """Return each String as it is, and without what people may omit."""
    forms: set[str] = set()
    for text in walked(_texts(values)):
        forms |= {text, _APOSTROPHE.sub("", text), _JOINER.sub("", text)}
    return forms


def _with_symbols(values: list[Value]) -> str:
    return "\n".join(map(folded_with_symbols, walked(_forms(values))))


def _lines(values: list[Value]) -> str:
    """Return a line of words for each form of each String."""
    forms = walked(_forms(values))
    lines = "\n".join(f" {' '.join(_with_joined_runs(folded_words(form)))} " for form in forms)
    return lines if lines.isascii() else f"{lines}\n{_BETWEEN_NUMBERS.sub(_without_unit, lines)}"


def _without_unit(word: re.Match[str]) -> str:
    """Let `3/4` find `3月4日`."""
    return "" if is_unspaced(word[0]) else word[0]


def _spaced(value: Value) -> str:
    return f" {' '.join(_words(value))} "
