"""Prints Markdown with wrapped paragraphs and aligned tables, in the terminal's own colours."""

from typing import ClassVar

from rich.console import Console, ConsoleOptions, RenderResult
from rich.markdown import Markdown, MarkdownElement, TableElement
from rich.table import Table
from rich.theme import Theme

_WIDEST = 110  # columns; the manual's examples fit, and longer lines are hard to read


class _FoldedTable(TableElement):
    """A table that wraps a long word, which Rich would otherwise cut off."""

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        for table in super().__rich_console__(console, options):
            assert isinstance(table, Table)
            for column in table.columns:
                column.overflow = "fold"
            yield table


class _Page(Markdown):
    elements: ClassVar[dict[str, type[MarkdownElement]]] = {
        **Markdown.elements,
        "table_open": _FoldedTable,
    }


def print_formatted(markdown: str) -> None:
    """Print Markdown on stdout."""
    console = Console(theme=Theme({"markdown.code": "cyan"}))
    page = _Page(markdown.replace("<br>", " "), code_theme="ansi_dark")
    console.print(page, width=min(console.width, _WIDEST))
