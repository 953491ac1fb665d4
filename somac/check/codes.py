"""The explanation of every diagnostic code, parsed from `diagnostics.md` in this package.

An entry is a heading `## CODE: title` and an explanation, optionally followed by the fenced
examples `Wrong:` and `Right:`. The tests compile every example.
"""

import re
from importlib.resources import files
from typing import NamedTuple

_EXAMPLE = re.compile(r"^(Wrong|Right):\n\n```text\n(.*?)\n```$", re.MULTILINE | re.DOTALL)


class CodeInfo(NamedTuple):
    """A diagnostic code with its title, explanation, an erroneous example and the corrected one."""

    code: str
    title: str
    explanation: str
    wrong: str
    right: str


def _parse_entry(entry: str) -> CodeInfo:
    heading, _, text = entry.partition("\n")
    code, _, title = heading.partition(": ")
    examples = dict(_EXAMPLE.findall(text))
    explanation = _EXAMPLE.sub("", text).strip()
    return CodeInfo(code, title, explanation, examples.get("Wrong", ""), examples.get("Right", ""))


PAGE = files(__package__).joinpath("diagnostics.md").read_text("utf-8")
INTRODUCTION, *_ENTRIES = PAGE.split("\n## ")
CODES = {info.code: info for info in map(_parse_entry, _ENTRIES)}
