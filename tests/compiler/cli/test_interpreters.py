"""The main commands and deep recursion, with the lowest dependency versions that are allowed."""

import os
import subprocess
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.compiler.cli.environments import environment, lowest, requirements
from tests.support.nodes import Server
from tests.support.paths import ROOT

TOUR = """
cell Shop { face { signal add(id: String, n: Int)  signal names() }
    memory { orders: Map<String, Int> [persistent] }
    state order { initial: new  new -> paid }
    on add(id: String, n: Int) { orders.set(id, n) orders.get(id) }
    on pay(id: String) { transition(id, "paid") get_status(id) }
    on draw() { random(1000000) }
    on names() [scan] { orders.keys }
}
cell test Tests {
    test "adds" { assert add("a", 2) == 2 }
    property "rare" forall x: Int in 0..100000 count 500 ensures x % 100 != 7
}
"""

DEEP = """
cell Deep {
    on plain(n: Int) { if n == 0 { 0 } else { plain(n - 1) + 1 } }
    on mapped(n: Int) { if n == 0 { 0 } else { ([n] |> map(x => mapped(x - 1))).get(0) + 1 } }
    on kept(n: Int) { if n == 0 { true } else { len([n] |> filter(x => kept(x - 1))) == 1 } }
    on found(n: Int) { if n == 0 { 1 } else { [n] |> find(x => found(x - 1) != ()) } }
    on some(n: Int) { if n == 0 { true } else { [n] |> any(x => some(x - 1)) } }
    on each(n: Int) { if n == 0 { true } else { [n] |> all(x => each(x - 1)) } }
    on counted(n: Int) { if n == 0 { 1 } else { [n] |> count(x => counted(x - 1) == 1) } }
    on reduced(n: Int) { if n == 0 { 0 } else { [n] |> reduce(0, (a, x) => reduced(n - 1) + 1) } }
    on asked(n: Int) { if n == 0 { 0 } else { delegate("Deep", "asked", n - 1) + 1 } }
    on tried(n: Int) { if n == 0 { 0 } else { try { tried(n - 1) }.value + 1 } }
    on run() {
        print(plain(510), mapped(510), kept(510), found(510), some(510), each(510))
        print(counted(510), reduced(510), asked(510), tried(510))
    }
}
"""
DEEP_SAYS = "510 510 true 510 true true\n1 510 510 510\nnull\n"


@dataclass(frozen=True)
class Tour:
    """Runs Soma's commands under one interpreter, in one directory."""

    python: str
    folder: Path

    @property
    def variables(self) -> dict[str, str]:
        cache = str(self.folder / "cache")
        return {**os.environ, "PYTHONPATH": str(ROOT), "SOMA_CACHE_DIR": cache, "NO_COLOR": "1"}

    def soma(self, *args: str) -> tuple[int, str, str]:
        """Run a command and return its exit code, stdout and stderr."""
        done = subprocess.run(
            [self.python, "-X", "utf8", "-m", "somac", *args],
            cwd=self.folder,
            env=self.variables,
            capture_output=True,
            text=True,
            timeout=120,
        )
        return done.returncode, done.stdout, done.stderr

    def take(self) -> None:
        """Run each command once. A Python warning or a bug would show in the output."""
        (self.folder / "shop.cell").write_text(TOUR, "utf-8")
        (self.folder / "deep.cell").write_text(DEEP, "utf-8")
        assert self.soma("run", "deep.cell") == (0, DEEP_SAYS, "")
        assert self.soma("check", "shop.cell") == (0, "✓ All checks passed.\n", "")
        assert self.soma("run", "shop.cell", "add", "007", "3") == (0, "3\n", "")
        assert self.soma("run", "shop.cell", "--signal", "names") == (0, '["007"]\n', "")
        assert self.soma("run", "shop.cell", "ad")[0] == 2
        assert self.soma("check", "shop.cell", "--nope")[0] == 2
        self._test()
        assert "0 failures" in self.soma("verify", "shop.cell")[1]
        self._build_and_serve()

    def _test(self) -> None:
        code, out, err = self.soma("test", "shop.cell", "--seed", "1")
        assert code == 1
        assert '  ✗ property "rare" — FAILED with counter-example x = 11607\n' in out
        again, place = err.splitlines()
        assert again == "         again with: soma test --seed 1"
        assert place.startswith('shop.cell:12: property "rare" ')

    def _build_and_serve(self) -> None:
        (self.folder / "static").mkdir()
        (self.folder / "static" / "prices.json").write_text("[2]", "utf-8")
        assert self.soma("build", "shop.cell", "-o", "dist")[0] == 0
        server = Server([self.python, "-m", "shop"], self.folder / "dist", self.folder / "data")
        try:
            assert server.call("/add", {"id": "b", "n": 2}) == {"result": 2}
            assert server.call("/names") == ["b"]
            assert server.call("/static/prices.json") == [2]
        finally:
            assert server.stop() == 0


@pytest.mark.slow
def test_the_tour_with_the_lowest_versions(tmp_path: Path) -> None:
    Tour(str(environment(lowest(requirements()))), tmp_path).take()
