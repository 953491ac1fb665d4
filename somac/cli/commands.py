"""Typer declarations of the commands."""

from contextlib import AbstractContextManager, nullcontext
from functools import cache
from pathlib import Path
from typing import Annotated, cast

import typer
from typer.core import TyperGroup

from somart.operator_commands.bus_client import NodeEndpoint
from somart.operator_commands.parameters import database_instead, database_of, stated_user
lazy from somart.core.backends.backup_file import is_backup
lazy from somart.core.node.database_url import DatabaseUrl

from .. import __version__
from .base.process_setup import exit_code, with_deep_stack
from .base.source_discovery import (
    MANIFEST,
    entry_of,
    program_path,
    program_paths,
    split_words,
    unchecked_entry,
)
from .help_groups import GroupedCommands
from .operator_commands import add_operator_commands
from .options import (
    Anonymous,
    Claims,
    Connect,
    CoverageFormat,
    Databases,
    DiscardRehearsal,
    File,
    FileOrHandler,
    Files,
    HttpAddress,
    Json,
    KeyFile,
    Roles,
    SkipMigrations,
    User,
    connects_to_node,
    has_bus_options,
    usage_errors,
)
from .shell_completion import (
    ServeCommand,
    cell_files,
    explain_topics,
    handlers,
    starter_names,
)
lazy from ..codegen.runtime_vendoring import BACKENDS
lazy from ..data.import_options import ImportOptions
lazy from ..data.schema_file import schema_path
lazy from ..data.sql.selection import Selection
lazy from ..lsp.server import serve as serve_editor
lazy from .base.terminal import print_stderr
lazy from .build_commands.build import build_package
lazy from .build_commands.deploy import deploy as write_deployment
lazy from .build_commands.openapi import write_openapi
lazy from .data_commands.etcd_backup import back_up_etcd
lazy from .data_commands.export import ExportOptions, export_data, output_of
lazy from .data_commands.git_revision import checked_out, has_unmerged_commits, is_revision
lazy from .data_commands.import_data import project_of, run_import
lazy from .data_commands.migrate import Form, check_migration
lazy from .data_commands.migrate_project import check_project
lazy from .data_commands.migrate_write import write_migrations
lazy from .data_commands.recover_rows import recover_rows
lazy from .run_commands.cell_tests import CellTestOptions, test_program, watch_tests
lazy from .run_commands.repl import repl as run_repl
lazy from .run_commands.run import StoreOptions, run_program
lazy from .run_commands.serve import serve as run_server
lazy from .service_commands import top_and_show
lazy from .service_commands.api_keys import new_key
lazy from .service_commands.bus_tail import tail_bus
lazy from .service_commands.purge import purge_cluster
lazy from .service_commands.reshard import reshard as run_resharding
lazy from .source_commands.check import check_program
lazy from .source_commands.doc import document_program, print_language
lazy from .source_commands.fix import fix_program
lazy from .source_commands.fmt import format_paths
lazy from .source_commands.inspect_commands import explain_code
lazy from .source_commands.new import new_project
lazy from .source_commands.words import update_catalogues
lazy from .verify_commands.access import show_access
lazy from .verify_commands.simulate import Wanted as WantedSimulation
lazy from .verify_commands.simulate import simulate_program
lazy from .verify_commands.verify import Wanted, verify_files

app = typer.Typer(
    name="soma",
    cls=GroupedCommands,
    no_args_is_help=True,
    rich_markup_mode=None,
    pretty_exceptions_enable=False,
    context_settings={"help_option_names": ["-h", "--help"]},
)


@cache
def root_command() -> TyperGroup:
    """Return the parser of all commands. Building it takes longer than a small command does."""
    return cast(TyperGroup, typer.main.get_command(app))


def invoke(argv: list[str]) -> int:
    """Run one command line and return its exit code, which is 2 for a usage error."""
    try:
        code = root_command().main(args=argv, prog_name="soma", standalone_mode=True)
    except SystemExit as leaving:
        return exit_code(leaving)
    return code if isinstance(code, int) else 0


def _done(code: int) -> None:
    raise typer.Exit(code)


