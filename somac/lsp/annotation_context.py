"""Finds the annotations that may stand at the cursor, from the text before it."""

import re

from ..frontend.catalogue.annotations import HANDLER_TARGETS, AnnotationInfo, Target, annotations_of

_LOOK_BACK = 4000  # characters; the text is searched at each keystroke
_STRING_OR_COMMENT = re.compile(r'("(?:[^"\\\n]|\\.)*")|//[^\n]*')
_CLOSED_GROUP = re.compile(r"\([^()\[\]{}]*\)|\[[^()\[\]{}]*\]|\{[^()\[\]{}]*\}")
_OPEN_LIST = re.compile(r"\[(?:[^()\[\]{}]*,)?\s*\w*\Z")
_TYPE = r"[:<,=]\s*(?:\w+\.)?[A-Z]\w*[>?…]*\s"
_HEADS = (
    (r'\brule\s*""', (Target.RULE,)),
    (r'\bpolicy\s*""', (Target.POLICY,)),
    (r"\bon +[\w<>, ]+…(?:\s*->[^{\n]*)?", (*HANDLER_TARGETS, Target.PYTHON)),
    (r"\bpage +\w+…", (Target.HANDLER, Target.ROUTE)),
    (r"\bworkflow +\w+…", (Target.WORKFLOW, Target.RENAMED)),
    (r"\bstate +\w+", (Target.MACHINE, Target.RENAMED)),
    (r"\bmigrate +\d+(?: +of +[\w.]+)?", (Target.MIGRATION,)),
    (r"\bcell +type +[\w<>, ]+", (Target.RECORD, Target.SUM, Target.RENAMED)),
    (r"\bcell +\w+", (Target.CELL, Target.RENAMED)),
    (r"\blater +[\w.]+…", (Target.JOB, Target.AUDIENCE)),
    (r"\bstep +\w+ *:.*… ", (Target.JOB,)),
    (r"\b(?:publish|emit +\w+)… ", (Target.AUDIENCE, Target.EVENT)),
    (r"\bprogress… ", (Target.AUDIENCE,)),
    (r"<[^<>\n]*\b[A-Z]\w*\?? ", (Target.VALUE,)),
    (r"\bmemory\s*\{[^{]*:[^{\n]*", (Target.SLOT, Target.RENAMED)),
    (r"\bsetting +\w+ *:[^=\n]*", (Target.VALUE, Target.SETTING)),
    (r"\bon +\w+\([^{]*" + _TYPE, (Target.VALUE, Target.PARAMETER)),
    (_TYPE, (Target.VALUE, Target.FIELD, Target.RENAMED)),
)
"""What precedes the `[` in the outline of the text, and what it declares. The first match wins."""


def annotations_at(before: str) -> dict[str, AnnotationInfo]:
    """Return the annotations that can continue the text `before`, by name."""
    outline = _outline(before[-_LOOK_BACK:])
    if open_list := _OPEN_LIST.search(outline):
        head = outline[: open_list.start()]
        for pattern, targets in _HEADS:
            if re.search(pattern + r"\s*\Z", head):
                return annotations_of(*targets)
    return {}


def _outline(text: str) -> str:
    """Shorten strings and closed brackets: `on f(a: Int) [GET "/", ` gives `on f… [GET "", `."""
    text = _STRING_OR_COMMENT.sub(lambda token: '""' if token[1] else "", text)
    while _CLOSED_GROUP.search(text):
        text = _CLOSED_GROUP.sub("…", text)
    return text
