"""`soma migrate --check`: reports how a new program version would affect existing data."""

from __future__ import annotations

import json
from dataclasses import asdict
from functools import partial
from typing import TYPE_CHECKING

from .process_setup import with_deep_stack
from .terminal import print_error, print_stdout

if TYPE_CHECKING:
    from collections.abc import Sequence

    from ..migration_check import MigrationFinding

_WORDS = {"breaks": "breaks", "stop": "not node by node", "adds": "adds"}


def check_migration(old: str, new: str, check: bool, as_json: bool) -> int:
    """Print the differences that affect stored data. Return 1 if any is a breaking change."""
    if not check:
        print_error("soma migrate changes nothing itself: add --check to see what would change")
        return 2
    return with_deep_stack(partial(_check, old, new, as_json))


def _check(old: str, new: str, as_json: bool) -> int:
    from ..migration_check import compare
    from .compile_pipeline import compile_in_memory, read_runnable

    before, after = read_runnable(old), read_runnable(new)
    if before is None or after is None:
        return 1
    found = compare(compile_in_memory(before), compile_in_memory(after))
    broken = any(one.weight == "breaks" for one in found)
    if as_json:
        rolling = all(one.weight == "adds" for one in found)
        print_stdout(
            json.dumps({"findings": [asdict(one) for one in found], "rolling": rolling}, indent=2)
        )
    else:
        _print(found)
    return 1 if broken else 0


def _print(found: Sequence[MigrationFinding]) -> None:
    for one in found:
        print_stdout(f"{_WORDS[one.weight]}: {one.text}")
        if one.hint:
            print_stdout(f"  = hint: {one.hint}")
    weights = {one.weight for one in found}
    if "breaks" in weights:
        number = sum(one.weight == "breaks" for one in found)
        print_stdout(
            f"not compatible: {number} {'change breaks' if number == 1 else 'changes break'} data"
        )
    elif "stop" in weights:
        print_stdout("compatible once all nodes have been stopped: not node by node")
    else:
        print_stdout("compatible: nodes can be upgraded one by one")