def _group(name: str, description: str, hidden: bool = False) -> typer.Typer:
    group = typer.Typer(no_args_is_help=True, help=description)
    app.add_typer(group, name=name, hidden=hidden)
    return group


def _version(wanted: bool) -> None:
    if wanted:
        typer.echo(f"soma {__version__}")
        _done(0)


@app.callback()
def options(
    version: Annotated[
        bool, typer.Option("--version", callback=_version, is_eager=True, help="Print the version.")
    ] = False,
) -> None:
    """Check, test, verify, serve and build Soma programs."""


@app.command()
def run(
    file: FileOrHandler = None,
    args: Annotated[
        list[str] | None,
        typer.Argument(help="Arguments; negative ones after --.", autocompletion=handlers),
    ] = None,
    signal: Annotated[str | None, typer.Option(help="The handler to call.")] = None,
    fresh: Annotated[
        bool, typer.Option("--fresh", help="Archive the stored data and start empty.")
    ] = False,
    user: User = None,
    role: Roles = None,
    claims: Claims = None,
    anonymous: Anonymous = False,
    data: Annotated[str | None, typer.Option(metavar="DIR", help="The data directory.")] = None,
    database: Databases = None,
    key_file: KeyFile = None,
    scratch: Annotated[
        bool, typer.Option("--scratch", help="Use a scratch store, and not the configured one.")
    ] = False,
) -> None:
    """Call a handler and print its result."""
    if database and fresh:
        raise typer.BadParameter("cannot be used with --database", param_hint="--fresh")
    if scratch and (data is not None or database or key_file):
        raise typer.BadParameter("cannot be used with another store", param_hint="--scratch")
    with usage_errors():
        caller = stated_user(user, role, claims, anonymous)
    store = StoreOptions(data, database, key_file, scratch)
    program, words = split_words([*([] if file is None else [file]), *(args or [])])
    _done(run_program(program, words, signal, fresh, caller, store))


@app.command()
def check(
    file: File = None,
    json: Json = False,
    strict: Annotated[bool, typer.Option("--strict", help="Fail on warnings too.")] = False,
) -> None:
    """Check a program and report all errors and warnings."""
    path = unchecked_entry() if json and file is None else program_path(file)
    _done(check_program(path, json, strict))


@app.command()
def fix(
    file: File = None,
    json: Json = False,
) -> None:
    """Apply automatic fixes."""
    _done(fix_program(program_path(file), json))


@app.command()
def fmt(
    paths: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[PATH]...",
            help="Files, directories, or - for standard input (default: .).",
            show_default=False,
            autocompletion=cell_files,
        ),
    ] = None,
    check: Annotated[
        bool,
        typer.Option("--check", help="Only list unformatted files; exit with 1 if any."),
    ] = False,
) -> None:
    """Format source files."""
    _done(format_paths(paths or ["."], check))


@app.command()
def verify(
    files: Files = None,
    json: Json = False,
    thorough: Annotated[
        bool, typer.Option("--thorough", help="Search longer for counterexamples.")
    ] = False,
    strict: Annotated[
        bool, typer.Option("--strict", help="Search longer, and fail on warnings, too.")
    ] = False,
    explain: Annotated[int | None, typer.Option(metavar="N", help="Explain problem N.")] = None,
    full: Annotated[bool, typer.Option("--full", help="Show the full report.")] = False,
    emit_tests: Annotated[
        str | None, typer.Option(metavar="DIR", help="Write a test per counterexample.")
    ] = None,
    deep: Annotated[bool, typer.Option("--deep", help="Search for up to 8 hours.")] = False,
    only_files: Annotated[
        list[str] | None,
        typer.Option("--file", metavar="PATH", help="Verify only this module or folder."),
    ] = None,
    only_cells: Annotated[
        list[str] | None, typer.Option("--cell", metavar="NAME", help="Verify only this cell.")
    ] = None,
    only_rules: Annotated[
        list[str] | None,
        typer.Option("--rule", metavar="TITLE", help="Verify and explain one rule, policy or key."),
    ] = None,
) -> None:
    """Prove rules and other properties, or find calls that violate them."""
    options = Wanted(json, strict, full, explain, emit_tests, deep, thorough)
    options = options._replace(
        files=only_files or (), cells=only_cells or (), rules=only_rules or ()
    )
    _done(verify_files(program_paths(files), options))


