"""Lines being written, with the comments that wait for the end of theirs."""

from __future__ import annotations

INDENT = "    "


class LineWriter:
    """Text goes to the current line; a comment is held back until that line ends.

    So a comment can never swallow what follows it. `settled` is False when one had to move to
    another line, where the next round of formatting may see it differently.
    """

    def __init__(self) -> None:
        self.lines: list[str] = []
        self.settled = True
        self.column = 0  # behind what was written last
        self._parts: list[str] = []
        self._depth = 0
        self.waiting: list[str] = []  # comments for the end of the line

    @property
    def at_start(self) -> bool:
        """Whether nothing stands in the current line."""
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
        """A comment for the end of the line."""
        self.waiting.append(comment)

    def above(self, comment: str) -> None:
        """A comment for a line of its own, or for the end of this line if it has begun."""
        if self.at_start:
            self.add(comment)
            self.start_line(self._depth)
        else:
            self.settled = False
            self.remark(comment)

    def start_line(self, depth: int) -> None:
        """Goes to the start of a line with this indentation."""
        if self._parts:
            self._end_line(depth)
        self._depth = depth
        self.column = len(INDENT) * depth

    def _end_line(self, depth: int) -> None:
        waiting, self.waiting = self.waiting, []
        ending = f"  {waiting.pop(0)}" if waiting else ""
        self.lines.append(INDENT * self._depth + "".join(self._parts) + ending)
        if waiting:  # only one comment can end a line
            self.settled = False
            inner = INDENT * max(depth, self._depth)
            self.lines.extend(inner + comment for comment in waiting)
        self._parts.clear()

    def blank_line(self) -> None:
        """Leaves a line free, but never two, and none at the beginning of the text."""
        if self.lines and self.lines[-1]:
            self.lines.append("")

    def finish(self) -> None:
        """Ends the last line, without blank ones behind it."""
        self.start_line(0)
        while self.lines and not self.lines[-1]:
            self.lines.pop()
        if self.lines:
            self.lines.append("")
