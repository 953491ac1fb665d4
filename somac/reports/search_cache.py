"""Caches the result of the search for each property, by its slice and the further inputs."""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from hashlib import sha256
from pathlib import Path
from typing import Any

from ..explore.actions import claim_names, tested_roles
from ..explore.counterexample_report import TracedFinding
from ..explore.drawn_settings import compared_words
from ..explore.explorer import ExplorationResult
from ..explore.input_values import hints_of
from ..explore.results import Candidates
from ..explore.trace_step import parse_call
from ..frontend.program import Program
from ..manifest import Manifest
from ..prove.digests import digest_of
from ..prove.slices import ProgramSlice
from ..resolve.callgraph import call_graph
from ..resolve.effects import reads_files_or_variables
from ..resolve.python_modules import find_module, folder_of, own_files, python_calls
from ..verify.data_rules import ClientCall
from ..verify.model_cache import ModelCache

_FIELDS = ("status", "sentence", "extent", "counted")


class SearchCache:
    """The earlier results that still apply.

    The search has not violated the `unviolated` properties, and has used its whole budget on the
    `open` ones. A counterexample or failing call is never taken on trust, but replayed.
    """

    def __init__(
        self,
        program: Program,
        manifest: Manifest,
        slices: Sequence[ProgramSlice],
        cache: ModelCache | None,
    ) -> None:
        self._cache = ModelCache() if cache is None or reads_files_or_variables(program) else cache
        tests = [body.root for body in call_graph(program).bodies if body.is_test]
        inputs = digest_of(tests, search_inputs(program, manifest))
        self._literals = search_literals(program)
        self._slices = {name: part for part in slices for name in sorted(part.names)}
        self._keys = {x: f"search {part.digest} {inputs} {x}" for x, part in self._slices.items()}
        entries = {name: self._cache.results.get(key) for name, key in self._keys.items()}
        self._entries = {
            name: entry
            for name, entry in entries.items()
            if entry is not None
            and entry.get("literals", self._literals) == self._literals
            and ("layout" not in entry or entry["layout"] == self._layout(name))
        }
        self.unviolated = {name for name, entry in self._entries.items() if "calls" not in entry}
        self.open = {name for name, entry in self._entries.items() if "status" in entry}

    def _layout(self, name: str) -> str:
        return digest_of([(span.source.path, span.line) for span in self._slices[name].spans])

    def counterexamples(self) -> Candidates:
        """Return the client calls that have violated each property."""
        candidates = []
        for name, entry in self._entries.items():
            events = filter(None, map(parse_call, entry.get("calls", ())))
            if calls := [ClientCall(x.cell, x.handler, x.args, x.user) for x in events]:
                candidates.append((name, calls))
        return candidates

    def failures(self) -> list[tuple[str, ...]]:
        """Return the steps up to each call that has failed in the searches that are cached."""
        traces = (trace for entry in self._entries.values() for trace in entry["failures"])
        return list(dict.fromkeys(map(tuple, traces)))

    def recall(self, name: str, question: str, decide: Callable[[], bool]) -> bool:
        """Return the result of a further check that depends on the same code as a property."""
        return bool(self._cache.recall([self._keys[name], question], decide))

    def merged(
        self, result: ExplorationResult, proved: Collection[str]
    ) -> tuple[TracedFinding, ...]:
        """Store new findings, and return them with those of the properties that were skipped."""
        findings = result.findings
        names = [finding.prop for finding in findings if finding.prop]
        if len(set(names)) == len(names) and not result.timed_out:
            for finding in findings:
                if finding.prop in self._keys.keys() - self.open and not finding.is_malformed:
                    entry = self._entry(finding, finding.prop in proved)
                    entry["failures"] = result.failures
                    self._cache.store(self._keys[finding.prop], entry)
        return tuple(self._restored(x) if x.prop in self.open else x for x in findings)

    def _entry(self, finding: TracedFinding, is_proved: bool) -> dict[str, Any]:
        if finding.trace or finding.status == "fail":
            return {"calls": [step.title for step in finding.trace if step.handler]}
        if is_proved:
            return {}
        entry = {name: getattr(finding, name) for name in (*_FIELDS, "steps")}
        entry["literals"] = self._literals  # Other arguments might violate the property.
        if finding.location != finding.declared:  # Its sentence has line numbers.
            entry["layout"] = self._layout(finding.prop)
            entry["span"] = self._slices[finding.prop].index_of(finding.location)
        return entry

    def _restored(self, finding: TracedFinding) -> TracedFinding:
        entry, spans = self._entries[finding.prop], self._slices[finding.prop].spans
        location = finding.declared if entry.get("span") is None else spans[entry["span"]]
        fields = {name: entry[name] for name in _FIELDS}
        return replace(finding, location=location, steps=tuple(entry["steps"]), **fields)


def search_inputs(program: Program, manifest: Manifest) -> str:
    """Return a digest of what a search depends on, apart from the program's Soma code."""
    return digest_of(replace(manifest, source=None), _python_code(program))


def search_literals(program: Program) -> str:
    """Return a digest of the arguments and callers that a search takes from all handlers."""
    hints = json.dumps(vars(hints_of(program, inside=True)), default=_in_order)
    callers = sorted(tested_roles(program)), sorted(set(claim_names(program)))
    return digest_of(hints, callers, compared_words(program))


def _in_order(value: object) -> object:
    return sorted(value) if isinstance(value, set) else repr(value)


def _python_code(program: Program) -> list[object]:
    """Return what identifies the code of the `pure` Python functions. The search runs no others."""
    names = sorted({call.module for _, call in python_calls(program) if call.pure})
    if not names:
        return []
    modules = (find_module(folder_of(program), name) for name in names)
    files = [*own_files(program), *(module.file for module in modules if module and module.file)]
    packages = sorted(x.name for folder in sys.path for x in Path(folder).glob("*.dist-info"))
    return [sys.version, packages, *map(_file_digest, files)]


def _file_digest(file: Path) -> str:
    try:
        return sha256(file.read_bytes()).hexdigest()
    except OSError as error:  # the function cannot read it either
        return str(error)
