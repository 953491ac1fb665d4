"""The identifiers for SQL names, which may be in any script."""

import re
import unicodedata
from collections.abc import Iterable

from ...frontend.syntax.lexer import RESERVED

_WORD_START = re.compile(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z]{2})")
_LETTERS = """а=a б=b в=v г=g д=d е=e ж=zh з=z и=i й=y к=k л=l м=m н=n о=o п=p р=r с=s т=t
    у=u ф=f х=kh ц=ts ч=ch ш=sh щ=shch ъ= ы=y ь= э=e ю=yu я=ya є=ye і=i ї=yi ґ=g
    ђ=dj ј=j љ=lj њ=nj ћ=c џ=dz α=a β=v γ=g δ=d ε=e ζ=z η=i θ=th ι=i κ=k λ=l μ=m
    ν=n ξ=x ο=o π=p ρ=r σ=s ς=s τ=t υ=y φ=f χ=ch ψ=ps ω=o ß=ss ð=d þ=th ー="""
_SPELLINGS = dict(pair.split("=") for pair in _LETTERS.split())
_PHONETIC_SCRIPTS = ("LATIN", "CYRILLIC", "HIRAGANA", "KATAKANA", "HANGUL", "ETHIOPIC")
"""The scripts in which the Unicode name of a letter ends with its sound."""


def snake_case(name: str, fallback: str) -> str:
    """Return `order_id` for `OrderID`, and `gorod` for `Город`.

    `fallback` begins a name that lacks a first letter.
    """
    letters, spelled = unicodedata.normalize("NFKC", name), []
    for letter, following in zip(letters, f"{letters} "[1:], strict=True):
        latin = letter if letter.isascii() else _in_latin(letter.lower()[0])
        if letter.isupper():
            latin = latin.capitalize() if following.islower() else latin.upper()
        spelled.append(latin)
    return ascii_snake_case("".join(spelled), fallback)


def _in_latin(letter: str) -> str:
    """Spell a lowercase letter by its sound, or else by its name or its code point."""
    base = unicodedata.normalize("NFKD", letter)[0]
    if (spelling := _SPELLINGS.get(letter, _SPELLINGS.get(base))) is not None:
        return spelling
    if base.isascii() or not letter.isalnum():
        return letter
    if letter.isdecimal():
        return str(int(letter))
    words = unicodedata.name(letter, "").partition(" WITH ")[0].split()
    if not (words and words[-1].isalpha()):
        return f" u{ord(letter):04x} "
    return words[-1].lower() if words[0] in _PHONETIC_SCRIPTS else f" {words[-1].lower()} "


def ascii_snake_case(name: str, fallback: str) -> str:
    """Do what `snake_case` does, but drop the letters that have no ASCII form."""
    plain = unicodedata.normalize("NFKD", name).encode("ascii", "ignore").decode()
    words = re.findall("[a-z0-9]+", _WORD_START.sub("_", plain).lower())
    return "_".join(words if words and words[0][0].isalpha() else [fallback, *words])


def pascal_case(name: str, fallback: str) -> str:
    """Return `OrderDetails` for `order details`."""
    return "".join(word.capitalize() for word in snake_case(name, fallback).split("_"))


class Namespace:
    """Hands out distinct identifiers. One that is `reserved` gets the `suffix`."""

    def __init__(self, reserved: Iterable[str] = RESERVED, suffix: str = "_") -> None:
        self._reserved, self._suffix = set(reserved), suffix
        self._taken: set[str] = set()

    def add(self, wanted: str) -> str:
        """Return `wanted`, or a numbered form of it if that is taken."""
        name = wanted + self._suffix if wanted in self._reserved else wanted
        number = 1
        while name in self._taken or name in self._reserved:
            number += 1
            name = f"{wanted}_{number}"
        self._taken.add(name)
        return name
