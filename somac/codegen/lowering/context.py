"""What the lowerings of all routines in a generated module share."""

from __future__ import annotations

from dataclasses import dataclass, field

from ..analysis.effect_analysis import EffectAnalysis
from ..analysis.straight_line import StraightLineCode
from ..analysis.type_inference import TypeInference
from ..descriptions.response_types import ResponseAnalysis
from ..naming.routines import Routines
from ..python.code_writer import Method
from ..python.parameters import ParameterWriter


@dataclass(eq=False, repr=False)
class ModuleContext:
    """The analyses and imports that all routines of a generated module share."""

    routines: Routines
    effects: EffectAnalysis
    kinds: TypeInference
    parameters: ParameterWriter
    responses: ResponseAnalysis
    straight_line: StraightLineCode
    imports: set[str] = field(default_factory=set)  # the runtime names used so far
    fully_listed: frozenset[str] = frozenset()  # slots that reject reserved keys
    any_key: frozenset[str] = frozenset()  # slots that have none
    annotations: set[str] = field(default_factory=set)  # of the handlers so far
    key_methods: dict[int, dict[str, Method]] = field(default_factory=dict)  # by id of the cell

    def use(self, name: str) -> str:
        """Record that the module must import this runtime name, and return the name."""
        self.imports.add(name.split(".")[0])
        return name
