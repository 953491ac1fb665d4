"""`soma repl`: evaluates expressions, `let`, assignments and cells until `:quit`.

Input with unclosed brackets continues on the next line. Each input becomes a handler in a small
program built from the cells entered so far. The handler takes the session's variables as parameters
and returns them with its result, so that a loop can change them. One engine holds the slots for the
whole session.
"""

from __future__ import annotations

import re
import sys
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from somart.core.base.system import optional_module
from somart.operator_commands.terminal import next_input
lazy from somart.core.backends.sqlite.engine import StandaloneEngine
lazy from somart.core.errors import SomaError
lazy from somart.core.executor.app import App
lazy from somart.core.txn.program import ProgramSpec
lazy from somart.core.values import text

from ...frontend.base.spelling import nearest
from ...frontend.diagnostics import Diagnostic
from ...frontend.source import Source, Span
from ...frontend.syntax.lexer import scan
from ...load import load, load_text
from ...manifest import Manifest
from ..base.process_setup import with_deep_stack
from ..base.terminal import print_error, print_hint, print_stdout, report_diagnostics
from ..source_commands.check import foreign_syntax_warnings
lazy from ...codegen import generate, load_in_memory
lazy from ...frontend.catalogue.builtins import BUILTINS
lazy from ...frontend.program import handlers_of, slots_of

BINDING = re.compile(r"\s*(?:let\s+)?([a-z_]\w*)\s*(=|[-+*/]=)(?![=>])", re.ASCII)
CELL = re.compile(r"\s*cell\s+(?:[a-z]+\s+)?([A-Za-z_]\w*)")
HANDLER = re.compile(r"\s*(?:on|def|function)\s+(\w+)\(")
BARE_COMMANDS = {"help": ":help", "exit": ":quit", "quit": ":quit"}
HELP = """\
:load FILE   load the cells of a program
:quit        exit (or Ctrl-D)
Enter an expression to evaluate it, or a definition: `let x = …`, `on …` or `cell …`.
What is open goes on in the next line; an empty line ends it."""
END = "_line_end"  # marks results of inputs that did not exit early through `return` or `e?`


