"""The two ways to run a generated service: from its source, and from a built package."""

import sys
import threading
import traceback
from dataclasses import replace
from io import StringIO

import trio

from somac.cli.run_commands.serve import serve_parser
from somart.core.executor.app import configured
from somart.core.node.options import options_of
from somart.core.node.process import ServerNode
from somart.core.node.shutdown_signals import ShutdownController
from somart.core.operations.access_log import ServerLog
from tests.support.processes import Process

TIMEOUT_SECONDS = 30
PACKAGE = "generated"


class _ObservedNode(ServerNode):
    async def _serve(self, app, *args):
        self.token = trio.lowlevel.current_trio_token()
        self.app = app
        await super()._serve(app, *args)


class SourceNode:
    """The node of `soma serve`, in a thread, which saves the imports of a new process."""

    def __init__(self, spec, overrides, arguments):
        parser = serve_parser()
        options = options_of(parser, parser.parse_args(arguments), None, spec.manifest)
        # A founder waits this long for members of a former cluster, and there are none.
        config = replace(options.cluster.config, dial_first_ms=10, dial_most_ms=10)
        options = replace(options, cluster=replace(options.cluster, config=config), **overrides)
        self._log, self._stopper = StringIO(), ShutdownController()
        self._has_failed = False
        self._node = _ObservedNode(configured(spec), options, ServerLog(False, False, self._log))
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    @property
    def app(self):
        return self._node.app

    def call(self, task, *args):
        """Return the result of `task(app, *args)`, which runs in the node's event loop."""
        return trio.from_thread.run(task, self.app, *args, trio_token=self._node.token)

    def _run(self):
        try:
            trio.run(self._node.run, self._stopper)
        except Exception:
            self._has_failed = True
            traceback.print_exc(file=self._log)

    def is_running(self):
        return self._thread.is_alive()

    def log(self):
        return self._log.getvalue()

    def interrupt(self):
        """Begin to shut down, so that `stop` ends the node without a grace period."""
        self._stopper.request()

    def stop(self):
        """Shut the node down, and return whether it ended without an error."""
        self._stopper.request()
        self._thread.join(TIMEOUT_SECONDS)
        return not (self._has_failed or self.is_running())


class PackageNode:
    """`python -m PACKAGE` in the output folder of `soma build`, with `SourceNode`'s interface."""

    def __init__(self, folder, log_file, arguments):
        command = [sys.executable, "-m", PACKAGE, "--quiet", *arguments]
        self._node = Process(command, PACKAGE, log_file, cwd=folder)

    def is_running(self):
        return self._node.is_running()

    def log(self):
        return self._node.log

    def stop(self):
        """Shut the node down, and return whether it ended without an error."""
        try:
            return self._node.stop(TIMEOUT_SECONDS) == 0
        finally:
            self._node.kill()
