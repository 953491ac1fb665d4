"""Commands, options, keys, routes, names and builtins that were released are still there."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.released.surface import PARTS, part_of

LISTS = sorted(Path(__file__).parent.rglob("surface.txt"))
RELEASED = [line for file in LISTS for line in file.read_text("utf-8").splitlines()]
CORRECTED = {
    "route GET /fails -> 500 application/json {error}": (
        "route GET /fails -> 409 application/json {error}"
    ),
    "route GET /static/a.txt -> 200 application/octet-stream": (
        "route GET /static/a.txt -> 200 text/plain"
    ),
}
"""Wrong answers of the released version, and the right ones (docs/reference/routes.md)."""

FIELDS = re.compile(r" \{(.*)\}$")


def is_there(line: str, now: set[str]) -> bool:
    """Whether this version has the same; an answer may have fields beside those that it had."""
    line = CORRECTED.get(line, line)
    if line in now:
        return True
    fields = FIELDS.search(line)
    return fields is not None and any(
        other.startswith(line[: fields.start()] + " {")
        and set(fields[1].split(", ")) <= set(FIELDS.findall(other)[0].split(", "))
        for other in now
    )


@pytest.mark.slow
@pytest.mark.parametrize("part", PARTS)
def test_the_released_surface_is_intact(
    part: str, tmp_path: Path, script_soma: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("tests.released.surface.SOMA", str(script_soma))
    monkeypatch.setenv("COLUMNS", "200")
    monkeypatch.setenv("SOMA_CACHE_DIR", str(tmp_path / "cache"))
    folder = tmp_path / part
    folder.mkdir()
    released = [line for line in RELEASED if part_of(line) == part]
    there = set(PARTS[part][0](folder))
    assert released
    assert [line for line in released if not is_there(line, there)] == []
