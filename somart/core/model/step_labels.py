"""The names under which operators see the generated handlers of a workflow."""

import re
from typing import Any

from ..base.lazy_pattern import lazy_pattern
from .workflow_spec import PREFIX, in_steps, is_generated

_RUN_LOOKUP = lazy_pattern(rf"{PREFIX}(\w+?)__(runs|parts|pending)\.(get|has)\(")
_LOOKUPS = {
    ("runs", "get"): "{}(",
    ("runs", "has"): "is_running({}, ",
    ("pending", "get"): "unfinished_parts({}, ",
    ("pending", "has"): "has_parts({}, ",
    ("parts", "get"): "part_error({}, ",
    ("parts", "has"): "has_part_error({}, ",
}
_POSITION = lazy_pattern(r"""\._position( [!=]?= \\?"\w+) [\w+ ]+""")
_QUALIFIED = lazy_pattern(rf"(?<=\w\.){PREFIX}\w+")


def handler_label(name: str) -> str:
    """Return a label such as `upgrade.charging (done)`. Other handlers keep their names."""
    if not is_generated(name):
        return name
    *path, role = name.replace(PREFIX, "", 1).split("__")
    role = re.sub(r"^v[0-9a-f]{8}_?", "", role)  # the digest of the step's position
    return ".".join(path) + (f" ({role})" if role else "")


def labelled(text: str) -> str:
    """Return a report without generated names, also in its formulas and lists of handlers."""
    if PREFIX not in text:
        return text
    text = _RUN_LOOKUP.sub(lambda read: _LOOKUPS[read[2], read[3]].format(read[1]), text)
    text = _POSITION.sub(r".step\1", text)
    text = re.sub(r"(?<=\)\.)_(?=aborting|part_count|remaining_|undo_|skipped)", "", text)
    return in_steps(_QUALIFIED.sub(lambda name: handler_label(name[0]), text))


def with_labels(data: Any) -> Any:
    """Return the JSON data of a report with steps in place of generated names."""
    if isinstance(data, dict):
        return {
            with_labels(key): with_labels(
                handler_label(value) if key == "handler" and value else value
            )
            for key, value in data.items()
        }
    if isinstance(data, list | tuple):
        return [with_labels(item) for item in data]
    return labelled(data) if isinstance(data, str) else data
