"""Diagnostic codes for handlers implemented in Python."""

from __future__ import annotations

from ..frontend.codes import CodeInfo


def _called(target: str, params: str = "x: List") -> str:
    return f'cell A {{ on f({params}) [python("{target}"), pure] }}'


CODES: tuple[CodeInfo, ...] = (
    CodeInfo(
        "E300",
        "No function of Python is named",
        "`python(…)` names a module and one of its functions, with a colon between them.",
        _called("json"),
        _called("json:dumps"),
    ),
    CodeInfo(
        "E301",
        "A module is missing or cannot be read",
        "The module of a handler in Python lies beside the main `.cell` file, or is installed where"
        " soma is. One with an error of syntax is as good as none.",
        _called("no_such_module:dumps"),
        _called("json:dumps"),
    ),
    CodeInfo(
        "E302",
        "A function is missing",
        "The module is there, and defines nothing of this name. `check` reads modules, and does not"
        " run them.",
        _called("json:dumpz"),
        _called("json:dumps"),
    ),
    CodeInfo(
        "E303",
        "A function takes other arguments",
        "The function gets the arguments of its handler in their order, those that may be missing"
        " as well.",
        _called("textwrap:dedent", "text: String, width: Int"),
        _called("textwrap:dedent", "text: String"),
    ),
    CodeInfo(
        "A350",
        "A module is not installed here",
        "`[python] requires` in soma.toml names libraries, and this module may be one of theirs."
        " They are installed with the package that `soma build` writes; `soma run` and `soma serve`"
        " need them where soma itself is installed.",
        "",
        _called("json:dumps"),
    ),
)