@app.command()
def test(
    file: File = None,  # noqa: PT028
    seed: Annotated[
        int | None, typer.Option(help="Seed for property tests, to reproduce a failure.")
    ] = None,  # noqa: PT028
    only: Annotated[
        str,
        typer.Option(
            "--filter", metavar="NAME", help="Run the tests, cells or files matching NAME."
        ),
    ] = "",  # noqa: PT028
    junit: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Also write a JUnit XML report.")
    ] = None,  # noqa: PT028
    watch: Annotated[
        bool, typer.Option("-w", "--watch", help="Rerun when a file changes.")
    ] = False,  # noqa: PT028
    coverage: Annotated[
        bool, typer.Option("--coverage", help="List the lines that no test has run.")
    ] = False,  # noqa: PT028
    coverage_report: Annotated[
        list[CoverageFormat] | None, typer.Option(help="Also write this report of coverage.py.")
    ] = None,  # noqa: PT028
) -> None:
    """Run the test cells of a program."""
    reports = tuple(map(str, coverage_report or ()))
    has_coverage = coverage or bool(reports)
    tests = CellTestOptions(program_path(file), seed, only, junit, has_coverage, reports)
    _done(watch_tests(tests) if watch else test_program(tests))


@app.command(
    cls=ServeCommand,
    context_settings={"allow_extra_args": True, "ignore_unknown_options": True},
    add_help_option=False,
)
def serve(context: typer.Context) -> None:
    """Serve a program over HTTP (serve FILE --help lists the options)."""
    _done(run_server(context.args))


@app.command()
def simulate(
    file: File = None,
    nodes: Annotated[int, typer.Option(help="Number of nodes.")] = 5,
    seed: Annotated[int, typer.Option(help="Random seed; it determines the whole run.")] = 1,
    seeds: Annotated[int, typer.Option(help="Number of runs, with consecutive seeds.")] = 1,
    minutes: Annotated[float, typer.Option(help="Virtual minutes per run.")] = 10.0,
    faults: Annotated[
        str, typer.Option(help="Comma-separated fault types, or all, or none.")
    ] = "partition,crash,skew",
    calls: Annotated[int, typer.Option(help="Number of client calls per run.")] = 300,
    only: Annotated[
        str, typer.Option(metavar="PICKS", help="Only these faults and calls: f0,f3,c5-9.")
    ] = "",
    trace: Annotated[bool, typer.Option("--trace", help="Print every event.")] = False,
    history: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Write the history of client calls.")
    ] = None,
) -> None:
    """Run a program on a simulated cluster with injected faults."""
    program = program_path(file)
    wanted = WantedSimulation(
        program, nodes, seed, seeds, minutes, faults, calls, only, trace, history
    )
    _done(simulate_program(wanted))


@app.command()
def build(
    file: File = None,
    out: Annotated[str, typer.Option("-o", "--out", help="Output directory.")] = "dist",
    package: Annotated[
        str | None,
        typer.Option(help="Name of the Python package (default: import_name, or the file's stem)."),
    ] = None,
    runtime: Annotated[
        str, typer.Option(help="vendored: inside the package; shared: an installed somart.")
    ] = "vendored",
    force: Annotated[
        bool, typer.Option("--force", help="Overwrite files that somac did not write.")
    ] = False,
    with_compiler: Annotated[
        bool, typer.Option("--eval", help="Include the compiler, which `soma eval` needs.")
    ] = False,
    backend: Annotated[
        str | None,
        typer.Option(help="Vendor only this backend: single, cluster or postgres."),
    ] = None,
    verify: Annotated[
        bool, typer.Option("--verify", help="Certify all properties, not only required proofs.")
    ] = False,
) -> None:
    """Compile a program to an installable Python package."""
    if runtime not in ("vendored", "shared"):
        raise typer.BadParameter("must be 'vendored' or 'shared'", param_hint="--runtime")
    if backend not in (None, *BACKENDS):
        raise typer.BadParameter(f"must be one of {', '.join(BACKENDS)}", param_hint="--backend")
    if backend is not None and runtime == "shared":
        raise typer.BadParameter("cannot be used with --runtime shared", param_hint="--backend")
    _done(
        build_package(
            program_path(file),
            out,
            package,
            runtime == "shared",
            force,
            with_compiler,
            backend,
            verify,
        )
    )


