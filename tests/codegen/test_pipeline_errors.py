"""An error at run time is located at the stage of the pipeline that raised it."""

import subprocess
import sys

import pytest

PROGRAM = """cell A {
    memory { sizes: Map<String, Int> [persistent] }
    on run() [scan] {
        sizes.set("a", 1)
        sizes.set("b", 2)
        let result = %s
            |> filter(n => idiv(6, n - %d) != 0)
            |> map(n => idiv(6, n - %d) * 0 + n)
            |> map(n => idiv(6, n - %d))
            |> sum()
        result
    }
}
"""


@pytest.mark.slow
@pytest.mark.parametrize("source", ["range(1, 3)", "sizes.values"])
@pytest.mark.parametrize("failing", range(3))
def test_an_error_names_the_line_of_its_stage(tmp_path, source, failing):
    zeros = (2 if at == failing else 0 for at in range(3))
    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\nedition = "2028"\n')
    (tmp_path / "app.cell").write_text(PROGRAM % (source, *zeros))
    command = [sys.executable, "-m", "somac", "run", "app.cell"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=60)
    assert f"app.cell:{7 + failing}:16" in done.stderr
