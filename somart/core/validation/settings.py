"""Reads a program's settings from the environment and from files, through their codecs."""

import json
import os
import re
from collections.abc import Iterator, Mapping
from decimal import Decimal
from pathlib import Path
from urllib.parse import quote, quote_plus

from ..base.limits import SHORTEST_SECRET
from ..base.secret_text import SECRETS
from ..base.short_secrets import ACCEPTED, shortness
from ..errors import SomaError
from ..model.program_spec import SettingSpec
from ..storage.default_codec import decode_default
from ..txn.program import ProgramSpec
from ..values import Value, text
from ..values.from_python import from_python
from ..values.json_codec import keeping_digits
from .codecs import Codecs
from .declared_types import WITHIN, IntType, ListType, StringType, Type, is_string, json_in
from .env_file import FILE, TEST_FILE, read_env_file, read_small_file
from .mismatch import TypeMismatch

_UNITS = {"ms": 1, "s": 1000, "min": 60_000, "h": 3_600_000, "d": 86_400_000}
_DURATION = re.compile(rf"([0-9]{{1,18}}(?:\.[0-9]{{1,3}})?)({'|'.join(_UNITS)})")

Sources = Mapping[str, Mapping[str, str]]
"""The variables of each source by its name, highest precedence first."""


class Settings:
    """The settings of one app, which generated code calls. Only a test can lack or change one."""

    def __init__(self, spec: ProgramSpec) -> None:
        self._spec = spec
        self._values = dict(spec.setting_values or {})

    def read(self, name: str) -> Value:
        if name not in self._values:
            raise SomaError(
                f"setting {name} has no value in tests: assign it, or add it to {TEST_FILE}"
            )
        return self._values[name]

    def assign(self, name: str, value: Value) -> Value:
        codec = next(codec for one, codec in codecs_of(self._spec) if one.name == name)
        try:
            self._values[name] = codec.convert(value, WITHIN)
        except TypeMismatch as error:
            raise SomaError(f"setting {name}: {error}") from None


def codecs_of(spec: ProgramSpec) -> list[tuple[SettingSpec, Type]]:
    """Return each setting with the codec of its type."""
    codecs = Codecs(spec.types).with_decimals
    return [(one, codecs.of(one.type)) for one in spec.settings]


def default_of(setting: SettingSpec, codec: Type) -> Value:
    """Return a setting's default, or `()` if it has none. Raises TypeMismatch."""
    if setting.default is None:
        return None
    value = decode_default(*setting.default)
    return codec.accept(value) if type(value) in (int, float) else codec.convert(value, WITHIN)


@keeping_digits()
def load_settings(
    spec: ProgramSpec, given: Mapping[str, object], testing: bool
) -> dict[str, Value]:
    """Return the values of the settings. Raises SomaError with a line for each problem.

    `given` values override all sources. Tests have their own source, and may lack any setting.
    """
    names, sources = {one.name for one in spec.settings}, _sources(spec, testing)
    values: dict[str, Value] = {}
    problems = [f"the program has no setting {name}" for name in given if name not in names]
    for one, codec in codecs_of(spec):
        name, origin = one.name, ""
        try:
            if name in given:
                values[name] = codec.accept(from_python(given[name]))
            elif found := _find(one, codec, sources, f"{name}_FILE" not in names):
                origin = f" in {found[0]}"
                values[name] = _parse(one, codec, found[1])
            elif one.default or codec.optional:
                values[name] = default_of(one, codec)
            elif not testing:
                problems.append(
                    f"setting {name} ({codec.name}) is missing: "
                    f"set that environment variable, or add it to {FILE}"
                )
        except TypeMismatch as error:  # even its path may be a part of a secret
            reason = f"expected {error.problems[0].wanted}" if one.secret else error
            problems.append(f"setting {name}{origin} is invalid: {reason}")
        except SomaError as error:
            problems.append(f"setting {name}: {error}")
        if one.signs and not testing and (problem := _short_key(spec, name, values.get(name))):
            problems.append(f"setting {name} is the key of an `hmac`, and {problem}")
        if one.secret and not testing:  # longest first, as one secret may contain another
            SECRETS[:] = sorted({*SECRETS, *_spellings(values.get(name))}, key=len, reverse=True)
    if problems:
        raise SomaError("\n".join(problems))
    return values


def _short_key(spec: ProgramSpec, name: str, value: Value) -> str:
    """Return why a setting cannot sign, or "". The later keys of a List may be retired ones."""
    key = value[0] if type(value) is list and value else value
    if type(key) not in (str, bytes):
        return ""
    secret = key if type(key) is bytes else key.encode(errors="replace")
    return shortness(name, secret, secret_variable(spec, ACCEPTED))


def secret_variable(spec: ProgramSpec, name: str) -> str:
    """Return the value for an `env:NAME` of soma.toml, or "". Raises SomaError."""
    found = _find(SettingSpec(name, "String"), StringType(), _sources(spec, False), True)
    return found[1] if found else ""


def _sources(spec: ProgramSpec, testing: bool) -> Sources:
    file = read_env_file(spec, testing)
    return {"the environment": {} if testing else os.environ, str(file.path): file.variables}


def _find(
    setting: SettingSpec, codec: Type, sources: Sources, has_file: bool
) -> tuple[str, str] | None:
    """Return the source and the string of a setting, or None if it is not set.

    Templates turn a missing variable into an empty one, so that only serves to clear a default.
    """
    name = setting.name
    clears = setting.default and (
        codec.optional or is_string(codec) or isinstance(codec.base, ListType)
    )
    for origin, variables in sources.items():
        word, file = variables.get(name), has_file and variables.get(f"{name}_FILE")
        if word and file:
            raise SomaError(f"{origin} has both {name} and {name}_FILE: remove one")
        if file:
            origin, word = file, read_small_file(Path(file)).rstrip("\n")
            if not (word.strip() or clears or codec.optional):
                raise SomaError(f"'{file}' is empty")
        if word is not None and (word.strip() or clears):
            return origin, word
    return None


def _parse(setting: SettingSpec, codec: Type, word: str) -> Value:
    word = word if is_string(codec) else word.strip()
    if not word and codec.optional:
        return None
    if isinstance(codec.base, ListType):
        if word.startswith("["):
            return codec.accept(json_in(word, f"{codec.name} as JSON"))
        return codec.read_all([item.strip() for item in word.split(",") if item.strip()])
    if (
        setting.is_duration
        and isinstance(codec.base, IntType)
        and (found := _DURATION.fullmatch(word))
    ):
        word = str(Decimal(found[1]) * _UNITS[found[2]])
    return codec.read(word)


def _spellings(secret: Value) -> Iterator[str]:
    """Yield the forms in which the parts of a secret may appear in a message."""
    if type(secret) in (list, dict):
        parts = secret.values() if type(secret) is dict else secret
        for part in parts:
            yield from _spellings(part)
        return
    for line in map(str.strip, text(secret).splitlines()):
        if len(line) >= SHORTEST_SECRET:
            yield from (line, repr(line)[1:-1], json.dumps(line, ensure_ascii=False)[1:-1])
            yield from (escape(line, "", errors="replace") for escape in (quote, quote_plus))