@app.command()
def deploy(
    kind: Annotated[str, typer.Argument(help="docker, compose, kubernetes or systemd.")],
    file: File = None,
    out: Annotated[
        str | None, typer.Option("-o", "--out", metavar="DIR", help="Default: next to the program.")
    ] = None,
    force: Annotated[bool, typer.Option("--force", help="Replace edited files, too.")] = False,
    postgres: Annotated[
        bool, typer.Option("--postgres", help="Stateless nodes with their data in PostgreSQL.")
    ] = False,
    extras: Annotated[
        bool, typer.Option("--extras", help="Also write alert rules, and systemd's backup timer.")
    ] = False,
) -> None:
    """Generate files for Docker, Kubernetes or systemd."""
    _done(write_deployment(kind, program_path(file), out, force, postgres, extras))


@app.command()
def explain(
    code: Annotated[
        str,
        typer.Argument(
            help="A diagnostic (E012), a name (split, require, File, rate_limit, serve.port),"
            " a topic (pagination), or a line with a query or a page (app.cell:41)."
            " The topic 'manual' lists the pages.",
            autocompletion=explain_topics,
        ),
    ],
    words: Annotated[
        list[str] | None, typer.Argument(help="The further words of a topic.", show_default=False)
    ] = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print the plans as JSON.")] = False,
) -> None:
    """Look up a word in the manual, or show a query plan."""
    _done(explain_code(" ".join([code, *(words or ())]), as_json))


@app.command()
def language() -> None:
    """Print the language on one page, as Markdown."""
    _done(print_language())


@app.command()
def new(
    name: Annotated[str, typer.Argument(help="Directory to create.", show_default=False)],
    template: Annotated[
        str,
        typer.Option(
            "-t",
            "--template",
            help="service, product, queue or cluster.",
            autocompletion=starter_names,
        ),
    ] = "service",
    source: Annotated[
        str,
        typer.Option(
            "--from",
            metavar="DATABASE",
            help="An SQLite file or PostgreSQL URL, whose tables become slots.",
            show_default=False,
        ),
    ] = "",
    schemas: Annotated[
        list[str] | None,
        typer.Option("--schema", metavar="NAME", help="Adopt only this schema; repeatable."),
    ] = None,
    tables: Annotated[
        list[str] | None,
        typer.Option("--table", metavar="PATTERN", help="Adopt only these tables; repeatable."),
    ] = None,
    excluded: Annotated[
        list[str] | None,
        typer.Option("--exclude", metavar="PATTERN", help="Leave out these tables; repeatable."),
    ] = None,
) -> None:
    """Create a project from a template, or from an existing database."""
    if source and template != "service":
        raise typer.BadParameter("it cannot be combined with --from", param_hint="--template")
    selection = None
    if schemas or tables or excluded:
        if not source:
            raise typer.BadParameter("--schema, --table and --exclude need --from")
        selection = Selection(schemas or (), tables or (), excluded or ())
    _done(new_project(name, template, source, selection))


@app.command()
def repl() -> None:
    """Start an interactive session (:help lists its commands)."""
    _done(run_repl())


@app.command()
def access(
    file: File = None,
    write: Annotated[
        bool,
        typer.Option("--write", help="Record the table, so that wider access fails `verify`."),
    ] = False,
    check: Annotated[
        bool,
        typer.Option("--check", help="Only compare the program with the recorded table."),
    ] = False,
) -> None:
    """Show who can read and write each slot."""
    _done(show_access(program_path(file), write, check))


@app.command()
def words(
    args: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[FILE] [LANGUAGE]...",
            help="A program, and tags such as de or pt-BR (default: all in locale/).",
        ),
    ] = None,
) -> None:
    """Add a program's texts to its translation catalogues."""
    _done(update_catalogues(*split_words(args or [])))


