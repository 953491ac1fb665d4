"""`soma import`: loads rows into a running node, or for a dry run into a copy of its data."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import msgspec
import trio

from somart.base.log_escaping import printable
from somart.errors import SomaError
from somart.executor.app import App
from somart.executor.row_import import ImportRequest, ImportResponse, import_rows
from somart.node.options import database_of
from somart.protocols.wire.messages import IMPORT, Command, Done, Status

from ..data.import_options import ImportOptions
from ..data.importer import Importer
from .backup import reason_of
from .bus_client import MISUSE, NodeEndpoint
from .cluster import query_node
from .data_copy import copy_data
from .export import compiled_program
from .process_setup import INTERRUPTED, with_deep_stack
from .remote_eval import operator_name
from .terminal import print_error, print_stderr, print_stdout, progress

Transport = Callable[[Command], Status]

_SECONDS = 600.0
_CSV_OPTION = re.compile(r'\{ (decimal): (".") \}|map\("(encoding)", ("[\w-]+")\)')


def run_import(
    endpoint: NodeEndpoint, options: ImportOptions, program: str | None, key_file: Path | None
) -> int:
    """Import, into a copy if the `program` is given. Return 1 unless all rows are accepted."""
    if not (options.source or options.last_id):
        print_error("name the SOURCE: a file, an export or a PostgreSQL URL")
        return MISUSE
    return with_deep_stack(partial(_run, endpoint, options, program, key_file))


def _run(node: NodeEndpoint, options: ImportOptions, program: str | None, key: Path | None) -> int:
    importer, verb = None, "would import" if program else "imported"
    try:
        with _copy(node, program, key) if program else nullcontext(partial(_call, node)) as call:
            importer = Importer(options, partial(_send, call), lambda x: print_stderr(_shown(x)))
            counts = importer.counts
            with progress(lambda: f"{counts.total():,} rows, {counts['rejected']:,} rejected"):
                importer.run()
    except (SomaError, OSError, ValueError) as error:
        print_error(_shown(reason_of(error)))
        if importer and importer.counts["stored"] and not program:
            stored = f"at least {importer.counts['stored']:,} rows are stored"
            print_stderr(f"{stored}: run the command again with --existing keep to resume")
        return 1
    if options.last_id and not program:
        print_stdout(f"next_id() continues above {options.last_id}")
    if options.source:
        rest = f"{counts['unchanged']:,} already stored, {counts['rejected']:,} rejected"
        print_stdout(f"{verb} {counts['stored']:,} row{'s' * (counts['stored'] != 1)} ({rest})")
    return 1 if counts["rejected"] else 0


def _shown(message: str) -> str:
    """Make a message safe for a terminal, and spell the options of `from_csv` as this command's."""
    return printable(_CSV_OPTION.sub(r"--\1\3 \2\4", message))


def _send(call: Transport, request: ImportRequest) -> ImportResponse:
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
    response = found[0] if found else Done(f"no response from {node.address}")
    if isinstance(response, Done):
        raise SomaError(response.text)
    return response


@contextmanager
def _copy(node: NodeEndpoint, program: str, key: Path | None) -> Iterator[Transport]:
    spec = compiled_program(program)
    with TemporaryDirectory(prefix="soma-import-") as work:
        with progress("copying the data"):
            engine = copy_data(database_of(node.database) or node, spec, Path(work), key).open()
        with (spec.app_class or App)(spec, engine) as app:
            yield lambda command: trio.run(import_rows, app, command, lambda _line: None)
