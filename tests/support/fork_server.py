"""Imports Soma once, and forks a process for each request of `forked.py` on standard input."""

import atexit
import gc
import json
import os
import pkgutil
import random
import runpy
import socket
import sys
import tempfile
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from types import ModuleType

REQUEST_BYTES = 1 << 18
LIBRARIES = ("black", "httpcore", "httpx", "jinja2", "pytest", "rich.console", "rich.table")
RARELY_USED = ("somac.lsp", "somart.sim")


def preload(name):
    for module in pkgutil.iter_modules(getattr(import_module(name), "__path__", []), f"{name}."):
        if module.name not in RARELY_USED and not module.name.endswith("__main__"):
            preload(module.name)


def warm_up():
    """Build the parsers of commands and of programs, which take a third of a second per process."""
    from somac.cli.commands import root_command
    from somac.frontend.parser import parse
    from somac.frontend.source import Source

    root_command()
    for path in Path(sys.modules["somac"].__file__).parent.glob("starters/*/main.cell"):
        parse(Source(path.name, path.read_text("utf-8")))


def serve(channel):
    """Reply to each request with a process id. Only that process returns, with its request."""
    while True:
        request, streams, _, _ = socket.recv_fds(channel, REQUEST_BYTES, 3)
        if not request:
            os._exit(0)
        reader, writer = os.pipe()
        if (parent := os.fork()) == 0:  # it ends at once, so that the test adopts its child
            if (child := os.fork()) == 0:
                os.close(reader)
                os.close(writer)
                return json.loads(request), streams
            os.write(writer, b"%d" % child)
            os._exit(0)
        os.waitpid(parent, 0)
        for descriptor in (writer, *streams):
            os.close(descriptor)
        with open(reader, "rb") as pid:
            channel.send(pid.read())


def adopt_streams(streams):
    for number, name in enumerate(("stdin", "stdout", "stderr")):
        os.dup2(streams[number], number)
        os.close(streams[number])
        old = getattr(sys, name)
        buffering = 1 if name == "stderr" or old.write_through else -1  # as with PYTHONUNBUFFERED
        new = os.fdopen(number, old.mode, buffering, old.encoding, old.errors, "\n", closefd=False)
        setattr(sys, name, new)
        setattr(sys, f"__{name}__", new)


def run(option, target, *arguments):
    """Do what `python -m` or `python -c` does, and return the exit code."""
    sys.argv = [option, *arguments]
    sys.path.insert(0, os.getcwd())
    try:
        if option == "-m":
            runpy.run_module(target, run_name="__main__", alter_sys=True)
        else:
            module = sys.modules["__main__"] = ModuleType("__main__")
            exec(target, vars(module))
    except SystemExit as leaving:
        if not isinstance(leaving.code, int | None):
            raise
        return leaving.code or 0
    return 0


def main():
    code = None

    @atexit.register  # before all other handlers, so that it runs last
    def skip_teardown():
        """Freeing the preloaded modules would take longer than most commands."""
        if code is not None:
            with suppress(OSError, ValueError):
                sys.stdout.flush()
                sys.stderr.flush()
                os._exit(code)

    gc.disable()
    for name in LIBRARIES:
        import_module(name)
    preload("somart")
    preload("somac")
    warm_up()
    generators = [value for value in gc.get_objects() if type(value) is random.Random]
    gc.freeze()
    gc.enable()
    with socket.socket(fileno=os.dup(0)) as channel:
        (arguments, folder, environment), streams = serve(channel)
    adopt_streams(streams)
    os.chdir(folder)
    os.environ.clear()
    os.environ.update(environment)
    tempfile.tempdir = None
    for generator in generators:
        generator.seed()
    code = run(*arguments)
    sys.exit(code)


if __name__ == "__main__":
    main()
