"""Twenty everyday mistakes in a typed program each get one error, on the line of the mistake."""

import pytest

from somac.check import check
from somac.manifest import Manifest
from tests.compiler.typecheck.typed_programs import LIBRARY, rejections
from tests.support.programs import load_program

MISTAKES = {
    "required field left out": (", email: lowercase(email)", ""),
    "argument missing": ("_label(book.title, book.pages)", "_label(book.title)"),
    "misspelled handler": ("_date(book.added)", "_dtae(book.added)"),
    "misspelled field of a parameter": ("book.owner ==", "book.onwer =="),
    "misspelled field of get": ("books.get(id).pages", "books.get(id).page"),
    "misspelled field of a result": ("_member(name).id", "_member(name).di"),
    "result of a spread dropped": ("book = { ...book", "{ ...book"),
    "field under another name": ("owner: _member", "owner_id: _member"),
    "String in an Int field": ("added: now_ms()", "added: _date(now_ms())"),
    "arguments swapped": ("_owns(viewer, book)", "_owns(book, viewer)"),
    "record for an Int": ("member: member.id", "member: member"),
    "null not checked": ('require book != () else 404 "no such book"\n        book', "book"),
    "wrong result type": (
        "_date(ms: Int) -> String { format_time(ms)",
        "_date(ms: Int) -> String { ms",
    ),
    "Int compared with String": ("l.member == member.id", "l.member == member.name"),
    "misspelled field in a lambda": ("m.name == name", "m.nmae == name"),
    "misspelled field in sort_by": ('sort_by("added"', 'sort_by("adedd"'),
    "misspelled field after a spread": ("...book, title:", "...book, titel:"),
    "optional for a record": ("viewer != () && _owns", "_owns"),
    "wrong record in a slot": ("loans.set(id, loan)", "loans.set(id, member)"),
    "String for an Int": ('shelf("", 20)', 'shelf("", "20")'),
}


def test_the_unmodified_program_has_no_diagnostics():
    assert [d for d in check(load_program(LIBRARY), Manifest()) if d.kind == "type"] == []
    assert rejections(LIBRARY) == []


@pytest.mark.parametrize("name", MISTAKES)
def test_a_mistake_gets_one_error_on_its_line(name):
    right, wrong = MISTAKES[name]
    assert LIBRARY.count(right) == 1
    line = LIBRARY[: LIBRARY.index(right)].count("\n") + 1
    (error,) = rejections(LIBRARY.replace(right, wrong))
    assert error.span.line == line
    assert error.fix