@app.command()
def doc(
    file: File = None,
    out: Annotated[
        Path, typer.Option("-o", "--out", metavar="DIR", help="Output directory.")
    ] = Path("site"),
) -> None:
    """Generate HTML documentation for a program."""
    _done(document_program(program_path(file), out))


@app.command()
def openapi(
    file: File = None,
    out: Annotated[
        Path | None,
        typer.Option("-o", "--out", metavar="PATH", help="Output file (default: standard output)."),
    ] = None,
) -> None:
    """Write the OpenAPI document of a program."""
    _done(write_openapi(program_path(file), out))


@app.command()
def lsp() -> None:
    """Run the language server for an editor."""
    _done(serve_editor())


@app.command()
def top(address: HttpAddress, json: Json = False) -> None:
    """Monitor a node: calls, errors and stuck entities."""
    _done(top_and_show.top(address, json))


@app.command()
def show(
    address: HttpAddress,
    entity: Annotated[str, typer.Argument(metavar="ENTITY", help="The entity's id.")],
    json: Json = False,
) -> None:
    """Show an entity's state, history and valid transitions."""
    _done(top_and_show.show(address, entity, json))


bus = _group("bus", "Inspect the bus of a running node.")


@bus.command("tail")
@connects_to_node
def bus_tail(endpoint: NodeEndpoint, json: Json = False) -> None:
    """Print the messages that a node sends and receives."""
    _done(tail_bus(endpoint, json))


auth = _group("auth", "Manage API keys.")


@auth.command("new")
def auth_new(
    user: Annotated[
        str, typer.Argument(metavar="NAME", help="The user that the key authenticates.")
    ],
    role: Annotated[
        list[str] | None, typer.Option(metavar="ROLE", help="A role; may be repeated.")
    ] = None,
    keys: Annotated[
        Path | None, typer.Option(metavar="FILE", help="The key file named by [auth] keys.")
    ] = None,
    claims: Annotated[
        str | None, typer.Option(metavar="JSON", help="The key's claims, as an object.")
    ] = None,
) -> None:
    """Create an API key and print it once."""
    _done(new_key(user, role or [], keys, claims))


add_operator_commands(app)

FileDir = Annotated[
    Path | None,
    typer.Option(metavar="DIR", help="The streamed files (default: beside the export)."),
]


@app.command("backup-etcd")
def backup_etcd(
    program: Annotated[str, typer.Argument(metavar="FILE", help="The program of the service.")],
    data: Annotated[
        list[Path],
        typer.Option(metavar="DIR", help="A stopped node's data directory. Repeat it for each."),
    ],
    output: Annotated[
        Path, typer.Option("-o", "--output", metavar="FILE", help="The backup file to write.")
    ],
) -> None:
    """Write a backup of a service that ran on etcd with Soma 0.8 or older."""
    raise typer.Exit(back_up_etcd(program, data, output))


@app.command()
@has_bus_options
def export(
    connect: Connect,
    output: Annotated[
        str,
        typer.Option(
            "-o", "--output", metavar="PATH", help="A file, a directory for CSV, or a database URL."
        ),
    ],
    source: Annotated[
        str | None, typer.Argument(metavar="HOST:PORT", help="A node, or a backup file.")
    ] = None,
    form: Annotated[
        str,
        typer.Option(
            "--format",
            help="sqlite, jsonl, xlsx or csv (default: by the suffix).",
            show_default=False,
        ),
    ] = "",
    database: Databases = None,
    key_file: KeyFile = None,
    program: Annotated[
        str | None,
        typer.Option(metavar="FILE", help="The running program, which converts older rows."),
    ] = None,
    plain: Annotated[
        bool,
        typer.Option("--plain", help="Only the declared columns; in CSV, text exactly as it is."),
    ] = False,
    replace: Annotated[
        bool, typer.Option("--replace", help="Replace the exported tables in an SQLite file.")
    ] = False,
    schema: Annotated[
        str, typer.Option(metavar="NAME", help="The schema in PostgreSQL.", show_default=False)
    ] = "",
    file_dir: FileDir = None,
    source_tables: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="Fill the source's empty schema by source-tables.toml."),
    ] = None,
    timezone: Annotated[
        str, typer.Option(metavar="ZONE", help="The zone of the source's times without an offset.")
    ] = "",
) -> None:
    """Write a snapshot to SQLite, PostgreSQL, JSON Lines, a workbook or CSV."""
    if source is not None and source.startswith("postgres") and "://" in source:
        database, source = [source], None  # an error about the address would show the password
    origin: NodeEndpoint | DatabaseUrl | Path
    if source is None or database is not None:
        with usage_errors():
            origin = database_instead(database, "HOST:PORT", source)
    elif Path(source).is_file():
        origin = Path(source)
    elif ":" not in source:
        raise typer.BadParameter(f"'{source}' is neither a backup file nor a node's HOST:PORT")
    else:
        origin = connect(source)
    try:
        target = output_of(output)
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint="--output") from None
    options = ExportOptions(plain, replace, schema, file_dir, source_tables, timezone)
    _done(export_data(origin, target, form, key_file, program, options))


