"""Renders the files in `templates/`, with filters that escape values for their context."""

import json
from collections.abc import Sequence
from functools import cache
from pathlib import Path
from textwrap import dedent
from typing import Any, Protocol

import jinja2

from ...frontend.source import Span
from .code_writer import INDENT, CodeLine
from .literals import dict_of, escaped_text, literal, string, tuple_of

LineTable = tuple[tuple[int, Span], ...]
"""Pairs of a generated line's number (from 1) and its span, for the lines that have one."""

_ORIGIN = "\0"
"""Separates a rendered line from the index of its span. Every filter escapes or drops it."""

_METHOD_BODY_DEPTH = 2

_YAML_KEYWORDS = frozenset({"y", "n", "yes", "no", "on", "off", "true", "false", "null"})


def template_folder() -> Path:
    """Return the templates' folder: beside somac in a checkout, inside it when installed."""
    package = Path(__file__).resolve().parents[2]
    installed = package / "templates"
    return installed if installed.is_dir() else package.parent / "templates"


class BytecodeStore(Protocol):
    """A persistent cache of compiled templates. `get` returns empty bytes on a miss."""

    def get(self, key: str) -> bytes: ...

    def set(self, key: str, value: bytes, timeout: int | None = None) -> None: ...


def cache_templates_in(store: BytecodeStore) -> None:
    """Keep the bytecode of the templates that are loaded from now on in `store`."""
    # Despite its name, this class adapts any object with `get` and `set`.
    _environment().bytecode_cache = jinja2.MemcachedBytecodeCache(store)


def render(name: str, /, **values: Any) -> str:
    """Render a template. A missing value is an error, not an empty string."""
    return _environment().get_template(name).render(**values)


def render_mapped(name: str, /, **values: Any) -> tuple[str, LineTable]:
    """Render a template that uses `origin` and `statements`; return its text and line table."""
    spans: list[Span] = []
    lines = render(name, _spans=spans, **values).split("\n")
    table = []
    span = None
    for number, line in enumerate(lines, 1):
        text, marked, index = line.partition(_ORIGIN)
        if marked:
            lines[number - 1], span = text, spans[int(index)]
        if text and span is not None:
            table.append((number, span))
    return "\n".join(lines), tuple(table)


@cache
def _environment() -> jinja2.Environment:
    environment = jinja2.Environment(
        loader=jinja2.FileSystemLoader(template_folder()),
        undefined=jinja2.StrictUndefined,
        keep_trailing_newline=True,
        trim_blocks=True,
        lstrip_blocks=True,
        auto_reload=False,
        autoescape=False,  # the targets are Python, TOML and Markdown: see the filters
    )
    environment.globals.update(arguments=_arguments, more_arguments=_more_arguments)
    environment.filters.update(
        dict_of=dict_of,
        docstring=docstring_text,
        line=one_line,
        literal=literal,
        location=_location,
        origin=_origin,
        source_text=source_text,
        statements=_statements,
        string=string,
        suffixed=lambda text, ending: f"{text}{ending}",
        systemd=systemd_text,
        toml=toml_string,
        tuple_of=tuple_of,
        yaml=yaml_name,
    )
    return environment


def toml_string(text: str) -> str:
    """Return a TOML basic string. JSON's escapes are TOML's, except for DEL."""
    return json.dumps(text, ensure_ascii=False).replace("\x7f", "\\u007f")


def yaml_name(name: str) -> str:
    """Return a lowercase host name as a YAML string. YAML 1.1 reads a bare `no` as a Bool."""
    return f'"{name}"' if name in _YAML_KEYWORDS else name


def systemd_text(text: str) -> str:
    """Return the value of a unit's setting, without specifiers and line continuation."""
    line = one_line(text).strip().replace("%", "%%")
    backslashes = len(line) - len(line.rstrip("\\"))
    return line + "\\" if backslashes % 2 else line


def docstring_text(text: str) -> str:
    """Blank out what could end or escape a docstring: quotes, backslashes and controls."""
    return "".join(c if c.isprintable() and c not in '"\\' else " " for c in text)


def source_text(source: str) -> str:
    """Escape Soma source for the start of a method's docstring, with its lines indented."""
    first, _, rest = source.replace("\r\n", "\n").strip().partition("\n")
    lines = [first, *dedent(rest).split("\n")] if rest else [first]
    escaped = (escaped_text(line.rstrip()).replace('"""', r"\"\"\"") for line in lines)
    return f"\n{INDENT * _METHOD_BODY_DEPTH}".join(escaped)


def one_line(text: str) -> str:
    """Blank out line breaks and other control characters."""
    return "".join(c if c.isprintable() else " " for c in text)


def _arguments(*values: object, **keywords: object) -> str:
    """Return an argument list of literals, without the keywords that are None, False or empty."""
    given = [
        f"{name}={literal(value)}"
        for name, value in keywords.items()
        if value or type(value) in (int, float)
    ]
    return ", ".join([*map(literal, values), *given])


def _more_arguments(**keywords: object) -> str:
    """Return keyword arguments with a leading comma, to continue an argument list."""
    listed = _arguments(**keywords)
    return f", {listed}" if listed else ""


def _location(span: Span) -> str:
    """Return a file's name for a docstring. With its line, an edit would change all later code."""
    return docstring_text(span.source.path.rsplit("/", 1)[-1])


@jinja2.pass_context
def _origin(context: jinja2.runtime.Context, span: Span) -> str:
    """Return the marker that ends a line generated for `span`; `render_mapped` removes it."""
    spans: list[Span] = context["_spans"]
    spans.append(span)
    return f"{_ORIGIN}{len(spans) - 1}"


@jinja2.pass_context
def _statements(context: jinja2.runtime.Context, lines: Sequence[CodeLine]) -> str:
    """Return the body of a method. The template has indented its first line."""
    return f"\n{INDENT * _METHOD_BODY_DEPTH}".join(
        f"{INDENT * line.depth}{line.text}{_origin(context, line.span)}" for line in lines
    )
