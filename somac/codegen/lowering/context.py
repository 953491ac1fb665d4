"""What the lowerings of all routines in a generated module share."""

from dataclasses import dataclass, field

from ...compiled_program import Purpose
from ...frontend import nodes as n
from ...frontend.source import Span
from ..analysis.checked_types import CheckedTypes
from ..analysis.effect_analysis import EffectAnalysis
from ..analysis.ownership import HelperSummaries
from ..analysis.straight_line import StraightLineCode
from ..descriptions.plan_file import PlanFileWriter
from ..descriptions.response_types import ResponseAnalysis
from ..naming.routines import Routines
from ..python.code_writer import Method
from ..python.parameters import ParameterWriter
from .query_methods import QueryMethods


@dataclass(eq=False, repr=False)
class ModuleContext:
    """The analyses and imports that all routines of a generated module share."""

    routines: Routines
    effects: EffectAnalysis
    kinds: CheckedTypes
    parameters: ParameterWriter
    responses: ResponseAnalysis
    straight_line: StraightLineCode
    purpose: Purpose
    imports: set[str] = field(default_factory=set)  # the runtime names used so far
    annotations: set[str] = field(default_factory=set)  # of the handlers so far
    key_methods: dict[int, dict[str, Method]] = field(default_factory=dict)  # by id of the cell
    in_place_helpers: dict[int, dict[str, tuple[Span, Method]]] = field(default_factory=dict)
    helper_summaries: dict[int, HelperSummaries] = field(default_factory=dict)  # likewise
    query_methods: dict[int, QueryMethods] = field(default_factory=dict)  # likewise
    plans: PlanFileWriter = field(default_factory=PlanFileWriter)

    def queries_of(self, cell: n.Cell) -> QueryMethods:
        """Return the query methods of a cell."""
        return self.query_methods.setdefault(id(cell), QueryMethods())

    def use(self, name: str) -> str:
        """Record that the module must import this runtime name, and return the name."""
        self.imports.add(name.split(".")[0])
        return name