def _text(metavar: str, description: str, *names: str) -> object:
    return typer.Option(*names, metavar=metavar, help=description, show_default=False)


_Source = Annotated[
    str, typer.Argument(metavar="SOURCE", help="A file, a backup, or a PostgreSQL URL.")
]
_KeyColumns = Annotated[
    str, _text("COLUMNS", "The key's columns (default: primary key, key, id); a backup's key.")
]
_Where = Annotated[str, _text("CONDITION", "Recover a backup's rows, as in 'row.org == 7'.")]
_IgnoreHistory = Annotated[
    bool, typer.Option("--ignore-history", help="Recover rows as the backup has them.")
]
_UseHistory = Annotated[
    bool, typer.Option("--use-history", help="Use history even if related slots have none.")
]
_SameTenant = Annotated[
    bool, typer.Option("--same-tenant", help="Confirm that no new tenant has taken the key.")
]
_NewIds = Annotated[
    bool, typer.Option("--new-ids", help="Recover backfilled rows under newly drawn keys.")
]
_DateFormat = Annotated[
    list[str] | None, _text("[COLUMN=]FORMAT", "How dates are written, such as %d/%m/%Y.")
]
_Trim = Annotated[
    bool | None,
    typer.Option("--trim/--no-trim", help="Remove or keep padding and text marks in CSV cells."),
]
_Totals = Annotated[str | None, _text("ACTION", "For rows of totals: skip or keep.")]
_RepeatedHeader = Annotated[str | None, _text("ACTION", "For a repeated header: skip or keep.")]
_AcceptLoss = Annotated[
    list[str] | None, _text("COLUMN", "Allow a lossy conversion ('*': in all columns).")
]
_Existing = Annotated[
    str, _text("ACTION", "For stored rows: keep, replace, append, or mirror (also deletes).")
]
_DeferRules = Annotated[
    bool, typer.Option("--defer-rules", help="Validate rules only after the last row.")
]
_DryImport = Annotated[
    bool, typer.Option("--dry-run", help="Import into a temporary copy of the data.")
]


