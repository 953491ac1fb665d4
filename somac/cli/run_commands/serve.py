"""`soma serve`: runs a node for a program compiled in memory, with a built node's options."""

from __future__ import annotations

import gc
import os
from argparse import ArgumentParser
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from ..base.source_discovery import stored_program


def serve_parser() -> ArgumentParser:
    """Return the node's argument parser, extended with FILE and `--watch`."""
    from somart.core.node.options import make_parser

    parser = make_parser("soma serve", "Serve a program over HTTP until it is stopped.")
    about = "the .cell file (in a project: the entry of soma.toml)"
    parser.add_argument("file", metavar="FILE", nargs="?", help=about)
    parser.add_argument(
        "-w", "--watch", action="store_true", help="restart when a source file changes"
    )
    return parser


def _child_words(words: Sequence[str], databases: Sequence[str] | None) -> list[str]:
    """Return the arguments of a watched server. Database URLs move to its environment."""
    from somart.core.node.database_url import VARIABLE

    dropped = {"-w", "--watch"}
    if databases and all(databases):  # any user of the machine can read a process's arguments
        os.environ[VARIABLE] = " ".join(databases)
        dropped |= {"--database", *databases, *(f"--database={url}" for url in databases)}
    return [word for word in words if word not in dropped]


def serve(words: Sequence[str]) -> int:
    """Run `soma serve FILE [options]` until a signal stops it. Usage errors exit with 2."""
    gc.disable()  # imported objects are never freed, so collecting during imports wastes time
    try:
        from somart.core.node.options import options_of
        from somart.core.node.process import serve_program

        from ..pipeline.compile_cache import inherited_program, load_compiled
        from .port_handover import inherit_port
    finally:
        gc.enable()
    parser = serve_parser()
    found = parser.parse_args(list(words))
    path = stored_program(found.file)
    if found.watch:
        from .serve_reload import serve_watching

        return serve_watching(path, _child_words(words, found.database))
    program = inherited_program() or load_compiled(path)
    if program is None:
        return 1
    spec = program.spec()
    options = options_of(parser, found, Path(program.static).resolve(), spec.manifest)
    if frontend := spec.manifest.serve.frontend:
        options = replace(options, frontend_root=(Path(path).parent / frontend).resolve())
    inherit_port(options.host, options.port)
    return serve_program(spec, options)
