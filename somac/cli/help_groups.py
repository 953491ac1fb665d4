"""`soma --help`: the commands, grouped by task."""

from __future__ import annotations

from typing import Any

from typer.core import TyperGroup

SECTIONS = {
    "Development": "new init check fix fmt lint explain props repl lsp doc",
    "Running": "run test serve build",
    "Verification": "verify simulate replay migrate",
    "Deployment": "deploy auth backup restore",
    "Operations": "top show calls cluster bus recover",
    "Tooling": "parse tokens ast describe",
}
"""Names in the order in which they are shown. Those of commands that do not exist are passed
over; a test asks each command for its place."""


class GroupedCommands(TyperGroup):
    """The commands of `soma` under headings."""

    def format_commands(self, ctx: Any, formatter: Any) -> None:
        """Writes the list into the help text."""
        width = max(len(name) for name in self.commands)
        formatter.write("\nCommands:\n")  # programs that read this text look for it
        for title, names in SECTIONS.items():
            shown = [self.commands[name] for name in names.split() if name in self.commands]
            rows = [
                (str(command.name).ljust(width), command.get_short_help_str(formatter.width))
                for command in shown
                if not command.hidden
            ]
            if rows:
                with formatter.section(title):
                    formatter.write_dl(rows)
