"""A session in Neovim, set up as docs/reference/editors.md says."""

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from tests.support.paths import ROOT

SESSION = Path(__file__).parent / "neovim.lua"
NEWEST = (0, 12)  # needed for `vim.lsp.codelens.enable`; the rest works from 0.11
SHOP = """cell type Address {
    street: String
    town: String
}

cell Shop {
    memory {
        orders: Map<String, Map> [persistent]
    }

    state order {
        initial: open
        open -> paid -> shipped
    }

    // Takes an order from a customer.
    on buy(item: String) {
        let id = "o{next_id()}"
        orders.set(id, { item })
        shown(id)
    }

    on pay(id: String) {
        transition(id, "paid")
    }

    on shown(id: String) {
        { order: orders.get(id), status: get_status(id) }
    }
}
"""


def blocks(language: str) -> list[str]:
    """Return the code blocks in the Neovim section of docs/reference/editors.md."""
    text = (ROOT / "docs" / "reference" / "editors.md").read_text("utf-8")
    part = text.partition("\n## Neovim\n")[2].partition("\n## ")[0]
    return re.findall(rf"```{language}\n(.*?)```", part, re.DOTALL)


def version() -> tuple[int, ...]:
    """Return the installed Neovim version, or (0,) if there is none."""
    if shutil.which("nvim") is None:
        return (0,)
    told = subprocess.run(["nvim", "--version"], capture_output=True, text=True, check=True).stdout
    return tuple(map(int, re.findall(r"\d+", told.split("\n")[0])))


@pytest.fixture
def home(tmp_path: Path) -> Path:
    """Create a home directory with only the documented configuration."""
    if version() < NEWEST or shutil.which("cc") is None:
        pytest.skip("no Neovim 0.12 or no C compiler here")
    config = tmp_path / ".config" / "nvim"
    config.mkdir(parents=True)
    (config / "init.lua").write_text("\n".join(blocks("lua")), "utf-8")
    for commands in blocks("sh"):
        subprocess.run(["sh", "-ec", commands], cwd=ROOT, env=surroundings(tmp_path), check=True)
    return tmp_path


def surroundings(home: Path) -> dict[str, str]:
    kept = {key: value for key, value in os.environ.items() if not key.startswith("XDG_")}
    path = f"{Path(sys.executable).parent}{os.pathsep}{kept['PATH']}"
    return kept | {"HOME": str(home), "PATH": path, "REPORT": str(home / "report.json")}


def session(home: Path) -> dict[str, Any]:
    program = home / "shop.cell"
    program.write_text(SHOP, "utf-8")
    done = subprocess.run(
        ["nvim", "--headless", "-n", "-i", "NONE", "-S", str(SESSION), str(program)],
        env=surroundings(home),
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=300,
        check=False,
    )
    assert (home / "report.json").exists(), done.stderr
    seen: dict[str, Any] = json.loads((home / "report.json").read_text("utf-8"))
    assert "problem" not in seen, seen["problem"]
    return seen


@pytest.mark.slow
def test_writing_a_program_in_neovim(home: Path) -> None:
    """Uses one session, because starting a server per request would dominate the time."""
    seen = session(home)
    assert (seen["colours"], seen["captures"]) == (True, ["keyword"])
    assert (seen["error"].split(" (")[0], seen["error_line"]) == ("undefined function: shwon", 20)
    assert "Takes an order from a customer." in seen["hover"]
    assert "writes orders" in seen["hover"]
    assert seen["states"] == ["open", "paid", "shipped"]
    assert {"get", "set", "delete"} <= set(seen["operations"])
    assert seen["fields"] == ["street", "town"]
    assert "to_string" in seen["builtins"]
    assert seen["definition"].strip() == "on shown(id: String) {"
    assert seen["references"] == [8, 19, 28]
    assert [name.split()[-1] for name in seen["symbols"]] == [
        *("Address", "Shop", "orders", "order", "buy", "pay", "shown"),
    ]
    assert seen["lenses"] == [
        "transitions to paid",
        "writes orders · calls next_id",
        "reads orders",
    ]
    assert seen["formatted"]
    assert seen["text"] == SHOP.replace("shown(", "present(").rstrip("\n")
