"""The entry point of code generation: turns a program into Python modules with line tables."""

import json
from collections.abc import Callable, Iterator, Mapping
from functools import partial

from somart.core.base.lazy_dataclass import Frozen

from ..analyses.rule_checks import impossibilities, rules_kept_by_proof
from ..analyses.stated_languages import states_language
from ..analyses.typed_messages import typed_messages
from ..compiled_program import Purpose
from ..frontend import nodes as n
from ..frontend.declarations.cell_guards import HEADER, MAIN
from ..frontend.declarations.identity_handlers import (
    AUTHENTICATE,
    FIRST_LOGIN,
    LOGIN,
    SESSION_ROLES,
    identity_handlers,
)
from ..frontend.linking.file_links import links_of
from ..frontend.program import Program
from ..frontend.source import Source
from ..manifest import DATA_KEYS, Manifest
from ..properties.data_rules import state_rules
from ..resolve.annotations.access_control import credential_source
from ..resolve.annotations.claims import claims_record
from ..resolve.code.effects import has_external_calls
from ..resolve.stored.type_facts import declared_types
from ..resolve.web.event_offers import restricting_offers, socket_events
from ..resolve.web.request_uses import reads_request_url
from .analysis.checked_types import CheckedTypes
from .analysis.effect_analysis import EffectAnalysis
from .analysis.straight_line import StraightLineCode
from .cells.cell_modules import CellFiles, CellModules, GeneratedModule, file_name
from .descriptions.api_comments import api_comments
from .descriptions.parameter_facts import setting_facts
from .descriptions.response_types import ResponseAnalysis
from .descriptions.storage_facts import storage_facts
from .lowering import ModuleContext
from .naming.routines import Routines
from .python.parameters import ParameterWriter
from .python.python_types import MODULE, is_plain_type
from .python.templates import render
lazy from .reuse.cell_cache import CellCache
lazy from .typed_client import client_module

_SCHEMA = "_schema.json"
_CATALOGUES, _MESSAGES = "_catalogues.json", "_messages.json"


class GeneratedProgram(Frozen):
    """The modules of a program, each after those that it imports, and the runtime's name."""

    name: str
    modules: tuple[GeneratedModule, ...]
    sources: tuple[Source, ...]
    runtime: str
    write_client: Callable[[], str]
    data_files: Mapping[str, str]  # the JSON that the modules read, by file name

    @property
    def client(self) -> GeneratedModule:
        """The typed client, generated on demand because running the program does not need it."""
        return GeneratedModule("client.py", self.write_client())


def generate(
    program: Program,
    manifest: Manifest,
    *,
    runtime: str = "._somart",
    cache: CellCache | None = None,
    purpose: Purpose = Purpose.ANY_BACKEND,
) -> GeneratedProgram:
    """Generate the Python modules of a program that was loaded without errors.

    A `cache` must always be used with the same `runtime`.
    Raises `CompileError` if the program is nested too deeply for Python.
    """
    new_context = _contexts(program, purpose)
    context = new_context()
    routines, parameters, responses = context.routines, context.parameters, context.responses
    cells = [CellModules(x, new_context(), runtime) for x in program.cells if not is_plain_type(x)]
    files = cache.files_of(cells) if cache else [cell.generate(split=True) for cell in cells]
    modules = [*cell.modules for cell in files]
    data_files = {**cell.data for cell in files}
    data_files[_SCHEMA] = json.dumps({**declared_types(program), "storage": storage_facts(program)})
    if states_language(program):
        catalogues = {
            x.tag: {"messages": x.messages, "plural": x.plural} for x in program.translations
        }
        data_files[_CATALOGUES] = json.dumps(catalogues)
        data_files[_MESSAGES] = json.dumps(typed_messages(program))
    if parameters.types.cells:  # first, as modules are loaded into memory in this order
        text = parameters.types.module(file_name(program.source), runtime)
        modules.insert(0, GeneratedModule(f"{MODULE}.py", text))
    modules.append(_program_module(program, manifest, routines, runtime))

    def client() -> str:
        return client_module(program, routines, responses, runtime)

    return GeneratedProgram(
        manifest.package.name, tuple(modules), program.sources, runtime, client, data_files
    )


def generate_cell(program: Program, cell: n.Cell, runtime: str) -> CellFiles:
    """Generate one top-level cell as a single module, which `soma eval` can run alone."""
    return CellModules(cell, _contexts(program, Purpose.ANY_BACKEND)(), runtime).generate(
        split=False
    )


