"""The codes and parameters of validation errors, and the languages that an error handler sees."""

import json
from functools import cache

import pytest

from tests.runtime.auth.served_programs import Served

PROGRAM = """
cell type Size { variants { Small = "small", Large = "large" } }
cell type Line { count: Int [gt(0)] }
cell type Draft {
    title: String? [min_length(2), max_length(5)],
    hours: Decimal? [le(12.5)],
    mail: String? [email],
    zip: String? [pattern("^[0-9]+$")],
    day: Date?,
    size: Size?,
    lines: List<Line> = [],
}
cell Rota {
    memory { lines: Map<Int, Line> [persistent] }
    on add(draft: Draft) [POST "/drafts"] { 1 }
    on put(count: Int) [POST "/lines"] { lines.set(1, { count }) }
    on failed(error: Map) [error_handler] {
        if error.languages == [] { return () }
        return { languages: error.languages, problems: error.problems }
    }
}
"""


@cache
def served():
    return Served(PROGRAM)


def post(target, body, languages=""):
    headers = {"Content-Type": "application/json", "Accept-Language": languages}
    return served().ask("POST", target, json.dumps(body), headers).json


@pytest.mark.parametrize(
    ("target", "body", "code", "params"),
    [
        ("/drafts", {"title": "a"}, "min_length", {"limit": 2}),
        ("/drafts", {"title": "abcdef"}, "max_length", {"limit": 5}),
        ("/drafts", {"hours": "13"}, "le", {"limit": 12.5}),
        ("/drafts", {"mail": "ann"}, "email", {}),
        ("/drafts", {"zip": "a"}, "pattern", {"pattern": "^[0-9]+$"}),
        ("/drafts", {"day": "soon"}, "type", {"type": "Date"}),
        ("/drafts", {"size": "huge"}, "choice", {"choices": ["small", "large"]}),
        ("/drafts", {"lines": [{"count": 0}]}, "gt", {"limit": 0}),
        ("/drafts", {"lines": [{}]}, "required", {}),
        ("/drafts", {"colour": 1}, "unknown_field", {}),
        ("/lines", {}, "required", {}),
        ("/lines?count=x", {}, "type", {"type": "Int"}),
        ("/lines", {"count": 1, "colour": 1}, "unknown_field", {}),
    ],
)
def test_clients_and_the_error_handler_get_the_code(target, body, code, params):
    [entry] = post(target, body)["fields"]
    assert (entry["code"], entry["params"]) == (code, params)
    [problem] = post(target, body, "de")["problems"]
    assert problem == {"path": entry["path"], "code": code, "params": params}


def test_the_error_handler_gets_the_code_of_a_rejected_write():
    [problem] = post("/lines", {"count": -1}, "de")["problems"]
    assert problem == {"path": ["count"], "code": "gt", "params": {"limit": 0}}


def test_languages_are_sorted_by_preference():
    header = "en;q=0.5, fr;q=0, de-CH,de, *;q=0.1, <b>, it;q=x"
    assert post("/nothing", {}, header) == {"languages": ["de-CH", "de", "en"], "problems": []}
