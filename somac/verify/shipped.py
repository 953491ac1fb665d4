"""What models that depend on the consistency alone say under the rules of this version.

These are the model of the cluster, and replicas of a free lifecycle. They take a second to explore.
`models.json` has the answers with a digest of all files that decide them: where one has changed,
nothing is shipped.
"""

from __future__ import annotations

import hashlib
import json
from functools import partial
from pathlib import Path
from typing import Any

from .free import RUNS, logging, merging
from .membership import NODES, examined
from .progress import converging
from .remembering import Memory

FILE = Path(__file__).with_name("models.json")
_RULES = ("somart/promises/phase.py", "somart/promises/merge.py")
_MODELS = (
    *("checker", "ctl", "endless", "evidence", "explorer", "fairness", "free", "kripke"),
    *("membership", "product", "replicas"),
)
LEVELS = ("strong", "causal", "eventual")


def shipped_answers() -> dict[str, Any]:
    """The answers, for a `Memory`; empty when they are of other rules."""
    try:
        found = json.loads(FILE.read_text("utf-8"))
    except (OSError, ValueError):
        return {}
    answers = found["answers"] if found["rules"] == digest() else {}
    return dict(answers)


def digest() -> str:
    """A digest of the rules, and of the models that they are examined with."""
    here = Path(__file__).parent
    files = [*(here.parent.parent / rule for rule in _RULES), *(here / f"{m}.py" for m in _MODELS)]
    return hashlib.sha256(b"\0".join(file.read_bytes() for file in files)).hexdigest()


def explored_anew() -> str:
    """The text of the file by the rules as they are."""
    memory = Memory()
    for level in LEVELS:
        for sizes in (NODES[:1], NODES):
            memory.recall(["cluster", level, sizes], partial(examined, level, sizes))
        converging(memory, level)
        for run in RUNS:
            if level == "strong":
                logging(memory, run, False)
            else:
                merging(memory, run, level == "causal", False)
    answers = ",\n".join(
        f"{json.dumps(question)}: {json.dumps(answer, separators=(',', ':'))}"
        for question, answer in memory.answers.items()
    )
    return f'{{"rules": "{digest()}",\n"answers": {{\n{answers}\n}}}}\n'