@app.command("import")
@connects_to_node
def import_data(
    endpoint: NodeEndpoint,
    source: _Source = "",
    into: Annotated[str, _text("SLOT", "The slot (default: named like the file or table).")] = "",
    key: _KeyColumns = "",
    where: _Where = "",
    tenant: Annotated[str, _text("KEY", "Recover all rows of a tenant from a backup.")] = "",
    ignore_history: _IgnoreHistory = False,
    use_history: _UseHistory = False,
    same_tenant: _SameTenant = False,
    new_ids: _NewIds = False,
    state: Annotated[str, _text("[MACHINE=]COLUMN", "The column of the entities' states.")] = "",
    field: Annotated[list[str] | None, _text("FIELD=COLUMN", "Read a field from a column.")] = None,
    query: Annotated[str, _text("SQL", "What to read from SQLite or PostgreSQL.")] = "",
    form: Annotated[str, _text("FORMAT", "csv, copy, jsonl or sqlite.", "--format")] = "",
    header: Annotated[str, _text("NAMES", "The columns of a file without a header.")] = "",
    separator: Annotated[str | None, _text("CHAR", "The separator of CSV.")] = None,
    encoding: Annotated[str | None, _text("NAME", "The encoding of the file.")] = None,
    decimal: Annotated[str | None, _text("CHAR", "The decimal sign of amounts.")] = None,
    skip: Annotated[int, _text("N", "The lines above the header.")] = 0,
    sheet: Annotated[str | None, _text("NAME", "The sheet of a workbook.")] = None,
    totals: _Totals = None,
    repeated_header: _RepeatedHeader = None,
    timezone: Annotated[str, _text("ZONE", "The zone of times that have none.")] = "",
    date_format: _DateFormat = None,
    json_column: Annotated[list[str] | None, _text("COLUMN", "A column of JSON text.")] = None,
    trim: _Trim = None,
    accept_loss: _AcceptLoss = None,
    existing: _Existing = "",
    discard_rehearsal: DiscardRehearsal = False,
    defer_rules: _DeferRules = False,
    skip_migrations: SkipMigrations = False,
    last_id: Annotated[int, _text("N", "Continue the slot's next_id() above N.")] = 0,
    dry_run: _DryImport = False,
    program: Annotated[str | None, _text("FILE", "The program, for a dry run or a backup.")] = None,
    key_file: KeyFile = None,
    file_dir: FileDir = None,
) -> None:
    """Load a database, a workbook, CSV, JSON Lines or rows of a backup into slots.

    In place of HOST:PORT, name the directory of a project that is not running.
    """
    csv = {"separator": separator, "encoding": encoding, "decimal": decimal, "skip": skip}
    csv |= {"sheet": sheet, "totals": totals, "repeated_header": repeated_header}
    storing = into, key, state, field or [], existing, defer_rules, last_id
    options = ImportOptions(
        *(source, form, query, header, csv, timezone, *storing),
        date_formats=date_format or [],
        json_columns=json_column or [],
        accepted_losses=accept_loss or [],
        trim=trim,
        discards_rehearsal=discard_rehearsal,
        where=where,
        tenant=tenant,
        ignores_history=ignore_history,
        uses_history=use_history,
        is_same_tenant=same_tenant,
        accepts_new_ids=new_ids,
        skips_migrations=skip_migrations,
        file_dir=file_dir,
    )
    if project := project_of(endpoint):
        program = program or entry_of(project)
    if is_backup(source):
        _done(recover_rows(endpoint, options, program_path(program), dry_run, key_file))
    else:
        _done(run_import(endpoint, options, program_path(program) if dry_run else None, key_file))


@app.command()
@connects_to_node
def purge(
    endpoint: NodeEndpoint,
    vacuum: Annotated[
        bool, typer.Option(help="Rewrite the PostgreSQL tables, which locks them.")
    ] = True,
) -> None:
    """Erase deleted data from all nodes, and release its space."""
    _done(purge_cluster(endpoint, vacuum))


@app.command()
def reshard(
    database: Databases = None,
    add: Annotated[
        list[str] | None, typer.Option(metavar="URL", help="An empty database to add.")
    ] = None,
    drain: Annotated[
        list[str] | None, typer.Option(metavar="SHARD", help="Number or URL of a shard to drain.")
    ] = None,
    accept_stale: Annotated[
        list[str] | None,
        typer.Option(metavar="SHARD", help="Use a shard although it is older than the others."),
    ] = None,
) -> None:
    """Add or drain a database of a sharded service while it runs."""
    with usage_errors():
        url = database_of(database)
    try:
        added = DatabaseUrl.of(add).all if add else ()
    except ValueError as error:
        raise typer.BadParameter(str(error)) from None
    if url is None:
        raise typer.BadParameter("pass each shard as --database URL, or in SOMA_DATABASE_URL")
    _done(run_resharding(url, added, drain or (), accept_stale or ()))


ConvertedSlots = Annotated[
    list[str] | None,
    typer.Option(metavar="SLOT", help="With --write: convert it although its type fits."),
]
BackfillSlots = Annotated[
    str | None,
    typer.Option(metavar="SLOT,…", help="With --write: backfill the first slot, using the others."),
]


