"""Atomic file replacement."""

import os
import stat
from pathlib import Path

from somart.core.base.text_decoding import encode_like


def write_in_place(path: Path, text: str) -> None:
    """Replace a file's content atomically, so that a crash leaves the old or the new content.

    Preserves symlinks, permissions, encoding, byte-order mark and line endings. Raises OSError.
    """
    target = path.resolve()
    part = target.with_name(f".{target.name}.{os.getpid()}.part")
    try:
        part.write_bytes(encode_like(text, target.read_bytes()))
        part.chmod(stat.S_IMODE(target.stat().st_mode))
        part.replace(target)
    finally:
        part.unlink(missing_ok=True)
