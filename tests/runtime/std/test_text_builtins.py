"""Regular expressions, number formatting and Unicode normalization."""

import pytest

from somac.cli.commands import invoke
from somart import SomaError, std
from somart.core.base import limits


def test_backtracking_patterns_finish():
    assert not std.regex_test("a" * 100_000 + "!", "^(a+)+$")


def test_matches_respect_characters():
    assert std.regex_replace("éa😀", "x*", "-") == "-é-a-😀-"
    assert std.regex_replace("añb", "(?P<n>ñ)(x)?", "[${n}$2$$]") == "a[ñ$]b"
    assert std.regex_find("é1", r"(\pL)(x)?") == ["é", "é", None]
    assert std.regex_find("é", "[0-9]") is None
    assert std.regex_count("aaa", "^a") == 1


@pytest.mark.parametrize(
    ("function", "args", "message"),
    [
        (std.regex_test, ("a", "("), "invalid pattern"),
        (std.regex_test, ("a", "a(?=b)"), "lookaround"),
        (std.regex_test, (None, "a"), r"expects a String, got \(\)"),
        (std.regex_test, ("\ud800", "a"), "not valid Unicode"),
        (std.regex_test, ("a" * 1_000_000, "[ab]{1000}"), "can search at most"),
        (std.regex_replace, ("a", "a", "$1"), "no group 1"),
        (std.format_number, ("1", 2), "expects a finite number"),
        (std.format_number, (1, -1), "places is an Int"),
        (std.format_number, (1, 2, "."), "must differ"),
        (std.format_number, (1, 2, {"rounding": "near"}), "half_even"),
        (std.normalize, ("a", "nfx"), "NFKD"),
    ],
)
def test_invalid_arguments(function, args, message):
    with pytest.raises(SomaError, match=message):
        function(*args)


def test_finding_all_matches_has_a_time_limit(monkeypatch):
    monkeypatch.setattr(limits, "REGEX_SECONDS", 0.01)
    with pytest.raises(SomaError, match="takes more than"):
        std.regex_count("a" * 200_000, "a*b|a")


@pytest.mark.parametrize(
    ("args", "expected"),
    [
        ((2.675, 2), "2.68"),
        ((-0.001, 2), "0.00"),
        ((-2.5, 0), "-3"),
        ((10**40, 1), "1" + "0" * 40 + ".0"),
        ((1234.5, 2, {"thousands": ".", "decimal": ","}), "1.234,50"),
        ((-1.11, 1, {"rounding": "floor"}), "-1.2"),
    ],
)
def test_format_number(args, expected):
    assert std.format_number(*args) == expected


def test_a_repetition_count_is_not_interpolated(tmp_path, capsys):
    file = tmp_path / "app.cell"
    file.write_text("""cell A { on run() {
        let word = "x"
        "x123 x13 x1" |> regex_find_all("{word}[0-9]{3}|x\\\\d{1,1}$")
    } }""")
    assert invoke(["run", str(file)]) == 0
    assert capsys.readouterr().out == '["x123", "x1"]\n'


def test_the_braces_of_a_pattern_get_no_warning(tmp_path, capsys):
    file = tmp_path / "app.cell"
    file.write_text(r"""const CODE = "^\\p{Lu}{2}[0-9]{3,4}$"
        cell A { on run() { regex_test("ÄB123", CODE) } }""")
    assert invoke(["run", str(file)]) == invoke(["check", str(file)]) == 0
    output = "".join(capsys.readouterr())
    assert output.startswith("true\n")
    assert "not interpolated" not in output


@pytest.mark.parametrize(("pattern", "matches"), [("a+", []), ("a*", [""]), ("^$", [""])])
def test_an_empty_string_has_the_matches_that_the_pattern_allows(pattern, matches):
    assert std.regex_find_all("", pattern) == matches