@app.command()
@has_bus_options
def migrate(
    connect: Connect,
    old: Annotated[
        str | None,
        typer.Argument(
            metavar="OLD",
            help="The deployed .cell file or git revision, a data directory, a backup, a node's "
            "HOST:PORT, or a PostgreSQL URL (those of shards separated by spaces). "
            "Default: the schema file and HEAD.",
        ),
    ] = None,
    new: Annotated[
        str | None,
        typer.Argument(metavar="NEW", help="The new .cell file. Default: the project's entry."),
    ] = None,
    check: Annotated[
        bool, typer.Option("--check", help="Report what would change, and what is missing.")
    ] = False,
    write: Annotated[
        bool, typer.Option("--write", help="Write the missing migrations and the schema file.")
    ] = False,
    replace: Annotated[
        bool, typer.Option("--replace", help="With --write: rewrite those that OLD lacks.")
    ] = False,
    convert: ConvertedSlots = None,
    backfill: BackfillSlots = None,
    draft: Annotated[
        bool, typer.Option("--draft", help="Print the declarations and migrations to write.")
    ] = False,
    json: Json = False,
    key_file: KeyFile = None,
    require_rolling: Annotated[
        bool, typer.Option("--require-rolling", help="Fail if the deploy needs downtime.")
    ] = False,
    rollback: Annotated[
        bool, typer.Option("--rollback", help="Check a return to NEW, which has run before.")
    ] = False,
) -> None:
    """Write a schema migration, or check one against stored data."""
    checks = check or draft or require_rolling or rollback
    if (write and (checks or json)) or (not write and (replace or convert or backfill)):
        raise typer.BadParameter(
            "--write takes only --replace, --convert, --backfill and --key-file"
        )
    program = program_path(None) if new is None else _new_version(new)
    if write:
        if old is not None and Path(old).resolve() == Path(program).resolve():
            raise typer.BadParameter("OLD is the new program itself: omit it, or pass HEAD")
        with _previous_version(old, program, connect) if old else nullcontext() as named:
            _note_unmerged(old, named, program)
            slots = backfill.split(",") if backfill else []
            arguments = named, program, key_file, convert or (), replace, slots
            _done(with_deep_stack(lambda: write_migrations(*arguments)))
    form: Form = "json" if json else "draft" if draft else "text"
    if old is None and checks and not (draft or rollback) and schema_path(program).exists():
        _done(with_deep_stack(lambda: check_project(program, form, require_rolling)))
    with _previous_version(old, program, connect) as source:
        flags = checks, require_rolling, rollback, _note_unmerged(old, source, program)
        _done(check_migration(source, program, form, key_file, *flags))


def _new_version(new: str) -> str:
    """Return the NEW of `soma migrate`, which cannot be a git revision."""
    if not Path(new).exists() and is_revision(new, MANIFEST):
        raise typer.BadParameter(f"NEW is a file: run `git switch --detach {new}`, and omit NEW")
    return new


def _note_unmerged(old: str | None, source: object, program: str) -> bool:
    """Say so if OLD is a revision of another branch, whose additions look like removals here."""
    is_checked_out = isinstance(source, Path) and source != Path(old or "")
    if old and is_checked_out and has_unmerged_commits(old, program):
        print_stderr(f"~ {old} has commits that this branch lacks: merge it before you compare")
        return True
    return False


def _previous_version(
    old: str | None, program: str, connect: Connect
) -> AbstractContextManager[Path | NodeEndpoint | DatabaseUrl]:
    """Return the OLD of `soma migrate`. A file takes precedence over a git revision."""
    if old is None:
        if not is_revision("HEAD", program):
            raise typer.BadParameter("there is no git commit to compare with: pass OLD and NEW")
        return checked_out("HEAD", program)
    if old.startswith("postgres") and "://" in old:
        with usage_errors():
            return nullcontext(database_instead(old.split(), "OLD", None))
    if not Path(old).exists() and is_revision(old, program):
        return checked_out(old, program)
    if ("://" in old or old.rpartition(":")[2].isdigit()) and not Path(old).exists():
        return nullcontext(connect(old))
    return nullcontext(Path(old))
