"""A service in the test's process, with `soma import` and `soma export` on it."""

from functools import cache, partial

import trio

from somac.cli.data_commands.export import export_data
from somac.cli.data_commands.import_data import send_request
from somac.data.import_options import ImportOptions
from somac.data.importer import Importer
from somart import App
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.schema.start import check_schema_once
from somart.data_commands.row_import import import_rows
from somart.standalone.backup import standalone_backup
from tests.support.programs import compile_text

compiled = cache(compile_text)


class Service:
    def __init__(self, source, data=None, **engine):
        self.app = App(compiled(source), StandaloneEngine(data, **engine))
        self.lines = []

    def __call__(self, handler, *args):
        return trio.run(self.app.invoke, "Shop", handler, list(args))

    def command(self, command):
        return trio.run(import_rows, self.app, command, lambda _line: None)

    def load(self, source="", **options):
        """Import, and return the numbers of stored, unchanged and rejected rows."""
        send = partial(send_request, self.command)
        importer = Importer(ImportOptions(str(source), **options), send, self.lines.append)
        importer.run()
        self.comparisons = importer.comparisons
        self.progress = importer.progress
        return tuple(importer.counts[name] for name in ("stored", "unchanged", "rejected"))

    def export(self, path, form):
        trio.run(check_schema_once, self.app, self.lines.append)
        backup = path.with_suffix(".backup")
        chunks = trio.run(standalone_backup, self.app.spec, self.app.engine, "n1")
        backup.write_bytes(b"".join(chunks))
        assert export_data(backup, path, form, None, None) == 0
        return path