def _contexts(program: Program, purpose: Purpose) -> Callable[[], ModuleContext]:
    """Analyze a program, and return a function that makes the context of each module."""
    routines = Routines(program)
    effects = EffectAnalysis(routines)
    straight_line = StraightLineCode(routines, purpose is Purpose.ANY_BACKEND)
    kinds = CheckedTypes(routines)
    parameters, responses = ParameterWriter(kinds), ResponseAnalysis(routines)
    analyses = routines, effects, kinds, parameters, responses, straight_line
    return partial(ModuleContext, *analyses, purpose)


def _exposure(program: Program, manifest: Manifest) -> dict[str, object]:
    """Return the fields of the runtime's `Exposure` that differ from their defaults."""
    fields = {
        "claims": claims_record(program),
        "authenticators": tuple(
            (cell.name, handler.name, *credential_source(program, handler))
            for cell, handler in identity_handlers(program, AUTHENTICATE)
        ),
        **{
            kind: (cell.name, handler.name)
            for kind in (LOGIN, FIRST_LOGIN, SESSION_ROLES)
            for cell, handler in identity_handlers(program, kind)
        },
        "headers": tuple(
            (cell.name, *note.names)
            for cell in program.live
            for note in cell.annotations
            if note.word == HEADER
        ),
        "reads_url": reads_request_url(program),
        "offers": tuple(map(tuple, restricting_offers(program))),
        "socket_events": socket_events(program),
    }
    return {name: value for name, value in fields.items() if value}


def _program_module(
    program: Program, manifest: Manifest, routines: Routines, runtime: str
) -> GeneratedModule:
    names = [routines.names.of(cell) for cell in program.cells if not is_plain_type(cell)]
    text = render(
        "program.py.j2",
        source=file_name(program.source),
        runtime=runtime,
        imports=sorted((cell.module, cell.class_name, cell.cell.kind == "test") for cell in names),
        cells=[one.class_name for one in names if one.cell.kind != "test"],
        tests=[one.class_name for one in names if one.cell.kind == "test"],
        schema_file=_SCHEMA,
        catalogue_file=_CATALOGUES if states_language(program) else "",
        message_file=_MESSAGES,
        comments=api_comments(program) if manifest.serve.docs else {},
        states_edition=manifest.states_edition,
        exposure=_exposure(program, manifest),
        has_external_calls=has_external_calls(program),
        settings=[setting_facts(one, program) for one in program.settings.values()],
        file_links=links_of(program),
        main_cell=next((cell.name for cell in program.live if MAIN in cell.annotations), ""),
        state_rules=_state_rules(program, manifest),
        proved_rules=tuple(_proved_rules(program)),
        manifest=manifest,
        auth=_settings(manifest.auth),
        webhooks={name: _settings(section) for name, section in manifest.webhooks.items()},
        bearer_tokens=_bearer_tokens(program, manifest),
        login_providers={
            name: {"allow_anonymous": False, **_settings(section)}
            for name, section in manifest.login.items()
        },
        history=_settings(manifest.history),
    )
    return GeneratedModule("program.py", text)


def _state_rules(program: Program, manifest: Manifest) -> tuple[tuple[object, ...], ...]:
    if manifest.verify.keys().isdisjoint(DATA_KEYS):
        return ()
    return tuple(map(tuple, state_rules(program, manifest)))


def _proved_rules(program: Program) -> Iterator[tuple[str, str, str]]:
    """Yield the fields of each `ProvedRule`."""
    for cell, rule in rules_kept_by_proof(program):
        obstacle = next(impossibilities(program, cell, rule), None)
        yield cell.name, rule.name, obstacle.reason if obstacle else ""


def _bearer_tokens(program: Program, manifest: Manifest) -> dict[str, dict[str, object]]:
    found = {} if manifest.jwt is None else {"jwt": _settings(manifest.jwt)}
    defaults = {"allow_anonymous": False}
    for number, provider in enumerate(manifest.oidc):
        found[f"oidc{number or ''}"] = {**defaults, **_settings(provider)}
    return found


def _settings(section: Frozen) -> dict[str, object]:
    """Return the keys that a section of the manifest sets."""
    values = {name: getattr(section, name) for name in type(section).kinds}
    return {name: value for name, value in values.items() if value is not None}
