"""A mypy plugin that rejects a multiplication by any value of type `bool`.

`plain_lines.py` sees the same form only where the syntax or the name shows a condition.
"""

from mypy.plugin import Plugin
from mypy.types import Instance, LiteralType, get_proper_type

MESSAGE = "multiplication by a condition: write an `if`"


def _is_boolean(operand):
    operand = get_proper_type(operand)
    if isinstance(operand, LiteralType):
        operand = operand.fallback
    return isinstance(operand, Instance) and operand.type.fullname == "builtins.bool"


def _check_operands(call):
    if any(map(_is_boolean, [call.type, *call.arg_types[0]])):
        call.api.fail(MESSAGE, call.context)
    return call.default_return_type


class BooleanProducts(Plugin):
    def get_method_hook(self, fullname):
        if fullname.endswith((".__mul__", ".__rmul__", ".__imul__")):
            return _check_operands
        return None


def plugin(mypy_version):
    return BooleanProducts
