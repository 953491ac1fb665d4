"""`soma import`: loads rows into a running node, a project's data, or a copy for a dry run."""

from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import AbstractContextManager, asynccontextmanager, chdir, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import msgspec
import trio

from somart.core.base.log_escaping import printable
from somart.core.errors import SomaError
from somart.core.executor.app import App, configured
from somart.core.node.data_commands import run_data_command
from somart.core.node.database_url import DatabaseUrl
from somart.core.node.store_choice import StoreChoice, choose_store
from somart.core.protocols.wire.messages import IMPORT, Command, Done, Status
from somart.core.txn.program import ProgramSpec
from somart.data_commands.row_import import ImportRequest, ImportResponse, import_rows
from somart.embedded import EmbeddedApp
from somart.operator_commands.backup import reason_of
from somart.operator_commands.bus_client import MISUSE, NodeEndpoint, operator_name
from somart.operator_commands.cluster import query_node
from somart.operator_commands.http_commands import one_connection, takes_http_commands
from somart.operator_commands.terminal import INTERRUPTED
lazy from somart.core.node.lifespan import loaded_app, open_store

from ...data.bulk_load import BulkLoad
from ...data.import_checksums import Comparison
from ...data.import_options import ImportOptions
from ...data.importer import Importer
from ...data.source_record import RECORD_FILE
from ..base.process_setup import with_deep_stack
from ..base.source_discovery import entry_of
from ..base.terminal import print_error, print_stderr, print_stdout, progress
from .data_copy import DataCopy, copy_data
from .export import compiled_program

Transport = Callable[[Command], Status]

_SECONDS = 600.0


def run_import(
    endpoint: NodeEndpoint, options: ImportOptions, program: str | None, key_file: Path | None
) -> int:
    """Import, into a copy if the `program` is given. Return 1 unless all rows are accepted."""
    if not (options.source or options.last_id):
        print_error("name the SOURCE: a file, an export or a PostgreSQL URL")
        return MISUSE
    if options.where or options.tenant or options.ignores_history or options.uses_history:
        print_error("--where, --tenant and the options for history need a backup as the SOURCE")
        return MISUSE
    options = replace(options, record=_record_file(endpoint, program))
    return with_deep_stack(partial(_run, endpoint, options, program, key_file))


def _record_file(node: NodeEndpoint, program: str | None) -> Path | None:
    """Return the record of the project that is named, or that has the program or this directory."""
    start = (project_of(node) or Path(program or "")).resolve()
    projects = (folder for folder in (start, *start.parents) if (folder / "soma.toml").is_file())
    path = next(projects, start) / RECORD_FILE
    return path if path.is_file() else None


def _progress(importer: Importer, bulk: BulkLoad) -> str:
    rows = f"{importer.counts.total():,} rows, {importer.counts['rejected']:,} rejected"
    return importer.progress or bulk.progress or rows


def _run(node: NodeEndpoint, options: ImportOptions, program: str | None, key: Path | None) -> int:
    importer, verb = None, "would import" if program else "imported"
    try:
        with transport(node, program, key) as call:
            bulk = BulkLoad(call, report)
            importer = Importer(
                options, partial(send_request, call), report, None if program else bulk
            )
            counts = importer.counts
            with progress(partial(_progress, importer, bulk)):
                importer.run()
    except (SomaError, OSError, ValueError) as error:
        print_error(printable(reason_of(error)))
        if importer and importer.discarded and not program:
            print_stderr("only the rehearsal's jobs, runs and states are already discarded")
        if importer and importer.counts["stored"] and not program:
            stored = f"at least {importer.counts['stored']:,} rows are stored"
            action = options.existing if options.existing in ("replace", "mirror") else "keep"
            print_stderr(f"{stored}: run the command again with --existing {action} to resume")
        return 1
    for line in importer.discarded:
        print_stdout(printable(f"{'would discard' if program else 'discarded'} {line}"))
    for line in importer.deletions:
        print_stdout(printable(f"{'would delete' if program else 'deleted'} {line}"))
    for comparison in importer.comparisons:
        print_stdout(printable(comparison.line))
    if options.last_id and not program:
        print_stdout(f"next_id() continues above {options.last_id}")
    if options.source:
        rest = f"{counts['unchanged']:,} already stored, {counts['rejected']:,} rejected"
        noun = "row" if counts["stored"] == 1 else "rows"
        print_stdout(f"{verb} {counts['stored']:,} {noun} ({rest})")
    differs = _report_differences(importer.comparisons, options.existing)
    return 1 if counts["rejected"] or differs else 0


