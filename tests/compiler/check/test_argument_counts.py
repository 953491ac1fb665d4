"""The builtin catalog's argument counts match the standard library's behavior."""

import inspect
from unittest.mock import Mock

import pytest

from somac.check.names.argument_counts import METHODS
from somac.codegen.lowering.cell_operations import ARGUMENT_COUNTS as CONTEXT_CALLS
from somac.frontend.catalogue.builtins import BUILTINS, Effect, std_name
from somac.frontend.catalogue.slot_operations import OPERATIONS
from somart import std
from somart.core.errors import SomaError
from somart.core.ops import method
from tests.compiler.check.checked_programs import errors

ROWS = [{"a": 2, "b": 1}, {"a": 1, "b": 2}]

# All arguments that a builtin takes, chosen so that the last one matters.
FULL = {
    "date": (2028, 2, 29),
    "datetime": ("2028-03-25", "Europe/Berlin"),
    "date_parts": ("2028-03-25T12:00:00Z", "Europe/Berlin"),
    "add_days": ("2028-03-25T12:00:00Z", 1, "Europe/Berlin"),
    "add_months": ("2028-03-25T12:00:00Z", 1, "Europe/Berlin"),
    "days_between": ("2028-03-01", "2028-03-01T23:30:00Z", "Europe/Berlin"),
    "pow": (2, 3),
    "min": (2, 1),
    "max": (1, 2),
    "clamp": (1, 2, 3),
    "idiv": (7, 2),
    "concat": ("a", "b"),
    "split": ("a,b", ","),
    "replace": ("a", "a", "b"),
    "contains": ("ab", "b"),
    "starts_with": ("ab", "a"),
    "ends_with": ("ab", "b"),
    "index_of": ("ab", "b"),
    "join": (ROWS, [{"a": 2, "c": 3}], "a"),
    "range": (0, 2),
    "sort": ([1, 2], "desc"),
    "zip": ([1], [2]),
    "distinct": (ROWS, "a"),
    "take": ([1, 2], 1),
    "drop": ([1, 2], 1),
    "slice": ([1, 2, 3], 1, 2),
    "sort_by": (ROWS, "b", "desc"),
    "group_by": (ROWS, "a"),
    "sum_by": (ROWS, "a"),
    "avg_by": (ROWS, "a"),
    "min_by": (ROWS, "a"),
    "max_by": (ROWS, "a"),
    "inner_join": (ROWS, ROWS, "a"),
    "left_join": (ROWS, ROWS, "a"),
    "html": (404, "gone"),
    "render_each": (ROWS, "x"),
    "map": ([0, 1], lambda x: x),
    "filter": ([0, 1], lambda x: x),
    "find": ([0, 1], lambda x: x),
    "any": ([0, 1], lambda x: x),
    "all": ([0, 1], lambda x: x),
    "count": ([0, 1], lambda x: x),
    "reduce": ([0, 1], 5, lambda p: p["acc"] + p["val"]),
    "format_time": (0, "Asia/Tokyo", "%H:%M"),
    "parse_time": ("12:30", "Asia/Tokyo", "%H:%M"),
    "from_csv": ("a,b\n1,2", ";"),
    "display": (True, "UTC", {"Yes": "Ja"}),
    "translate": ("One", "Some", 2, None),
    "error_code": ({"code": "ge"},),
    "with_error": ({"fields": {"a": {"name": "a"}}, "errors": []}, "taken", {"name": "a"}),
    "decimal": ("1.25", 1, "down"),
    "format_number": (1234.5, 2, ","),
    "collation_key": ("\u00c9",),
    "text_search": (ROWS, "1", "a", "b"),
    "normalize": ("\u00e9", "NFD"),
    "stream_csv": ([], "a.csv", {"excel": 1}),
    "stream_xlsx": ([], "a.xlsx", {"header": 1}),
    "stream_jsonl": ([], "a.jsonl"),
    "to_csv": ([{"a": 1, "b": 2}], ";"),
    "sha256": ("a", "base64"),
    "sha512": ("a", "base64"),
    "sha1": ("a", "base64"),
    "md5": ("a", "base64"),
    "hmac": ("key", "text", "sha512", "base64"),
    "base64_encode": ("??", "base64url"),
    "bytes": ("ff", "hex"),
    "redirect": ("//elsewhere.example", "/there", 303),
    "pad_start": ("a", 3, "0"),
    "pad_end": ("a", 3, "0"),
    "escape_html": ("<",),
    "write_file": ("made.txt", "text"),
    "write_csv": ("made.csv", ROWS),
    "read_file": ("a.txt", "bytes"),
    "read_csv": ("a.csv", ";"),
    "read_files": (".", 1),
}
ANY_NUMBER = {
    "sort_by",
    "text_search",
    "print",
    "push",
    "without",
    "agg",
    "select",
    "sse",
    "delegate",
}
DRAWN = {"hidden_fields", "random", "uuid", "now_ms", "today"}  # nondeterministic
NETWORK = {
    "http_request",
    "link",
    "subscribe",
    "ws_connect",
    "ws_send",
    "sleep",
}
LIBRARY = {
    name: builtin
    for name, builtin in BUILTINS.items()
    if builtin.convention != "context"
    and not builtin.effects & Effect.SESSION
    and name
    not in NETWORK
    | DRAWN
    | {"hand_over", "issue_token", "reset_rate_limit", "within_tenant"}  # need an app
    | {"bind_form", "new_form"}  # need the types of a program
}


