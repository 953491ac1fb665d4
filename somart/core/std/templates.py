"""Template builtins, which replace `{key}` placeholders."""

import re
from collections.abc import Mapping

from ..base.pacing import paced_sub, walked
from ..base.text_decoding import TextDecodingError
from ..errors import invalid_value, type_error
from ..model.row_fields import fields_of
from ..ops import text
from ..txn.preempt import paced
from ..values.argument_checks import require_args
from ..values.string_format import excerpt
from ..values.value_types import Value
from .files import confined, os_message, read_text

_PLACEHOLDER = re.compile(r"\{([^{}]*+)\}")


def fill(template: str, values: Mapping[str, str]) -> str:
    """Replace each `{key}` of a known key, in one pass."""
    return paced_sub(_PLACEHOLDER, lambda found: values.get(found[1], found[0]), template)


def _pairs(args: tuple[Value, ...]) -> dict[str, str]:
    return {text(args[i]): text(args[i + 1]) for i in range(0, len(args) - 1, 2)}


def render(*args: Value) -> str:
    if not args or type(args[0]) is not str:
        raise type_error("render expects a template string")
    return fill(args[0], _pairs(args[1:]))


def render_each(*args: Value) -> str:
    """Fill the template once for each Map in a List, and concatenate the results."""
    require_args(args, 2, "render_each expects 2 arguments")
    rows, template = args[:2]
    if type(rows) is not list or type(template) is not str:
        raise type_error("render_each expects (list, template)")
    filled = []
    for position, row in enumerate(paced(rows), 1):
        fields = fields_of(row)
        if fields or type(row) is dict:
            filled.append(fill(template, {k: text(v) for k, v in walked(fields.items())}))
        elif row is not None:
            raise invalid_value(f"render_each: row {position} is not a Map: {excerpt(row)}")
    return "".join(filled)


def load_template(*args: Value) -> str:
    """Read a file and replace its `{key}` placeholders, one key after another.

    Text inserted for one key is subject to replacement by the later keys.
    """
    path = confined(args[0] if args else None, "load_template expects a file path string")
    try:
        content = read_text(path)
    except TextDecodingError as error:
        raise type_error(f"cannot load '{args[0]}': {os_message(error)} ({error})") from error
    except (OSError, ValueError) as error:
        raise type_error(f"cannot load '{args[0]}': {os_message(error)}") from error
    for i in range(1, len(args) - 1, 2):
        content = content.replace(f"{{{text(args[i])}}}", text(args[i + 1]))
    return content
