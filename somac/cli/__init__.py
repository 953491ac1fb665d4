"""The command line: the only part of somac that prints, exits or touches the file system.

`soma` and `somac` are the same program. Exit codes: 0 success, 1 a reported failure, 2 misuse of
the command line (spec 3 §10).
"""

from __future__ import annotations

import sys


def main() -> None:
    """The entry of the console scripts. Does not return."""
    from .process_setup import CliUsageError, exit_process, explain_failure, prepare_streams

    prepare_streams()
    try:
        code = run_command(sys.argv[1:])
    except KeyboardInterrupt:
        code = 130
    except CliUsageError:
        code = 2
    except Exception as error:
        code = explain_failure(error)
    exit_process(code)


def run_command(argv: list[str]) -> int:
    """Carries out one command line and returns its exit code.

    `check FILE`, `test FILE`, `verify FILE…`, `run FILE ARGS…` without options and `fmt`, the
    commands of scripts and editors, skip Typer: importing it costs more than checking a small
    program. So does `serve`, which has the options of a built node and reads them itself.
    """
    plain = not any(arg.startswith("-") for arg in argv)
    if plain and len(argv) >= 2 and argv[0] == "run":
        from .run import run_program
        from .source_discovery import split_words

        return run_program(*split_words(argv[1:]))
    if argv[:1] == ["check"] and len(argv) == 2 and plain:
        from .check import check_program

        return check_program(argv[1])
    if argv[:1] == ["test"] and len(argv) == 2 and plain:
        from .run import CellTestOptions, test_program

        return test_program(CellTestOptions(argv[1]))
    if plain and len(argv) >= 2 and argv[0] == "verify":
        from .verify import Wanted, verify_files

        return verify_files(argv[1:], Wanted())
    if argv[:1] == ["fmt"] and all(arg in ("--check", "-") or arg[:1] != "-" for arg in argv):
        from .fmt import format_paths

        return format_paths([a for a in argv[1:] if a != "--check"] or ["."], "--check" in argv)
    if argv[:1] == ["serve"] and "--" not in argv:
        from .process_setup import exit_code
        from .serve import serve

        try:
            return serve(argv[1:])
        except SystemExit as leaving:  # argparse has said why
            return exit_code(leaving)
    from .commands import invoke

    return invoke(argv)
