"""`soma explain WORD`: the entry of a diagnostic or a builtin, or a section of the manual."""

import re
import sys
from collections.abc import Sequence

from ...frontend.base.spelling import nearest
from ...frontend.catalogue.annotations import describe_targets, meanings_of
from ...frontend.catalogue.builtins import BUILTINS
from ...frontend.linking.import_paths import UI_LIBRARY
from ...frontend.syntax.foreign_syntax import library_hint
from ...reference.entries import entries
from ...reference.lookup import (
    bare_word,
    declared_sections,
    find_sections,
    is_only_mentioned,
    known_words,
)
from ...reference.manual import CONTENTS, Section, sections_of, subsections_of, with_commands
from ...reference.page import format_entry
from ..base.terminal import print_error, print_stderr, print_stdout
lazy from ...check.codes import CODES
lazy from ...formatter import format_text
lazy from ..base.terminal_markdown import print_formatted

_DIAGNOSTIC = re.compile(r"[A-Za-z][0-9]{2,}")
_MOST_RELATED = 6  # further matches are rarely about the word


def explain_word(query: str) -> int:
    """Print what the documentation says about a word, and return the exit code."""
    if _DIAGNOSTIC.fullmatch(query):
        return _explain_diagnostic(query)
    if query == UI_LIBRARY.stem:
        print_stdout(UI_LIBRARY.read_text("utf-8").rstrip())
        return 0
    word = bare_word(query)
    if word in entries():
        print_stdout(with_commands(format_entry(entries()[word]), "builtins"))
        if other_meanings := declared_sections(word):
            print_stdout("\n" + _listing("See also", other_meanings))
    elif word in BUILTINS and not declared_sections(word):
        print_stdout(f"`{word}` is not implemented, so a call fails. See `soma explain python`.")
    elif sections := find_sections(query):
        if is_only_mentioned(query, sections[0]):
            print_stdout(f"No name or topic is called '{query}'. This section mentions it:\n")
        _print_markdown(_article(word, sections))
    elif hint := library_hint(word):
        print_stdout(f"`{word}` is no builtin: {hint.message}. For example, `{hint.example}`.")
    else:
        print_error(f"the manual has nothing on '{query}'{_suggestion(word, known_words())}")
        print_stderr(f"  = hint: `soma explain {CONTENTS}` lists its pages")
        return 1
    return 0


def _explain_diagnostic(code: str) -> int:
    info = CODES.get(code.upper())
    if info is None:
        print_error(f"unknown diagnostic '{code}'{_suggestion(code.upper(), list(CODES))}")
        return 1
    print_stdout(f"{info.code}: {info.title}\n\n{with_commands(info.explanation, 'diagnostics')}")
    for title, example in (("Wrong", info.wrong), ("Right", info.right)):
        if example:
            body = "\n".join(f"    {line}".rstrip() for line in _formatted(example).split("\n"))
            print_stdout(f"\n{title}:\n\n{body}")
    return 0


def _formatted(example: str) -> str:
    """Lay out an example that is on one line. The mistake of a longer one may be its layout."""
    if "\n" in example:
        return example
    return (format_text(example).text or example).strip("\n")


def _suggestion(word: str, known: Sequence[str]) -> str:
    near = nearest(word, known)
    return f" (did you mean '{near}'?)" if near else ""


def _article(word: str, sections: Sequence[Section]) -> str:
    """Return the word's meanings as an annotation, its best section, and where to read on."""
    best, *others = sections
    is_whole_page = best not in sections_of(best.page)
    below = [] if is_whole_page else subsections_of(best)
    related = [
        section for section in others if section not in below and section.text not in best.text
    ]
    meanings = [
        f"* `[{info.example}]` on {describe_targets(info)}: {info.summary}"
        for info in meanings_of(word)
    ]
    parts = [
        "\n".join(meanings),
        with_commands(best.text, best.page.name),
        _listing("Continued in", below),
        _listing("See also", related[:_MOST_RELATED]),
        "" if is_whole_page else f"The whole page: `soma explain {best.page.address}`",
    ]
    return "\n\n".join(filter(None, parts))


def _listing(title: str, sections: Sequence[Section]) -> str:
    lines = [f"* `soma explain {section.address}`" for section in sections]
    return "\n".join([f"{title}:\n", *lines]) if lines else ""


def _print_markdown(markdown: str) -> None:
    """Lay Markdown out for a terminal. A pipe gets the source, which has a table row per line."""
    if sys.stdout.isatty():
        print_formatted(markdown)
    else:
        print_stdout(markdown)
