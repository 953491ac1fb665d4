"""The formatter's output buffer, which defers comments to the end of their line."""

from __future__ import annotations

INDENT = "    "


class LineWriter:
    """A line buffer that holds comments back until the line ends, so they cannot swallow code.

    `settled` is False if a comment had to move, because the next formatting round may then treat it
    differently.
    """

    def __init__(self) -> None:
        self.lines: list[str] = []
        self.settled = True
        self.column = 0  # the column after the last text written
        self._parts: list[str] = []
        self._depth = 0
        self.waiting: list[str] = []  # comments deferred to the end of the line

    @property
    def at_start(self) -> bool:
        """Whether the current line is empty."""
        return not self._parts

    @property
    def closes(self) -> bool:
        """Whether the current line begins with a closing bracket."""
        return bool(self._parts) and self._parts[0][:1] in (")", "]", "}")

    def add(self, text: str) -> None:
        if self.waiting and text != ",":
            self.settled = False
        self._parts.append(text)
        end = text.rfind("\n")
        self.column = self.column + len(text) if end < 0 else len(text) - end - 1

    def remark(self, comment: str) -> None:
        """Defer a comment to the end of the line."""
        self.waiting.append(comment)

    def above(self, comment: str) -> None:
        """Write a comment on its own line, or defer it if the current line is not empty."""
        if self.at_start:
            self.add(comment)
            self.start_line(self._depth)
        else:
            self.settled = False
            self.remark(comment)

    def start_line(self, depth: int) -> None:
        """Start a line indented to `depth`, ending the current line if it is not empty."""
        if self._parts:
            self._end_line(depth)
        self._depth = depth
        self.column = len(INDENT) * depth

    def _end_line(self, depth: int) -> None:
        waiting, self.waiting = self.waiting, []
        ending = f"  {waiting.pop(0)}" if waiting else ""
        self.lines.append(INDENT * self._depth + "".join(self._parts) + ending)
        if waiting:  # Only one comment can end a line.
            self.settled = False
            inner = INDENT * max(depth, self._depth)
            self.lines.extend(inner + comment for comment in waiting)
        self._parts.clear()

    def blank_line(self) -> None:
        """Add a blank line, unless it would follow another or start the file."""
        if self.lines and self.lines[-1]:
            self.lines.append("")

    def finish(self) -> None:
        """End the last line and remove trailing blank lines."""
        self.start_line(0)
        while self.lines and not self.lines[-1]:
            self.lines.pop()
        if self.lines:
            self.lines.append("")
