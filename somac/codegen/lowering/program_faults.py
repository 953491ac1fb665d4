"""Marks the calls of builtins that may fail for a value of the program's own.

format_time(at, zone ?? "Berlin")    →    std.with_invalid(std.format_time, 1, "Berlin")(…)
format_time(at, ZONE_SETTING)        →    std.with_setting(std.format_time, 1)(…)
"""

from collections.abc import Sequence

from ...analyses.argument_sources import argument_sources
from ...frontend import nodes as n
from ...frontend.catalogue.builtins import SETTING
from ...frontend.program import Program
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import literal_string
from ...typecheck.rules.literal_parsers import option_positions, option_problem
from ..python.literals import string


def with_own_values(
    program: Program, body: Body, function: str, name: str, args: Sequence[n.Expr]
) -> str:
    """Return the Python `function` of the builtin `name`, wrapped if its arguments need that."""
    for position in option_positions(name, len(args)):
        if isinstance(args[position], n.Str):
            continue  # the type checker has tested it
        sources = argument_sources(program, body, args[position])
        computed = [source for source in sources if literal_string(source) is None]
        if computed and all(isinstance(x, n.Call) and x.name == SETTING.name for x in computed):
            function = f"std.with_setting({function}, {position})"
        literals = dict.fromkeys(filter(None, map(literal_string, sources)))
        if invalid := [x for x in literals if option_problem(name, len(args), position, x)]:
            function = (
                f"std.with_invalid({function}, {position}, {', '.join(map(string, invalid))})"
            )
    return function
