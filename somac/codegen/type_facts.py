"""Describes a program's declared types for the runtime's codecs."""

from __future__ import annotations

import json

from somart.core.storage.value_codec import encode

from ..frontend import nodes as n
from ..frontend.ast_walk import children, walk
from ..frontend.builtin_types import formatted_types
from ..frontend.program import Program
from ..resolve.constant_values import param_default
from ..resolve.runtime_types import runtime_type
from ..resolve.wire_options import wire_options


def declared_param(param: n.Param, program: Program) -> str:
    """Return a parameter's declaration for `@handler`, with its default as stored JSON."""
    found = f"{param.name}: {runtime_type(param.type)}"
    if param.default is None:
        return found
    tag, stored = encode(value := param_default(param, program))
    return f"{found} = {stored if tag in ('json', 'variant') else json.dumps(value)}"


def setting_facts(setting: n.Setting, program: Program) -> dict[str, object]:
    """Return the arguments of a setting's `SettingSpec`."""
    field = setting.field
    default = param_default(field, program)
    return {
        "name": field.name,
        "type": runtime_type(field.type),
        "default": None if default is None else encode(default),
        "secret": setting.secret,
        "is_duration": any(isinstance(one, n.Duration) for one in walk(field)),
    }


def type_facts(program: Program) -> dict[str, object]:
    """Return the arguments of `StorageFacts` that configure the codecs."""
    fields = {
        f"{name}.{field.name}": runtime_type(field.type)
        for name, record in program.records.items()
        for field in record.fields
    }
    return {
        "constrained": {name: declared for name, declared in fields.items() if "[" in declared},
        "wire_names": {
            f"{owner}.{name}": str(one.wire)
            for owner, variants in program.sums.items()
            for name, one in variants.items()
            if one.wire is not None
        },
        "patches": [name for name, record in program.records.items() if record.partial],
        "formats": sorted(formatted_types(program)),
        "strict_types": program.has.enforced_types,
        "unchecked_sums": _unchecked_sums(program),
        "wire": {
            name: {option: value for option, value in vars(options).items() if value}
            for name, options in wire_options(program).items()
        },
    }


def _unchecked_sums(program: Program) -> list[str]:
    """Return the sum types that a program without an edition treats as Strings.

    They were documentation, so code such as `plan == "Paid"` has worked on their parameters.
    """
    if program.has.checked_sums or not program.sums:
        return []
    strings = {
        child.value.casefold()
        for cell in program.cells
        for node in walk(cell)
        if isinstance(node, n.Binary | n.LiteralPattern | n.Method | n.Param)
        for child in children(node)
        if isinstance(child, n.Str)
    }
    return [
        owner
        for owner, variants in program.sums.items()
        if all(one.wire is None for one in variants.values())
        and not strings.isdisjoint(map(str.casefold, variants))
    ]
