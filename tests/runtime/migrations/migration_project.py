"""A project whose one file is edited in place, and whose migrations `soma migrate` writes."""

import re
import shutil
from contextlib import contextmanager

import trio

from somac.check import check
from somac.cli.pipeline.compile_pipeline import compile_in_memory, read_runnable
from somac.frontend.diagnostics import Severity
from somac.load import load
from somac.manifest import Manifest
from somart import App
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.migrations.runner import run_pending
from somart.core.schema.start import check_schema_blocking
from tests.support.commands import soma_exit_code

HOLE = re.compile(r'todo\(\s*"[^"]*",?\s*\)')


class Project:
    def __init__(self, root, capsys, text):
        self.root, self._capsys = root, capsys
        self.main = root / "app" / "main.cell"
        self.main.parent.mkdir(parents=True)
        (root / "app" / "soma.toml").write_text('[package]\nname = "shop"\n')
        self.main.write_text(text)
        self.deploy()

    def deploy(self):
        """Make the current version the previous one."""
        shutil.rmtree(self.root / "old", ignore_errors=True)
        shutil.copytree(self.root / "app", self.root / "old")

    def edit(self, changes, path=None):
        path = path or self.main
        text = path.read_text()
        for old, new in changes.items():
            assert old in text, (old, text)
            text = text.replace(old, new)
        path.write_text(text)

    def soma(self, *words):
        code = soma_exit_code(*words)
        return code, "".join(self._capsys.readouterr()).replace(f"{self.root}/app/", "")

    def write(self, *options, old=None, code=0):
        old = old or self.root / "old" / "main.cell"
        result = self.soma("migrate", "--write", old, self.main, *options)
        assert result[0] == code, result[1]
        return result[1]

    @property
    def files(self):
        return sorted(self.main.parent.glob("migrations/*.cell"))

    def fill(self, *values):
        """Replace the holes of the unfinished file."""
        path = next((x for x in self.files if HOLE.search(x.read_text())), self.files[-1])
        remaining, text = iter(values), path.read_text()
        assert len(HOLE.findall(text)) == len(values), text
        path.write_text(HOLE.sub(lambda _: next(remaining), text))

    def release(self, changes, *values):
        """Edit the program, write its migration with values for the holes, and deploy it."""
        self.edit(changes)
        self.write()
        self.fill(*values)
        self.deploy()

    def diagnostics(self):
        loaded = load(self.main)
        every = check(loaded.program, Manifest()) if loaded.program else loaded.diagnostics
        return [d for d in every if d.severity is not Severity.NOTE]

    def errors(self):
        return [d for d in self.diagnostics() if d.severity is Severity.ERROR]

    def spec(self):
        unit = read_runnable(str(self.main))
        assert unit, self._capsys.readouterr().err + "".join(f.read_text() for f in self.files)
        return compile_in_memory(unit)

    def migrations(self):
        return [m for cell in self.spec().all_cells for m in cell.soma_migrations or ()]

    @contextmanager
    def started(self, data="data", spec=None):
        """Start the program on some data, and yield a function that calls its handlers."""
        spec = spec or self.spec()
        with App(spec, StandaloneEngine(self.root / data)) as app:
            check_schema_blocking(app, print)

            def call(handler, *args):
                return app.call(spec.live[0].soma_name, handler, list(args))

            call.app = app
            call.finish = lambda: trio.run(run_pending, app, print)
            yield call


ROWS = """
cell Shop {
    memory { rows: Map<String, Row> [persistent] }
    on put(row: Map) { rows.set("k", from_json(to_json(row), Row)) }
    on show() { to_json(rows["k"]) }
}
"""
NESTED = r"""
cell type Part { a: Int, gone: Int? }
cell type Tree { children: List<Tree>, gone: Int? }
cell type Kind [tag("kind")] {
    variants { Plain = "plain", Boxed { a: Int, gone: Int? } = "boxed" }
}
cell type Pair { variants { Both(Part, Int), Neither } }
cell type Fixed {
    code: String [pattern("^[a-z]{2}$"), wire("Code")] = "ab"
    text: String = "{{x}}\r"
    price: Decimal [ge(0.5)] = decimal("1.50")
    pair: Pair = Neither
    day: Date = "2028-02-29"
    sizes: List<Int [ge(1)]> = [1]
    raw: Bytes = bytes("a")
}
cell type Row { part: Part, maybe: Part?, parts: List<Part>, named: Map<String, Part>
    tree: Tree, kind: Kind, fixed: Fixed }
"""
