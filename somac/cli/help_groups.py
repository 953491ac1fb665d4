"""`soma --help`: the commands, grouped by task."""

from typing import Any

from typer.core import TyperGroup

SECTIONS = {
    # Scripts that parse the help look for the heading "Commands", so the everyday ones have it.
    "Commands": "new check test verify access run serve build",
    "Editing": "fix fmt words repl lsp",
    "Documentation": "language explain doc openapi",
    "Debugging": "simulate bus",
    "Deployment": "deploy migrate auth",
    "Data": "backup restore export import eval purge backup-etcd",
    "Operations": "top show calls cluster reshard",
}
"""Command names in display order. A test checks that these are all the commands."""


class GroupedCommands(TyperGroup):
    """A command group that lists its commands under headings."""

    def format_commands(self, ctx: Any, formatter: Any) -> None:
        """Write the grouped command list to the help output."""
        width = max(len(name) for name in self.commands)
        for title, names in SECTIONS.items():
            rows = [
                (name.ljust(width), self.commands[name].get_short_help_str(formatter.width))
                for name in names.split()
            ]
            with formatter.section(title):
                formatter.write_dl(rows)