def _report_differences(comparisons: Sequence[Comparison], existing: str) -> bool:
    """Return whether a slot differs from its table in a way that the user has not asked for."""
    allows_surplus = existing == "append"
    surplus = [table for table in comparisons if table.surplus]
    if allows_surplus:
        for table in surplus:
            report(f"warning: {table.line}")
    differing = [x for x in comparisons if x.missing or (x.surplus and not allows_surplus)]
    if differing:
        print_error(f"{len(differing)} of {len(comparisons)} tables differ from the source")
    if surplus and not allows_surplus and existing != "mirror":
        print_stderr(
            "pass --existing mirror to delete the rows that are not in the source,"
            " or --existing append to keep them"
        )
    return bool(differing)


def project_of(node: NodeEndpoint) -> Path | None:
    """Return the directory of the project that is named in place of an address, if any."""
    return Path(node.address) if Path(node.address, "soma.toml").is_file() else None


def transport(
    node: NodeEndpoint, program: str | None, key: Path | None
) -> AbstractContextManager[Transport]:
    """Reach a node or a project's data, or a copy of it if the `program` is given."""
    project = project_of(node)
    if program:
        return _copy(node, program, key)
    return _opened(project, node, key) if project else _connected(node)


@contextmanager
def _connected(node: NodeEndpoint) -> Iterator[Transport]:
    with one_connection(node.address):  # only the worker that opens a bulk load can continue it
        yield partial(_call, node)


@contextmanager
def _opened(project: Path, node: NodeEndpoint, key: Path | None) -> Iterator[Transport]:
    """Open the data that `soma serve` uses in a project, without running `init`, jobs or timers."""
    spec = configured(compiled_program(entry_of(project)))
    storage = open_store(spec, _project_store(project, spec, node, key))

    @asynccontextmanager
    async def lifespan() -> AsyncIterator[App]:
        async with loaded_app(spec, storage, timers=False) as (app, _):
            yield app

    with EmbeddedApp(spec, lifespan()) as opened:
        run = partial(opened.portal.call, run_data_command, opened.portal.value)
        yield lambda command: _status(run(command, lambda _line: None))


def report(line: str) -> None:
    print_stderr(printable(line))


def send_request(call: Transport, request: ImportRequest) -> ImportResponse:
    request.by = operator_name()
    response = call(Command(IMPORT, "", msgspec.json.encode(request).decode()))
    return msgspec.json.decode(response.json, type=ImportResponse)


def _call(node: NodeEndpoint, command: Command) -> Status:
    found: list[Done | Status] = []
    code = query_node(node, command, (Done, Status), found, _SECONDS)
    if code == INTERRUPTED:
        raise KeyboardInterrupt
    if code:  # the cause is printed already
        raise SomaError("the import is incomplete")
    return _status(found[0] if found else Done(f"no response from {node.address}"))


def _status(response: Done | Status) -> Status:
    if isinstance(response, Done):
        raise SomaError(response.text)
    return response


def _project_store(
    project: Path, spec: ProgramSpec, node: NodeEndpoint, key: Path | None = None
) -> StoreChoice:
    """Return the store that `soma serve` would use in a project. Raises SomaError."""
    key = key and key.absolute()
    with chdir(project):
        spec = replace(spec, modules=str(Path.cwd()), project=str(Path.cwd()))
        store = choose_store(spec, None, node.database or None, key)
        key = store.key_file and store.key_file.absolute()
        return StoreChoice(store.data.absolute(), store.database, key)


def _store_of(node: NodeEndpoint, spec: ProgramSpec) -> Path | NodeEndpoint | DatabaseUrl:
    """Return the store that an import without `--dry-run` would write to. Raises SomaError."""
    if project := project_of(node):
        store = _project_store(project, spec, node)
        return store.database or store.data
    if node.database or takes_http_commands(node.address):
        return choose_store(None, database=node.database or None).database or node
    return node


@contextmanager
def _copy(node: NodeEndpoint, program: str, key: Path | None) -> Iterator[Transport]:
    spec = compiled_program(program)
    with TemporaryDirectory(prefix="soma-import-") as work:
        source = _store_of(node, spec)
        is_new = isinstance(source, Path) and not source.exists()
        with progress("copying the data"):
            copy = DataCopy(Path(work), key) if is_new else copy_data(source, spec, Path(work), key)
            engine = copy.open()
        with (spec.app_class or App)(spec, engine) as app:
            yield lambda command: trio.run(import_rows, app, command, lambda _line: None)
