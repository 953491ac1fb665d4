"""The commands, as Typer sees them. Each imports what it needs when it is called."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from .. import __version__
from .help_groups import GroupedCommands
from .node_commands import BusAddress, Json, SecretFile, TlsCa, TlsCert, TlsKey, auth, bus, calls
from .process_setup import exit_code
from .shell_completion import (
    ServeCommand,
    cell_files,
    explain_topics,
    handlers,
    programs_or_handlers,
    starter_names,
)
from .source_discovery import program_path, program_paths, split_words

app = typer.Typer(
    name="soma",
    cls=GroupedCommands,
    help="Soma: check, run, test, serve and build cells.",
    no_args_is_help=True,
    rich_markup_mode=None,
    pretty_exceptions_enable=False,
    context_settings={"help_option_names": ["-h", "--help"]},
)

File = Annotated[
    str | None,
    typer.Argument(
        metavar="FILE",
        help="The .cell file (in a project: the entry of soma.toml).",
        show_default=False,
        autocompletion=cell_files,
    ),
]
Files = Annotated[
    list[str] | None,
    typer.Argument(metavar="FILE...", show_default=False, autocompletion=cell_files),
]


def invoke(argv: list[str]) -> int:
    """Runs one command line; misuse prints a usage line and gives 2."""
    command = typer.main.get_command(app)
    try:
        code = command.main(args=argv, prog_name="soma", standalone_mode=True)
    except SystemExit as leaving:
        return exit_code(leaving)
    return code if isinstance(code, int) else 0


def _done(code: int) -> None:
    raise typer.Exit(code)


def _version(wanted: bool) -> None:
    if wanted:
        typer.echo(f"soma {__version__}")
        _done(0)


@app.callback()
def options(
    version: Annotated[
        bool, typer.Option("--version", callback=_version, is_eager=True, help="Print the version.")
    ] = False,
    stdlib: Annotated[
        str, typer.Option(help="Accepted and not needed: the properties are built in.", hidden=True)
    ] = "",
) -> None:
    """Soma: check, run, test, serve and build cells."""


@app.command()
def run(
    file: Annotated[
        str | None,
        typer.Argument(
            metavar="FILE",
            help="The .cell file (in a project: the entry of soma.toml).",
            show_default=False,
            autocompletion=programs_or_handlers,
        ),
    ] = None,
    args: Annotated[
        list[str] | None,
        typer.Argument(
            help="Arguments; negative ones after --.",
            autocompletion=handlers,
        ),
    ] = None,
    signal: Annotated[str | None, typer.Option(help="The handler to call.")] = None,
    record: Annotated[bool, typer.Option("--record", help="Append each call to a log.")] = False,
    jit: Annotated[bool, typer.Option("--jit", hidden=True)] = False,
) -> None:
    """Call a handler and print its result."""
    from .run import run_program

    program, words = split_words([*([] if file is None else [file]), *(args or [])])
    _done(run_program(program, words, signal, record))


@app.command()
def replay(
    file: File = None,
    log: Annotated[
        str | None, typer.Option(metavar="LOG", help="The log (default: FILE's, .somalog).")
    ] = None,
    at: Annotated[
        int | None, typer.Option(metavar="MS", help="Only calls up to that Unix time.")
    ] = None,
) -> None:
    """Run recorded calls again on empty memory and compare their results."""
    from .replay import replay_log

    _done(replay_log(program_path(file), log, at))


@app.command()
def check(file: File = None, json: Json = False) -> None:
    """Report everything that is wrong with a program."""
    from .check import check_program

    _done(check_program(program_path(file), json))


@app.command()
def fix(file: File = None, json: Json = False) -> None:
    """Repair in place what needs no judgement, and check again."""
    from .fix import fix_program

    _done(fix_program(program_path(file), json))


@app.command()
def fmt(
    paths: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[PATH]...",
            help="Files, folders, or - for standard input (default: this folder).",
            show_default=False,
            autocompletion=cell_files,
        ),
    ] = None,
    check: Annotated[
        bool,
        typer.Option("--check", help="Write nothing; 1 and their names if files would change."),
    ] = False,
) -> None:
    """Lay programs out in the one style."""
    from .fmt import format_paths

    _done(format_paths(paths or ["."], check))


@app.command()
def lint(file: File = None, json: Json = False) -> None:
    """Remark on style and on likely slips."""
    from .lint import lint_program

    _done(lint_program(program_path(file), json))


@app.command()
def verify(
    files: Files = None,
    json: Json = False,
    strict: Annotated[bool, typer.Option("--strict", help="Doubts fail, too.")] = False,
    explain: Annotated[int | None, typer.Option(metavar="N", help="Tell problem N.")] = None,
    full: Annotated[bool, typer.Option("--full", help="Show every line.")] = False,
    emit_tests: Annotated[
        str | None, typer.Option(metavar="DIR", help="Write a test per counter-example.")
    ] = None,
    deep: Annotated[bool, typer.Option("--deep", help="Try calls on data all night.")] = False,
) -> None:
    """Prove properties of lifecycles, handlers and distribution."""
    from .verify import Wanted, verify_files

    _done(verify_files(program_paths(files), Wanted(json, strict, full, explain, emit_tests, deep)))


@app.command()
def test(
    file: File = None,  # noqa: PT028
    seed: Annotated[
        int | None, typer.Option(help="Repeat the samples of property tests that a run tells of.")
    ] = None,  # noqa: PT028
    only: Annotated[
        str, typer.Option("--filter", metavar="NAME", help="Only test cells with that in the name.")
    ] = "",  # noqa: PT028
    junit: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Write the results as JUnit XML, too.")
    ] = None,  # noqa: PT028
    watch: Annotated[
        bool, typer.Option("-w", "--watch", help="Run again after each change.")
    ] = False,  # noqa: PT028
) -> None:
    """Run the test cells of a program."""
    from .run import CellTestOptions, test_program, watch_tests

    tests = CellTestOptions(program_path(file), seed, only, junit)
    _done(watch_tests(tests) if watch else test_program(tests))


@app.command(
    cls=ServeCommand,
    context_settings={"allow_extra_args": True, "ignore_unknown_options": True},
    add_help_option=False,
)
def serve(context: typer.Context) -> None:
    """Serve a program over HTTP (serve FILE --help lists the options)."""
    from .serve import serve as start

    _done(start(context.args))


@app.command()
def simulate(
    file: File = None,
    nodes: Annotated[int, typer.Option(help="How many nodes.")] = 5,
    seed: Annotated[int, typer.Option(help="What decides everything in a run.")] = 1,
    seeds: Annotated[int, typer.Option(help="How many runs, with consecutive seeds.")] = 1,
    minutes: Annotated[float, typer.Option(help="Virtual minutes of a run.")] = 10.0,
    faults: Annotated[
        str, typer.Option(help="Kinds of faults, with commas; or all, or none.")
    ] = "partition,crash,skew",
    calls: Annotated[int, typer.Option(help="How many calls clients make in a run.")] = 300,
    only: Annotated[
        str, typer.Option(metavar="PICKS", help="Only these faults and calls: f0,f3,c5-9.")
    ] = "",
    trace: Annotated[bool, typer.Option("--trace", help="Print all that happens.")] = False,
    history: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Write what clients asked and were told.")
    ] = None,
) -> None:
    """Run a program on many simulated nodes under faults, and check its promises."""
    from .simulate import Wanted, simulate_program

    program = program_path(file)
    wanted = Wanted(program, nodes, seed, seeds, minutes, faults, calls, only, trace, history)
    _done(simulate_program(wanted))


@app.command()
def build(
    file: File = None,
    out: Annotated[str, typer.Option("-o", "--out", help="The folder to write.")] = "dist",
    package: Annotated[
        str | None, typer.Option(help="Name of the Python package (default: the file's stem).")
    ] = None,
    runtime: Annotated[
        str, typer.Option(help="vendored: inside the package; shared: an installed somart.")
    ] = "vendored",
    force: Annotated[
        bool, typer.Option("--force", help="Overwrite files that somac did not write.")
    ] = False,
) -> None:
    """Compile a program to an installable Python package."""
    from .build import build_package

    if runtime not in ("vendored", "shared"):
        raise typer.BadParameter("is 'vendored' or 'shared'", param_hint="--runtime")
    _done(build_package(program_path(file), out, package, runtime == "shared", force))


@app.command()
def deploy(
    kind: Annotated[str, typer.Argument(help="docker, compose, kubernetes or systemd.")],
    file: File = None,
    out: Annotated[
        str | None, typer.Option("-o", "--out", metavar="DIR", help="Beside the program otherwise.")
    ] = None,
    force: Annotated[bool, typer.Option("--force", help="Replace edited files, too.")] = False,
) -> None:
    """Write the files for Docker, Kubernetes or systemd."""
    from .deploy import deploy

    _done(deploy(kind, program_path(file), out, force))


@app.command()
def parse(
    files: Files = None,
) -> None:
    """Say for each file whether it is well-formed."""
    from .check import parse_files

    _done(parse_files(program_paths(files)))


@app.command()
def ast(file: File = None) -> None:
    """Print the syntax tree."""
    from .inspect_commands import show_tree

    _done(show_tree(program_path(file)))


@app.command()
def tokens(file: File = None) -> None:
    """Print the tokens."""
    from .inspect_commands import show_tokens

    _done(show_tokens(program_path(file)))


@app.command()
def describe(file: File = None) -> None:
    """Print cells, handlers, slots and machines as JSON."""
    from .inspect_commands import show_description

    _done(show_description(program_path(file)))


@app.command()
def props() -> None:
    """List the memory properties and their rules."""
    from .inspect_commands import show_properties

    _done(show_properties())


@app.command()
def explain(
    code: Annotated[
        str,
        typer.Argument(
            help="A diagnostic (E012), a builtin (split), a line that reads slots (app.cell:41).",
            autocompletion=explain_topics,
        ),
    ],
) -> None:
    """Explain a diagnostic, a builtin, or how a line reads memory."""
    from .inspect_commands import explain_code

    _done(explain_code(code))


@app.command()
def init(name: Annotated[str | None, typer.Argument(show_default=False)] = None) -> None:
    """Start a project: soma.toml and main.cell."""
    from .init import init_project

    _done(init_project(name))


@app.command()
def new(
    name: Annotated[str, typer.Argument(help="The folder to make.", show_default=False)],
    template: Annotated[
        str,
        typer.Option(
            "-t", "--template", help="service, queue or cluster.", autocompletion=starter_names
        ),
    ] = "service",
) -> None:
    """Start a project from a program that works: a service, a queue, a cluster."""
    from .new import new_project

    _done(new_project(name, template))


@app.command()
def repl() -> None:
    """Try expressions, statements and cells; :help tells more."""
    from .repl import repl as start

    _done(start())


@app.command()
def doc(
    file: File = None,
    out: Annotated[
        Path, typer.Option("-o", "--out", metavar="DIR", help="The folder to write.")
    ] = Path("site"),
) -> None:
    """Write a page about a program: handlers, memory, lifecycles, comments."""
    from .doc import document_program

    _done(document_program(program_path(file), out))


@app.command()
def lsp() -> None:
    """Speak the Language Server Protocol with an editor."""
    from ..lsp.server import serve as start

    _done(start())


HttpAddress = Annotated[str, typer.Argument(metavar="HOST:PORT", help="A node, by HTTP.")]


@app.command()
def top(address: HttpAddress, json: Json = False) -> None:
    """Show what a running node does, what is stuck and what fails, until Ctrl-C."""
    from .top_and_show import top

    _done(top(address, json))


@app.command()
def show(
    address: HttpAddress,
    entity: Annotated[str, typer.Argument(metavar="ENTITY", help="Its id.")],
    json: Json = False,
) -> None:
    """Show where an entity is, how it came there, and where it may go."""
    from .top_and_show import show

    _done(show(address, entity, json))


app.add_typer(bus, name="bus")
app.add_typer(auth, name="auth")
app.add_typer(calls, name="calls")

cluster = typer.Typer(no_args_is_help=True, help="Look at a running cluster, and operate it.")
app.add_typer(cluster, name="cluster")


@cluster.callback()
def cluster_options() -> None:
    """Look at a running cluster, and operate it."""


@cluster.command("status")
def cluster_status(
    address: BusAddress,
    secret_file: SecretFile = None,
    tls_cert: TlsCert = None,
    tls_key: TlsKey = None,
    tls_ca: TlsCa = None,
    json: Json = False,
) -> None:
    """Print the members, and how far they are, as one node sees them."""
    from .bus_client import NodeEndpoint
    from .cluster import show_status

    _done(show_status(NodeEndpoint(address, secret_file, (tls_cert, tls_key, tls_ca)), json))


@cluster.command("remove")
def cluster_remove(
    address: BusAddress,
    member: Annotated[str, typer.Argument(metavar="ID", help="A member that is dead or left.")],
    secret_file: SecretFile = None,
    tls_cert: TlsCert = None,
    tls_key: TlsKey = None,
    tls_ca: TlsCa = None,
) -> None:
    """Take a member that will not come back out of the ring."""
    from .bus_client import NodeEndpoint
    from .cluster import run_admin_command

    _done(
        run_admin_command(
            NodeEndpoint(address, secret_file, (tls_cert, tls_key, tls_ca)), "remove", member
        )
    )


@cluster.command("recover")
def cluster_recover(
    address: BusAddress,
    lost: Annotated[
        list[str] | None, typer.Option(metavar="ID", help="A member that is gone for good.")
    ] = None,
    secret_file: SecretFile = None,
    tls_cert: TlsCert = None,
    tls_key: TlsKey = None,
    tls_ca: TlsCa = None,
) -> None:
    """Go on with one node when the majority is gone for good. Without --lost: say what is lost."""
    from .bus_client import NodeEndpoint
    from .cluster import run_admin_command

    door = NodeEndpoint(address, secret_file, (tls_cert, tls_key, tls_ca))
    _done(run_admin_command(door, "recover", ",".join(lost or [])))


@cluster.command("leave")
def cluster_leave(
    address: BusAddress,
    secret_file: SecretFile = None,
    tls_cert: TlsCert = None,
    tls_key: TlsKey = None,
    tls_ca: TlsCa = None,
) -> None:
    """Have a node stop, and leave its cluster for good."""
    from .bus_client import NodeEndpoint
    from .cluster import run_admin_command

    _done(
        run_admin_command(NodeEndpoint(address, secret_file, (tls_cert, tls_key, tls_ca)), "leave")
    )


@app.command()
def backup(
    address: BusAddress,
    output: Annotated[
        str, typer.Option("-o", "--output", metavar="FILE", help="Where to write it.")
    ],
    secret_file: SecretFile = None,
    tls_cert: TlsCert = None,
    tls_key: TlsKey = None,
    tls_ca: TlsCa = None,
) -> None:
    """Write the memory of a running node, as it is at one commit, to a file."""
    from .backup import back_up
    from .bus_client import NodeEndpoint

    _done(back_up(NodeEndpoint(address, secret_file, (tls_cert, tls_key, tls_ca)), output))


@app.command()
def restore(
    file: Annotated[str, typer.Argument(metavar="FILE", help="What `backup` has written.")],
    data: Annotated[str, typer.Option(metavar="DIR", help="The folder to make, or an empty one.")],
) -> None:
    """Make a fresh data directory of a backup: a node on it founds a cluster."""
    from .backup import restore_data

    _done(restore_data(file, data))


@app.command()
def migrate(
    old: Annotated[str, typer.Argument(metavar="OLD", help="The .cell file that runs.")],
    new: Annotated[str, typer.Argument(metavar="NEW", help="The .cell file that shall run.")],
    check: Annotated[bool, typer.Option("--check", help="Say what would change.")] = False,
    json: Json = False,
) -> None:
    """Say what of the data a new version would orphan or read wrongly."""
    from .migrate import check_migration

    _done(check_migration(old, new, check, json))
