"""Reads what a command shows on a terminal."""

import os
import threading
from contextlib import suppress

ERASE = "\r\033[K"


class Terminal:
    """The text that a pseudo-terminal has received."""

    def __init__(self) -> None:
        self.received = b""
        self.changed = threading.Condition()

    def read(self, descriptor: int) -> None:
        with suppress(OSError):  # Linux reports the end as an error
            while data := os.read(descriptor, 65536):
                with self.changed:
                    self.received += data
                    self.changed.notify_all()

    def wait_for(self, text: str) -> None:
        with self.changed:
            assert self.changed.wait_for(lambda: text.encode() in self.received, 60), self.received

    def screen(self) -> str:
        """Return what remains visible."""
        rows = self.received.decode().split("\r\n")
        return "\n".join(row.rpartition(ERASE)[2] for row in rows)
