"""Finds the sections of the manual that describe a name or a topic.

Keywords, types and annotations occur on most pages, so their sections are declared. Everything else
is found in the pages: by their names, headings, the first columns of their tables, and their text.
"""

import re
import tomllib
from enum import IntEnum, auto
from functools import cache
from importlib.resources import files

from ..frontend.catalogue.annotations import ANNOTATIONS, meanings_of
from .entries import entries
from .manual import FENCE, Section, pages, section_at, sections_of, whole_page

_SEARCHED_FOLDERS = ("reference/", "handbook/", "recipes/")
_SUMMARIES = ("annotations", "benchmarks", "builtins", "cheat-sheet", "diagnostics", "limitations")
"""The pages that mention most names, and describe none of them."""
_SYNONYMS = {"debugger": "debug", "timezone": "dates#time-zones", "mail": "email#sending-email"}
_SYNONYMS |= dict.fromkeys(("keys", "entries"), "language#record-literals-and-indexing")
_SYNONYMS |= dict.fromkeys(("mime", "content_type", "content-type"), "builtins#media_type")
_SYNONYMS |= {
    "rolling deploy": "rolling-upgrades",
    "restore tenant": "disaster-recovery#recovering-a-tenant",
}
_CODE = re.compile(r"`([^`\n]+)`")
_NAME_CELL = re.compile(r"^\| ((?:`[^`\n]+`(?:, | or | and | / )?)+) \|", re.MULTILINE)
_DEFINED_NAME = re.compile(r"(?:soma |\[[\w.]+\] |\[|-+)?([\w-]+)")
_SETTING = re.compile(r"\[?(?P<table>[a-z][\w.]*)(?:\.|\] +)(?P<key>\w+)")
_ENDING = re.compile(r"(?<=\w{3})(?:ions?|ing|ies|ed|es|[esy])$")


class Relevance(IntEnum):
    """Where a section has the query, from the weakest evidence to the strongest."""

    NOWHERE = auto()
    IN_TEXT = auto()
    IN_CODE = auto()
    IN_HEADING = auto()
    TABLE_ROW = auto()
    HEADING = auto()


@cache
def keyword_addresses() -> dict[str, str]:
    """Return the address of each word in keywords.toml."""
    table = tomllib.loads(files(__package__).joinpath("keywords.toml").read_text("utf-8"))
    return {word: address for address, words in table.items() for word in words.split()}


def known_words() -> list[str]:
    """Return the declared names and the pages, for completion and suggestions."""
    annotation_names = (info.name for info in ANNOTATIONS)
    return list(dict.fromkeys((*entries(), *keyword_addresses(), *annotation_names, *pages())))


def bare_word(query: str) -> str:
    """Return the name in what may be copied from a program: `[status(201)]`, `List<T>`."""
    copied = re.fullmatch(r"\[?(\w+)(?:\(.*\)|<.*>)?\]?", query)
    return copied[1] if copied else query


def declared_sections(word: str) -> list[Section]:
    """Return the sections of a keyword, a type or an annotation, the commonest meaning first."""
    addresses = [keyword_addresses().get(word), *(info.section for info in meanings_of(word))]
    return [section for address in addresses if address and (section := section_at(address))]


def find_sections(query: str) -> list[Section]:
    """Return the sections for a query, best first. Mere mentions are the last resort."""
    query = _SYNONYMS.get(query, query)
    word = bare_word(query)
    addressed = section_at(query)
    if addressed and query != addressed.page.name:
        return [addressed]
    # `string` and `file` are likelier to mean the type than anything else.
    named = declared_sections(query) or declared_sections(word) or declared_sections(word.title())
    for page in pages().values():
        is_for_users = page.path.startswith(_SEARCHED_FOLDERS) or page.address == page.name
        if is_for_users and _stems(page.name) == _stems(word):
            named.append(whole_page(page))
    ranked = _search(word)
    described = [section for relevance, section in ranked if relevance >= Relevance.IN_HEADING]
    if addressed:  # a design note follows the pages for users
        described.append(addressed)
    unique: dict[str, Section] = {}
    for section in (named + described) or [section for _, section in ranked]:
        unique.setdefault(section.address, section)
    return list(unique.values())


def is_only_mentioned(query: str, best: Section) -> bool:
    """Return whether the best section for a query has it only in its text, and not as a subject."""
    ranked = _search(bare_word(query))
    is_first = bool(ranked) and ranked[0] == (Relevance.IN_TEXT, best)
    return is_first and query not in _SYNONYMS and not declared_sections(bare_word(query))


def _search(query: str) -> list[tuple[Relevance, Section]]:
    """Rank the sections that have the query. `serve.port` is `port` where `[serve]` occurs."""
    sections = _searched_sections()
    if "." in query and (of_table := _ranked(f"[{query}", sections)):  # such as `auth.jwt`
        return of_table
    if setting := _SETTING.fullmatch(query):
        table = f"[{setting['table']}"
        in_sections = [section for section in sections if table in section.text]
        on_pages = {section.page for section in in_sections}
        nearby = [section for section in sections if section.page in on_pages]
        rows = [section for section in in_sections + nearby if setting["key"] in _rows(section)]
        if rows:
            return [(Relevance.TABLE_ROW, section) for section in rows]
        if mentions := _ranked(setting["key"], in_sections):
            return mentions
    return _ranked(query, sections)


def _ranked(query: str, sections: list[Section]) -> list[tuple[Relevance, Section]]:
    if not query:
        return []
    flags = re.IGNORECASE if query.islower() else re.NOFLAG
    mention = re.compile(rf"(?<!\w){re.escape(query)}s?(?!\w)", flags)
    ranked = [(_relevance(query, mention, section), section) for section in sections]
    ranked = [pair for pair in ranked if pair[0] is not Relevance.NOWHERE]
    return sorted(ranked, key=lambda pair: (-pair[0], -len(mention.findall(pair[1].text))))


def _relevance(query: str, mention: re.Pattern[str], section: Section) -> Relevance:
    wanted = _stems(query)
    if wanted == _stems(section.title):
        return Relevance.HEADING
    if query.removeprefix("soma ").lstrip("-") in _rows(section):
        return Relevance.TABLE_ROW
    if wanted and wanted <= _stems(section.title):
        return Relevance.IN_HEADING
    if query.lower() not in section.text.lower() or not mention.search(section.text):
        return Relevance.NOWHERE
    is_code = any(map(mention.search, _CODE.findall(FENCE.sub("", section.text))))
    return Relevance.IN_CODE if is_code else Relevance.IN_TEXT


@cache
def _searched_sections() -> list[Section]:
    return [
        section
        for folder in _SEARCHED_FOLDERS
        for page in pages().values()
        if page.path.startswith(folder) and page.name not in _SUMMARIES
        for section in sections_of(page)
    ]


@cache
def _rows(section: Section) -> set[str]:
    """Return the names that have a row in the section's tables, such as `port` for `--port N`."""
    spans = _CODE.findall(" ".join(_NAME_CELL.findall(section.text)))
    return {name[1] for name in map(_DEFINED_NAME.match, spans) if name}


@cache
def _stems(text: str) -> set[str]:
    """Return the words without their endings, so that "paginate" finds "Pagination"."""
    return {_ENDING.sub("", word) for word in re.findall(r"\w+", text.lower())}