@dataclass
class InteractiveSession:
    """The cells and variables defined so far."""

    engine: StandaloneEngine
    cells: dict[str, str] = field(default_factory=dict)
    variables: dict[str, Any] = field(default_factory=dict)
    suggestions: list[Diagnostic] = field(default_factory=list)  # foreign syntax in the last input

    def line(self, text: str) -> None:
        """Execute one input. Errors are printed and do not end the session."""
        if text.lstrip().startswith(":"):
            self._command(*text.split(maxsplit=1))
        elif match := CELL.match(text):
            self._define(match[1], text)
        elif match := HANDLER.match(text):
            self._define(f"Typed_{match[1]}", text, f"cell Typed_{match[1]} {{\n{text}\n}}")
        elif text.strip().removesuffix("()") in BARE_COMMANDS.keys() - self.names():
            print_error(
                f"commands begin with a colon: {BARE_COMMANDS[text.strip().removesuffix('()')]}"
            )
        else:
            self._evaluate(text)

    def names(self) -> list[str]:
        """Return the session's variables, handlers and slots, and the builtins, sorted."""
        program = load_text("\n".join(self.cells.values()), "repl").program
        cells = () if program is None else program.live
        own = [name for cell in cells for name in (*handlers_of(cell), *slots_of(cell))]
        return sorted({*self.variables, *own, *(b.name for b in BUILTINS.values())})

    def _command(self, command: str, rest: str = "") -> None:
        if command == ":load" and rest:
            self._load(rest.strip())
        elif command == ":help":
            print_stdout(HELP)
        else:
            near = nearest(command, (":help", ":load", ":quit"))
            suggestion = f" (did you mean '{near}'?)" if near and near != command else ""
            print_error(
                f"{command} takes a FILE"
                if near == command
                else f"unknown command '{command}'{suggestion}"
            )

    def _load(self, path: str) -> None:
        """Add the cells of a program, including imported cells, to the session."""
        loaded = load(path)
        if loaded.program is None:
            report_diagnostics(loaded.diagnostics[:1])
            return
        loaded_cells = [cell for cell in loaded.program.cells if cell.kind != "test"]
        for cell in loaded_cells:
            self.cells[cell.name] = cell.span.source.text[cell.span.start : cell.span.end]
        print_stdout(f"loaded {path}: {', '.join(cell.name for cell in loaded_cells)}")

    def _define(self, name: str, text: str, cell: str = "") -> None:
        before = dict(self.cells)
        self.cells[name] = cell or text
        if self._compile("on _line() { () }", text) is None:
            self.cells = before
        else:
            report_diagnostics(self.suggestions)

    def _evaluate(self, text: str) -> None:
        names = list(self.variables)
        binding = BINDING.match(text)
        if binding and binding[1] not in names:
            names.append(binding[1])
        body = text if binding else f"let _result = match () {{ _ -> {{\n{text}\n }} }}"
        result = "()" if binding else "_result"
        params = ", ".join(f"{name}: Any" for name in (END, *self.variables))
        outputs = ", ".join([END, result, *names])
        handler = f"on _line({params}) {{\n{body}\n [{outputs}] }}"
        spec = self._compile(handler, text)
        if spec is not None:
            self._call(spec, names)

    def _compile(self, handler: str, line: str) -> ProgramSpec | None:
        source = "\n".join([*self.cells.values(), f"cell ReplSession {{ {handler} }}"])
        loaded = load_text(source, "repl")
        if loaded.program is None:
            report_diagnostics([_relative_to_line(loaded.diagnostics[0], line)])
            return None
        first = source.rfind(line)
        self.suggestions = [
            _relative_to_line(found, line)
            for found in foreign_syntax_warnings(loaded.program)
            if found.span is not None and first <= found.span.start < first + len(line)
        ]
        return load_in_memory(generate(loaded.program, Manifest(), runtime="somart"))

    def _call(self, spec: ProgramSpec, names: list[str]) -> None:
        app = (spec.app_class or App)(spec, self.engine)
        try:
            result = app.call("ReplSession", "_line", [END, *self.variables.values()])
        except SomaError as error:
            print_error(str(error))
            for found in self.suggestions[:1]:
                print_hint(found)
            return
        report_diagnostics(self.suggestions)
        if isinstance(result, list) and result and result[0] == END:
            _, result, *values = result
            self.variables = dict(zip(names, values, strict=True))
        if result is not None:
            print_stdout(text(result))


def _relative_to_line(found: Diagnostic, line: str) -> Diagnostic:
    """Relocate a diagnostic from the generated program to the line that the user typed."""
    if found.span is None:
        return found
    shown = line.rstrip()
    offset = found.span.start - found.span.source.text.rindex(line)
    message = found.message
    if offset >= len(shown):
        message = re.sub(r"found '.'$", "found end of line", message)
    offset = min(max(offset, 0), len(shown))
    return replace(found, message=message, span=Span(Source("line", shown), offset, offset))


def repl() -> int:
    """Run `soma repl`: read input until `:quit` or end of file."""
    session = InteractiveSession(StandaloneEngine())
    if sys.stdin.isatty():
        _setup_readline(session)
    while (text := next_input(has_open_bracket)) is not None:
        if text.strip() in (":quit", ":q"):
            break
        if text.strip():
            code = with_deep_stack(partial(_execute, session, text))
            if code:
                return code
        sys.stdout.flush()
    return 0


def _execute(session: InteractiveSession, text: str) -> int:
    session.line(text)
    return 0


def _setup_readline(session: InteractiveSession) -> None:
    """Enable history, line editing and tab completion for `input`."""
    if (readline := optional_module("readline")) is None:
        return
    found: list[str] = []

    def complete(word: str, state: int) -> str | None:
        if state == 0:
            found[:] = [name for name in session.names() if name.startswith(word)]
        return found[state] if state < len(found) else None

    readline.set_completer(complete)
    readline.set_completer_delims(' \t\n()[]{},.|>=+-*/!&?"')
    readline.parse_and_bind("tab: complete")


def has_open_bracket(text: str) -> bool:
    """Return whether `text` opens more brackets than it closes."""
    scanned = scan(text)
    words = [scanned.word(index) for index in range(len(scanned.tokens))]
    return sum(word in ("(", "[", "{") for word in words) > sum(
        word in (")", "]", "}") for word in words
    )
