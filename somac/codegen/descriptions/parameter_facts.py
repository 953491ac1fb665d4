"""Describes parameters and settings, with their types and defaults, for the runtime."""

import json

from somart.core.storage.default_codec import encode_default

from ...analyses.signing_keys import signing_settings
from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.program import Program
from ...resolve.stored.constant_values import param_default
from ...resolve.stored.runtime_types import runtime_type


def declared_param(param: n.Param, program: Program) -> str:
    """Return a parameter's declaration for `@handler`, with its default as stored JSON."""
    declared = f"{param.name}: {runtime_type(param.type)}"
    if param.default is None:
        return declared
    tag, stored = encode_default(value := param_default(param, program))
    return f"{declared} = {stored if tag in ('json', 'variant') else json.dumps(value)}"


def setting_facts(setting: n.Setting, program: Program) -> dict[str, object]:
    """Return the arguments of a setting's `SettingSpec`."""
    field = setting.field
    default = param_default(field, program)
    return {
        "name": field.name,
        "type": runtime_type(field.type),
        "default": None if default is None else encode_default(default),
        "secret": setting.secret,
        "is_duration": any(isinstance(node, n.Duration) for node in walk(field)),
        "signs": setting.secret and field.name in signing_settings(program),
    }
