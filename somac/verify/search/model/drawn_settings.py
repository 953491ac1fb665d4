"""The settings of an explored program. Each step draws its own, as a restart may change them."""

from contextlib import suppress
from functools import cached_property
from random import Random

from somart.core.txn.program import ProgramSpec
from somart.core.validation.declared_types import WITHIN, is_string
from somart.core.validation.mismatch import TypeMismatch
from somart.core.validation.settings import Settings, codecs_of
from somart.core.values import Value
from somart.samples.entry import ArgumentGenerator, IdentifierPool, with_sample_settings

from ....frontend import nodes as n
from ....frontend.ast_walk import walk
from ....frontend.declarations.settings import setting_read
from ....frontend.program import Program
from .external_stubs import StubEnvironment
from .trace_step import SETTINGS

_SAMPLES = 12


class DrawnSettings(Settings):
    """Settings that take their default first, and then other values of their types."""

    def __init__(self, spec: ProgramSpec, stubs: StubEnvironment) -> None:
        super().__init__(with_sample_settings(spec))
        self._stubs = stubs

    def assign(self, name: str, value: Value) -> Value:
        """Set a value for the test that is being recorded, and not for the search."""
        if self._stubs.test is not None:
            self._stubs.test.settings[name] = value

    def read(self, name: str) -> Value:
        """Return a setting's value. It is drawn at its first read in a step, and then stays."""
        if self._stubs.test is not None and name in self._stubs.test.settings:
            return self._stubs.test.settings[name]
        for draw in self._stubs.draws:
            if (draw.kind, draw.subject) == (SETTINGS, name):
                return draw.value
        return self._stubs.draw(SETTINGS, name, self._outcomes[name])

    @cached_property
    def _outcomes(self) -> dict[str, list[Value]]:
        """The valid values to try for each setting, with its default first."""
        generator = ArgumentGenerator(self._spec.types, IdentifierPool())
        outcomes = {}
        near = [number + step for number in (0, *self._stubs.numbers) for step in (-1, 0, 1)]
        for setting, codec in codecs_of(self._spec):
            rng = Random(setting.name)
            values = [self._values[setting.name]]
            samples = [generator.draw(rng, setting.type) for _ in range(_SAMPLES)]
            if is_string(codec):  # more URLs and keys would only multiply the states
                samples = [] if values[0] else [*filter(None, samples)][:1]
            for value in (None, *self._stubs.words.get(setting.name, ()), *near, *samples):
                with suppress(TypeMismatch):
                    if (valid := codec.convert(value, WITHIN)) not in values:
                        values.append(valid)
            outcomes[setting.name] = values
        return outcomes


def compared_words(program: Program) -> dict[str, list[str]]:
    """Return the strings that each setting is compared with, each followed by a different one."""
    words_by_setting: dict[str, list[str]] = {}
    for node in (*walk(cell) for cell in program.live if program.settings):
        sides: list[n.Node] = []
        if isinstance(node, n.Binary) and node.op in ("==", "!="):
            sides = [node.left, node.right]
        elif isinstance(node, n.Match):
            patterns = (*arm.patterns for arm in node.arms)
            sides = [
                node.subject,
                *(pattern.value for pattern in patterns if isinstance(pattern, n.LiteralPattern)),
            ]
        words = [side.value + end for side in sides if isinstance(side, n.Str) for end in ("", "x")]
        for name in filter(None, map(setting_read, sides)):
            words_by_setting.setdefault(name, []).extend(words)
    return words_by_setting
