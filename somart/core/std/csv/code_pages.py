"""Finds the plausible code pages of a file that is not Unicode (design/bulk.md)."""

import re
from collections.abc import Iterable
from contextlib import suppress

from ...base.text_decoding import is_mostly_utf8, non_ascii_sample, ranked_code_pages

WESTERN = "Windows-1252"

_LETTER = r"[^\W\d_]"
_WESTERN_CHARACTER = re.compile(
    r"[äöüßéáíóúçëïôå]|(?<=ha)ÿ\b|â(?=[bcfglmnpqrst])|î(?=[clmnt])"
    # The bytes of these are č, ě, ę, ű, ń, ă, ő, ř or ć further east, so their place counts.
    r"|è(?=[b-df-hj-np-tv-z]{1,3}e|[gq]ue|s?\b)|(?<![ae])[àìòù]\b|ê(?=[lmnpstv]|ch|que|\b)"
    r"|û(?=[lmnrt]|ch|\b)|ñ(?=[aeiouáéíóú])|ã(?=[oe])|õ(?=e)|œ(?=[ui])|[øæ](?=[b-df-hj-np-tv-y])"
    rf"|(?<!{_LETTER})ø(?!{_LETTER})"  # a diameter
    r"|[’´–—€\xa0]|(?<![a-z])(?:[‘“„‚«¿¡•…°±µ½×¢§©®™]|[£¼¾](?![a-z]{2})|¥(?=[0-9 ]))"
    r"|[‘“”»•…°²×©®™](?![a-z])|(?<=[0-9 n])[ºª](?![a-z])|(?<=m)³(?![a-z])",
    re.IGNORECASE,
)
"""A character of Windows-1252 in a place where a language of Western Europe has it."""
_OTHER_SCRIPT = re.compile("[À-ÖØ-öø-ÿ]{4}")
_GARBLED = re.compile(
    rf"[\x80-\x9f\u2500-\u259f]|[a-z][^\w\s\x00-\x7f’´–—·\u0300-\u036f\u3000-\uffef]+{_LETTER}"
    r"|[a-z][¹²³¼½¾ºª][a-z]|[a-z][À-ÖØ-ÞŠŽŸŒ][a-z]|[a-z][\u0370-\u0e7f\u3400-\ud7ff]"
)
"""Control characters, parts of boxes, and a symbol, a capital or another script within a word."""
_RARE = 20
"""One oddity among so many characters that are not ASCII says nothing about the code page."""
_CLEAR_LEAD = 2
"""How many times the score of any other reading the best one must have."""
_MOST_CHOICES = 5
_NOT_ASCII = re.compile(r"[^\x00-\x7f]")
_WORD = re.compile(r'[^\s,;|"]{1,30}')


def plausible_code_pages(lines: Iterable[bytes]) -> dict[str, str]:
    """Return the encodings that give different plausible texts, each with a word that shows it."""
    sample = non_ascii_sample(lines)
    if is_mostly_utf8(sample):
        return {"utf-8": ""}
    western = sample.decode("cp1252", "replace")
    tolerated = len(_NOT_ASCII.findall(western)) // _RARE
    if _is_western(western, tolerated):
        return {WESTERN: ""}
    readings: dict[str, tuple[str, float]] = {}
    for name, score in ranked_code_pages(sample):
        with suppress(UnicodeDecodeError):
            readings.setdefault(sample.decode(name), (name, score))
    texts = [text for text in readings if len(_GARBLED.findall(text)) <= tolerated]
    texts = texts or [*readings]
    if not texts:
        return {"utf-8": ""}  # which reports the first invalid byte
    texts = texts[:_MOST_CHOICES]
    if texts[0] != western:  # which has just failed the test of its characters
        best = readings[texts[0]][1]
        texts = [text for text in texts if readings[text][1] * _CLEAR_LEAD >= best]
        likeliest = next(iter(readings))
        if readings[likeliest][1] > best * _CLEAR_LEAD:  # although it looks garbled
            texts.append(likeliest)
    return {readings[text][0]: _telling_word(text, texts) for text in texts}


def _is_western(text: str, tolerated: int) -> bool:
    """Return whether the text is ordinary, but for a few characters that Windows-1250 shares."""
    odd = "".join(_NOT_ASCII.findall(_WESTERN_CHARACTER.sub("", text)))
    is_shared = odd.encode("cp1252", "replace").decode("cp1250", "replace") == odd
    return len(odd) <= tolerated and is_shared and not _OTHER_SCRIPT.search(text)


def _telling_word(text: str, readings: list[str]) -> str:
    """Return the first word of the text that the fewest other readings have."""
    others = [set(_WORD.findall(other)) for other in readings if other != text]
    words: list[str] = _WORD.findall(text)
    return min(words, key=lambda word: sum(word in other for other in others), default="")
