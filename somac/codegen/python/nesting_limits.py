"""Detects generated code that is nested too deeply for Python, and reports it in the source."""

import re
from itertools import accumulate

from ...frontend.base import limits
from ...frontend.diagnostics import CompileError, Diagnostic, Severity
from ...frontend.source import Span
from .code_writer import INDENT
from .templates import LineTable

_MANY_BRANCHES = 500  # Python compiles a chain of `elif` recursively

_INTERPOLATED = re.compile(r"""(?<![\w"'])f["']""")
_DATA = re.compile(r""""(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|[,:] """)
"""Matches a string, or the separator of two items."""
_BRACKET = re.compile(r"[][(){}]")
_OPERATION = re.compile(r"[ .]|[])][\[(]|[-+~]{2}")

_LIMITS = {
    "statically nested": f"more than {limits.LOOP_DEPTH} loops and `try` blocks are nested",
    "nested parentheses": f"about {limits.CHAINED_OPERATIONS} operations in one expression",
    "levels of indentation": f"about {limits.NESTED_BRANCHES} branches that depend on each other",
}


def check_nesting(text: str, lines: LineTable, cell: Span) -> None:
    """Raise `CompileError` if Python cannot compile the module `text` because of its depth."""
    deep = INDENT * limits.LOOP_DEPTH in text or text.count("elif ") > _MANY_BRANCHES
    if not deep and all(map(_is_shallow, text.splitlines())):
        return  # compiling twice would slow down every start
    try:
        compile(text, "<generated>", "exec")
    except SyntaxError as error:
        limit = next((words for key, words in _LIMITS.items() if key in error.msg), None)
        if limit is None:
            raise
        before = [span for line, span in lines if line <= (error.lineno or 0)]
        raise _too_deep(limit, before[-1] if before else cell) from None
    except RecursionError, MemoryError:  # the second is how Python's parser reports its limit
        raise _too_deep("an expression or a chain of branches is too long", cell) from None


def _is_shallow(line: str) -> bool:
    """Return whether a line has too few brackets and operators to reach a limit."""
    if sum(map(line.count, "([{ .")) < limits.CHAINED_OPERATIONS:
        return True
    if _INTERPOLATED.search(line):  # such a string contains code
        return False
    # Most long lines are data, whose items do not nest.
    code = _DATA.sub(",", line)
    brackets = (1 if bracket in "([{" else -1 for bracket in _BRACKET.findall(code))
    depth = max(accumulate(brackets), default=0)
    return depth + len(_OPERATION.findall(code.lstrip())) < limits.CHAINED_OPERATIONS


def _too_deep(limit: str, span: Span) -> CompileError:
    fix = "move the inner part into a handler, or its values into variables"
    message = f"nested too deeply: {limit}"
    return CompileError(Diagnostic("E020", Severity.ERROR, message, span, fix=fix))
