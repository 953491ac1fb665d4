"""Reduces text to its words without case and accents, for `text_search` and `collation_key`.

    "Łukasz O'Brien, CAFÉ"   →   ["lukasz", "o", "brien", "cafe"]

Indexes store the results, so they must not depend on the version of Python. Every version has the
tables of Unicode 3.2, and later characters are left as they are. Any change here must raise
`REVISION` in `storage/index_expressions.py`.
"""

from collections.abc import Callable
from unicodedata import ucd_3_2_0 as unicode

from ..base.lazy_pattern import lazy_pattern
from ..base.pacing import in_parts, paced_sub, parts_before

_UNSPACED = (
    "\u0e00-\u0eff\u1000-\u109f\u1780-\u17ff"  # Thai, Lao, Myanmar and Khmer
    "\u3005-\u3007\u3040-\u30ff\u3400-\u9fff\uf900-\ufaff\U00020000-\U0003ffff"  # Han and kana
    "\uac00-\ud7af"  # Korean has spaces, but attaches particles to its words
)
_UNSPACED_RUN = lazy_pattern(f"[{_UNSPACED}]+")
_SPACE = lazy_pattern(" ")
UNCOMBINED = lazy_pattern("[\x00-\x7f\u0e01-\u0e2e\u3041-\u3096\u4e00-\u9fa5\uac00-\ud7a3]")
"""Characters that never combine with the one before, so a text is normalized in parts there."""
_SHORT_TEXT = 10_000

_IGNORED = lazy_pattern(
    "[\u0300-\u036f\u1ab0-\u1aff\u1dc0-\u1dff\u20d0-\u20ff\ufe00-\ufe0f\ufe20-\ufe2f"
    "\u0591-\u05bd\u05bf\u05c1\u05c2\u05c4\u05c7\u0640\u064b-\u065f\u0670]"
)
"""Accents, and the optional vowels of Hebrew and Arabic. Other marks make a different letter."""
_NEWER_SYMBOL = lazy_pattern(
    "[\u2000-\u2bff\u2e00-\u2e7f\U0001f000-\U0001faff\U000e0000-\U000e01ef]"
)
_MODIFIED_LETTER = lazy_pattern("LATIN SMALL LETTER ([A-Z]) WITH ")
"""The name of a letter that Unicode does not decompose, such as that of `ł` or `ø`."""
_SPELLINGS = {
    **{"æ": "ae", "œ": "oe", "ð": "d", "þ": "th", "ı": "i", "ẞ": "ss"},
    **{"ə": "e", "ǝ": "e", "ɛ": "e", "ŋ": "n", "ɔ": "o", "ʼ": " ", "ʻ": " "},
}
_FIRST_KATAKANA, _LAST_KATAKANA, _KANA_DISTANCE = 0x30A1, 0x30F6, 0x60

_CYRILLIC_ORDER = "аә гґғ дђ еє зѕ иіїйј кқ лљ нңњ оө тћ уўүұ хһ чџ"
"""The letters that follow the first one in their alphabets, but not by their code points."""
_CYRILLIC_KEYS = {
    ord(letter): letters[0] + chr(0xF8F0 + rank)
    for letters in _CYRILLIC_ORDER.split()
    for rank, letter in enumerate(letters[1:])
}
_CACHED_CODE_POINTS = 0x10000


def _folded_character(character: str) -> str:
    """Return what stands for a character in a word, or a space if it separates words."""
    if character in _SPELLINGS:
        return _SPELLINGS[character]
    category = unicode.category(character)
    if category == "Cf" or _IGNORED.match(character):
        return ""
    if category == "Cn":  # it is newer than the tables
        return " " if _NEWER_SYMBOL.match(character) else character
    if category[0] not in "LMN":
        return " "
    if ord(character) in _CYRILLIC_KEYS:
        return character
    for simpler in character.casefold(), unicode.normalize("NFKD", character):
        if simpler != character:
            return "".join(map(_folded_character, simpler))
    if modified := _MODIFIED_LETTER.match(unicode.name(character, "")):
        return modified[1].lower()
    if _FIRST_KATAKANA <= ord(character) <= _LAST_KATAKANA:
        return chr(ord(character) - _KANA_DISTANCE)
    return character


def _folded_or_kept(character: str) -> str:
    """Return what stands for a character in a word, or else its usual form."""
    folded = _folded_character(character)
    if folded != " " or character.isspace():
        return folded
    usual = unicode.normalize("NFKC", character)
    return usual if len(usual) == 1 else character


class _Foldings(dict[int, str]):
    """The table for `str.translate`, which is filled as characters occur."""

    def __init__(self, fold: Callable[[str], str]) -> None:
        self._fold = fold

    def __missing__(self, code_point: int) -> str:
        folded = self._fold(chr(code_point))
        if code_point < _CACHED_CODE_POINTS:
            self[code_point] = folded
        return folded


_FOLDINGS = _Foldings(_folded_character)
_FOLDINGS_WITH_SYMBOLS = _Foldings(_folded_or_kept)


def folded_words(text: str) -> list[str]:
    """Return a string's words. A run of characters of a script without spaces is one word.

    Like the other functions here, this may pause within a long string.
    """
    if len(text) <= _SHORT_TEXT:
        return _folded(text, _FOLDINGS).split()
    parts = parts_before(_SPACE, _folded(text, _FOLDINGS))
    return [*part.split() for part in parts]


def _folded(text: str, foldings: _Foldings) -> str:
    """Return a folded string, with spaces around each run of a script without spaces."""
    if text.isascii():
        return text.translate(foldings)
    parts = (unicode.normalize("NFC", part) for part in parts_before(UNCOMBINED, text))
    folded = "".join([unicode.normalize("NFC", part.translate(foldings)) for part in parts])
    return paced_sub(_UNSPACED_RUN, lambda run: f" {run[0]} ", folded)


def folded_with_symbols(text: str) -> str:
    """Return a string whose words are folded, and which still has all that is between them."""
    return _folded(text, _FOLDINGS_WITH_SYMBOLS)


def is_unspaced(word: str) -> bool:
    """Return whether a folded word is in a script that does not separate its words."""
    return not word.isascii() and _UNSPACED_RUN.match(word) is not None


def sortable_words(text: str) -> str:
    """Return a string's folded words, with Cyrillic letters in the order of their alphabets."""
    return in_parts(lambda part: part.translate(_CYRILLIC_KEYS), " ".join(folded_words(text)))
