"""Diagnostic codes for handlers implemented in Python."""

from __future__ import annotations

from ..frontend.codes import CodeInfo


def _called(target: str, params: str = "x: List") -> str:
    return f'cell A {{ on f({params}) [python("{target}"), pure] }}'


CODES: tuple[CodeInfo, ...] = (
    CodeInfo(
        "E300",
        "Invalid Python function reference",
        "The argument of `python(…)` must name a module and one of its functions, in the form"
        ' `"module:function"`.',
        _called("json"),
        _called("json:dumps"),
    ),
    CodeInfo(
        "E301",
        "Python module is missing or unreadable",
        "The module of a Python handler must be next to the main `.cell` file, or installed in the"
        " same environment as `soma`. A module with a syntax error is treated as missing.",
        _called("no_such_module:dumps"),
        _called("json:dumps"),
    ),
    CodeInfo(
        "E302",
        "Python function not found",
        "The module exists but does not define this name. Correct the name or define the function."
        " `soma check` reads modules without running them.",
        _called("json:dumpz"),
        _called("json:dumps"),
    ),
    CodeInfo(
        "E303",
        "Python function has incompatible parameters",
        "The function receives all of the handler's arguments in order, including the optional"
        " ones. Change its parameters or the handler's so that they match.",
        _called("textwrap:dedent", "text: String, width: Int"),
        _called("textwrap:dedent", "text: String"),
    ),
    CodeInfo(
        "A350",
        "Python module is not installed",
        "The module was not found, but may belong to one of the libraries in `[python] requires`"
        " in soma.toml. Those are installed with the package that `soma build` generates. For"
        " `soma run` and `soma serve`, install them in the same environment as `soma`.",
        "",
        _called("json:dumps"),
    ),
)