def outcome(name, args):
    """Return a builtin's result or its error."""
    try:
        result = getattr(std, std_name(BUILTINS[name]))(*args)
    except SomaError as error:
        return str(error)
    # No two streams are equal, so their headers are compared.
    return [x for x in result.values() if type(x) is str] if name.startswith("stream_") else result


def test_every_builtin_declares_its_arity():
    unlimited = {name for name, b in BUILTINS.items() if b.max_args is None}
    pairs = {name for name, b in BUILTINS.items() if b.pairs is not None}
    assert unlimited == ANY_NUMBER | pairs
    assert not ANY_NUMBER & pairs


@pytest.mark.parametrize("name", [n for n, b in LIBRARY.items() if b.max_args is not None])
def test_declared_arity_matches_the_runtime(name, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "a.txt").write_text("a")
    (tmp_path / "a.csv").write_text("a,b\n1,2")
    builtin = BUILTINS[name]
    if builtin.min_args == builtin.max_args:  # a fixed argument count
        named = [
            p
            for p in inspect.signature(getattr(std, std_name(BUILTINS[name]))).parameters.values()
            if p.kind is p.POSITIONAL_OR_KEYWORD
        ]
        assert len(named) == builtin.max_args
        return
    monkeypatch.setattr("somart.core.std.row_streams.CURRENT", Mock())  # a stream needs an app
    monkeypatch.setattr("somart.core.std.row_streams.current_caller", Mock())
    args = FULL[name]
    assert len(args) == builtin.max_args - (name == "from_csv")  # the compiler takes its row type
    whole = outcome(name, args)
    assert outcome(name, args[:-1]) != whole
    assert outcome(name, (*args, "more")) == whole


@pytest.mark.parametrize("name", [n for n, b in LIBRARY.items() if b.pairs and n != "map"])
def test_a_last_key_without_value_is_omitted(name, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "{a}.txt").write_text("{a}{b}")
    first = {"with": [{}], "render": ["{a}{b}"], "response": [200, ""]}.get(name, ["{a}.txt"])
    assert len(first) == BUILTINS[name].pairs
    pair = outcome(name, [*first, "a", 1])
    assert pair != outcome(name, first)
    assert outcome(name, [*first, "a", 1, "b"]) == pair


@pytest.mark.parametrize("name", CONTEXT_CALLS)
def test_cell_builtins_have_the_declared_arity(name):
    assert BUILTINS[name].max_args == (None if name == "delegate" else CONTEXT_CALLS[name][0])


@pytest.mark.parametrize("value", [{"a": 1}, [1], "a"], ids=["Map", "List", "String"])
def test_method_table_matches_the_runtime(value):
    for name in {*BUILTINS, *OPERATIONS} - METHODS.keys():
        with pytest.raises(SomaError):
            method(value, name, [1, 2])


@pytest.mark.parametrize("name", [n for n, b in BUILTINS.items() if b.max_args is not None])
def test_check_rejects_an_extra_argument(name):
    unconfigured = ["E405"] if name == "issue_token" else []
    builtin = BUILTINS[name]
    most = builtin.max_args + (name in ("round", "split", "to_int"))  # these have a second form
    args = [*["p"] * most, "x => x" if builtin.lambda_only else "p"]
    if name == "new_form":
        args[0] = "Row"
    text = "cell type Row { n: Int } cell A { on f(p: Int) { %s } }"
    assert errors(text % f"{name}({', '.join(args)})") == [*unconfigured, "E203"]
    if builtin.pipe and most and name != "new_form":  # the pipe supplies one argument
        assert errors(text % f"p |> {name}({', '.join(args[1:])})") == [*unconfigured, "E203"]


@pytest.mark.parametrize("written", OPERATIONS)
def test_check_rejects_an_extra_slot_argument(written):
    takes = OPERATIONS[written].most_arguments
    text = "cell A {{ memory {{ s: Map<String, Int> [versioned] }} on f(p: Int) {{ s.{}({}) }} }}"
    assert errors(text.format(written, ", ".join(["p"] * takes))) == []
    assert errors(text.format(written, ", ".join(["p"] * (takes + 1)))) == ["E203"]
