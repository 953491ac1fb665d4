"""What identifies the version of a program to which stored results belong."""

from functools import cached_property

from ...frontend import nodes as n
from ...frontend.program import Program, sections
from ...frontend.source import NOWHERE, Source
from ...manifest import Manifest
from ..model_checker.logic.model_cache import ModelCache
from ..prover.edits.code_digests import CodeDigests, code_digests
from ..prover.memory_model.context import Context


class ProgramVersion:
    """A program that includes the rules of its manifest, with the cache of its results."""

    def __init__(self, program: Program, manifest: Manifest, cache: ModelCache) -> None:
        self.program, self.manifest, self.cache = program, manifest, cache

    @cached_property
    def digests(self) -> CodeDigests:
        return code_digests(Context(self.program, self.manifest), self.manifest)

    def sources(self) -> list[Source]:
        """Return the files, and the strings from which the manifest's rules were parsed."""
        rules = (*sections(cell, n.DataRule) for cell in self.program.all_cells)
        others = [NOWHERE.source, *(rule.span.source for rule in rules), self.manifest.source]
        return list({x.path: x for x in (*others, *self.program.sources) if x}.values())

    def texts(self) -> dict[str, str]:
        """Return the content of the sources, by which a later version finds the stored lines."""
        return {source.path: source.text for source in self.sources()}
