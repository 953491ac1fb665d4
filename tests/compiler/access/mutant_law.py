"""The law that no small edit widens access unseen.

For each mutant of a program's policies, guards and bypassing code, and of the data that those read,
`soma access --check` fails or proves that it is no wider. The exceptions are listed in `HARMLESS`.
"""

from functools import cache, cached_property
from pathlib import Path

import pytest

from somac.check import check
from somac.frontend.diagnostics import Severity
from somac.frontend.nodes import PAGE_PART
from somac.frontend.parser import parse
from somac.load import load, load_text
from somac.manifest import load_manifest
from somac.resolve.access.entry_names import route_name
from somac.resolve.access.rights import rights_of
from somac.resolve.code.effects import effects_of
from somac.verify.access_table import earlier_version, recording
from somac.verify.access_table.changes import Kind
from somac.verify.access_table.comparison import changes_since
from tests.compiler.access.code_mutants import mutants_of
from tests.compiler.access.data_mutants import data_mutants_of
from tests.support.commands import call_soma

PROGRAMS = Path(__file__).with_name("programs")
NAMES = ("starter", "clinic", "shop", "social", "forum")
INVALID, FAILS, PROVED, UNSEEN = "does not compile", "fails", "proved no wider", "unseen"
LISTED = "listed as harmless"
HARMLESS = {
    "carts.cell:49 swap a key or an argument: secret -> slug",
    'accounts.cell:66 change a constant: "Bearer" -> "Bearerx"',
    "accounts.cell:66 change a constant: 1000 -> 1001",
}
"""The mutants that take a secret out of a response, or change a field without stored data."""


class MutantTrial:
    """The recorded table of one program, and its mutants."""

    def __init__(self, name, folder):
        main = PROGRAMS / name / "main.cell"
        if name == "starter":
            call_soma("new", folder / name, "--template", "product").check()
            main = folder / name / "main.cell"
        self._parse = cache(parse)
        self._program, self._manifest = load(main).program, load_manifest(main)[0]
        self._recorded = recording.table_of(self._program)
        self.mutants = [*mutants_of(self._program), *data_mutants_of(self._program)]

    def outcome(self, mutant):
        main, path = self._program.source, mutant.span.source.path
        text = mutant.source if path == main.path else main.text
        unsaved = {Path(path).resolve(): mutant.source}
        if (program := load_text(text, main.path, unsaved, parser=self._parse).program) is None:
            return INVALID
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(earlier_version, "parse", self._parse)
            # One failure decides, and the nearest route is the likeliest to have it.
            nearest, every = self._nearest_route(mutant.body), recording.entry_points

            def only_nearest(version):
                # Without a timer or an identity handler, even the original would fail.
                routes = (x for x in every(version) if x.handler and x.handler.routes)
                others = {route_name(body) for body in routes} - {nearest}
                return [body for body in every(version) if route_name(body) not in others]

            for routes in (only_nearest, every):
                patch.setattr(recording, "entry_points", routes)
                table = recording.table_of(program)
                changes = changes_since(self._recorded, table, program, self._manifest)
                assert all(change.kind is not Kind.RENAMED for change in changes), str(mutant)
                if any(change.fails for change in changes):
                    return FAILS
        # An error that the original has too must not excuse a mutant.
        if self._errors(program) - self._own_errors:
            return INVALID
        if str(mutant) in HARMLESS and {change.kind for change in changes} <= {Kind.NARROWER}:
            return LISTED
        is_proved = any(change.is_proved for change in changes)
        return PROVED if is_proved else UNSEEN

    @cached_property
    def _own_errors(self):
        return self._errors(self._program)

    def _errors(self, program):
        found = check(program, self._manifest)
        return {(x.code, x.message) for x in found if x.severity is Severity.ERROR}

    def _nearest_route(self, body):
        if body is None:
            return None
        graph, successors = effects_of(self._program).graph, rights_of(self._program).successors
        entries = recording.entry_points(self._program)
        routes = [x for x in entries if not (x.handler and x.handler.page_role == PAGE_PART)]
        reached = {route_name(x): graph.reachable([x], successors) for x in routes}
        users = (
            name for name, bodies in reached.items() if any(x.root is body.root for x in bodies)
        )
        return min(users, key=lambda name: len(reached[name]), default=None)
