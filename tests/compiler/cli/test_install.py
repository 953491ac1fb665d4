"""Installs built packages where there is no Soma, and Soma itself outside its checkout."""

import json
import re
import shutil
import subprocess
import sys
import tomllib
import venv
from pathlib import Path

import pytest

from somac.codegen.package import WRITTEN, PackageOptions, package_files
from somac.codegen.runtime_vendoring import REQUIREMENTS
from tests.compiler.cli.environments import installing, lowest, requirements
from tests.support.nodes import Server
from tests.support.paths import ROOT
from tests.support.programs import build_package

BASE = "{}.PROGRAM.cells[0].__mro__[-2]"  # the class Cell of a package's own runtime


def run(*command: str | Path, cwd: Path) -> str:
    done = subprocess.run(
        [str(part) for part in command], cwd=cwd, capture_output=True, text=True, timeout=300
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture(autouse=True)
def without_the_checkout(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("PYTHONPATH", raising=False)


@pytest.fixture(scope="module")
def environment(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Create a virtual environment without pip. The tests' own pip installs into it."""
    folder = tmp_path_factory.mktemp("environment") / "venv"
    venv.create(folder)
    return folder


def build(name: str, out: Path, *options: str) -> Path:
    source = str(ROOT / "examples" / name / "app.cell")
    build_package(source, out, *options)
    return out


def serves(command: list[str], folder: Path, path: str) -> None:
    server = Server(command, folder, folder / f"data-{Path(path).name}")  # one for each program
    try:
        assert server.call(path) == []
    finally:
        assert server.stop() == 0


@pytest.mark.slow
def test_two_packages_can_be_installed_together(environment: Path, tmp_path: Path) -> None:
    pricing = build("pricing", tmp_path / "pricing-dist")
    chat = build("chat", tmp_path / "chat-dist", "--package", "talk")
    programs = environment / ("Scripts" if sys.platform == "win32" else "bin")
    python = programs / "python"
    run(*installing(python), pricing, chat, cwd=tmp_path)
    for absent in ("somac", "somart"):
        missing = f"import importlib.util as u; assert u.find_spec('{absent}') is None"
        run(python, "-c", missing, cwd=tmp_path)
    serves([str(python), "-m", "app"], tmp_path, "/blotter")
    serves([str(programs / "pricing")], tmp_path, "/blotter")
    serves([str(programs / "chat")], tmp_path, "/history/tea")
    own = f"import app, talk; assert {BASE.format('app')} is not {BASE.format('talk')}"
    run(python, "-c", own, cwd=tmp_path)
    pip = (sys.executable, "-m", "pip", "--python", python)
    run(*pip, "uninstall", "--quiet", "--yes", "pricing", cwd=tmp_path)
    gone = "import importlib.util as u; assert u.find_spec('app') is None; import talk"
    run(python, "-c", gone, cwd=tmp_path)
    serves([str(python), "-m", "talk"], tmp_path, "/room_list")


def installed_by_pip(dist: Path) -> set[str]:
    place = dist.with_name("venv")
    venv.create(place)
    run(*installing(place / "bin" / "python"), "--no-deps", dist, cwd=place)
    (site,) = place.glob("lib/*/site-packages")
    return {str(path.relative_to(site)) for path in (site / "app").rglob("*") if path.is_file()}


def listed_for_pip(dist: Path) -> set[str]:
    build = tomllib.loads((dist / "pyproject.toml").read_text())["tool"]["hatch"]["build"]
    named = [dist / name for name in build["only-include"]]
    return {
        str(p.relative_to(dist)) for one in named for p in (one, *one.rglob("*")) if p.is_file()
    }


@pytest.mark.slow
@pytest.mark.parametrize(
    "files_of", [listed_for_pip, pytest.param(installed_by_pip, marks=pytest.mark.soak)]
)
def test_pip_installs_exactly_the_last_build(files_of, tmp_path: Path, capsys) -> None:
    static, dist = tmp_path / "static", tmp_path / "dist"
    public = [".well-known/security.txt", "v2/.hidden/[a]*.txt", "node_modules/a.pyc"]
    private = [".env", ".git/config", "v2/.a.txt.swp"]
    for name in (*public, *private, "withdrawn.txt"):
        (static / name).parent.mkdir(parents=True, exist_ok=True)
        (static / name).write_text(name)
    (static / "latest").symlink_to("v2")
    (static / "v2" / "loop").symlink_to(".")
    (static / "outside").symlink_to(tmp_path / "app.cell")
    (tmp_path / ".gitignore").write_text("dist/\n*.txt\n*.html\n")
    (tmp_path / "app.cell").write_text("cell A { on f() { 1 } }")

    def installed() -> set[str]:
        build_package(tmp_path / "app.cell", dist)
        (dist / "app" / "static" / "notes.txt~").write_text("left by an editor")
        return files_of(dist)

    assert "app/static/withdrawn.txt" in installed()
    (static / "withdrawn.txt").unlink()
    files = installed()
    built = json.loads((dist / WRITTEN).read_text())["files"]
    assert files == built.keys() - {"pyproject.toml", "README.md"}
    served = {name.removeprefix("app/static/") for name in files if "/static/" in name}
    assert served == {*public, "latest/.hidden/[a]*.txt"}
    assert f"warning: '{static}/.env' is excluded from the package" in capsys.readouterr().err


def test_built_packages_have_the_same_bounds_as_soma() -> None:
    files = package_files({}, PackageOptions("app", "app", with_compiler=True))
    built = tomllib.loads(str(files["pyproject.toml"]))
    own = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))
    # Only the simulator needs an upper bound on trio.
    allowed = {re.sub(r"^(trio>=[^,]+),.*", r"\1", bound) for bound in requirements("login")}
    assert {*built["project"]["dependencies"], *REQUIREMENTS.values()} <= allowed
    extras = built["project"]["optional-dependencies"]
    assert extras == {name: own["project"]["optional-dependencies"][name] for name in extras}
    assert built["build-system"] == own["build-system"]


@pytest.mark.soak
@pytest.mark.timeout(900)
@pytest.mark.parametrize("origin", ["wheel", "git", "lowest versions"])
def test_an_installed_soma_builds_and_serves_an_example(
    origin: str, tmp_path: Path, database_url: str
) -> None:
    clone, project = tmp_path / "clone", tmp_path / "project"
    clone.mkdir()
    for name in ("somac", "somart", "templates", "pyproject.toml", "README.md", "LICENSE"):
        (shutil.copytree if (ROOT / name).is_dir() else shutil.copy)(ROOT / name, clone / name)
    shutil.copytree(ROOT / "docs", clone / "docs", symlinks=True)
    shutil.copy(ROOT / ".gitignore", clone)
    pins: list[str | Path] = []
    if origin == "lowest versions":
        backend = tomllib.loads((ROOT / "pyproject.toml").read_text())["build-system"]["requires"]
        wanted = lowest([*requirements("postgres", "otel"), *backend])
        (tmp_path / "pins").write_text(re.sub(r"\[\w+\]", "", "\n".join(wanted)))
        pins = ["--constraint", tmp_path / "pins", "--build-constraint", tmp_path / "pins"]
    source = str(clone)
    if origin == "wheel":
        run(sys.executable, "-m", "pip", "wheel", "--quiet", "--no-deps", clone, cwd=tmp_path)
        source = str(next(tmp_path.glob("*.whl")))
    elif origin == "git":
        git = ("git", "-c", "user.name=Test", "-c", "user.email=test@example.org")
        for words in (["init"], ["add", "."], ["commit", "--message=Soma"]):
            run(*git, *words, cwd=clone)
        source = f"git+{clone.as_uri()}"
    for name in ("compiler", "service"):
        venv.create(tmp_path / name)
    soma, python = tmp_path / "compiler" / "bin" / "soma", tmp_path / "service" / "bin" / "python"
    run(*installing(soma.with_name("python")), *pins, source, cwd=tmp_path)
    shutil.rmtree(clone)
    assert "# Rate limits" in run(soma, "explain", "rate_limit", cwd=tmp_path)

    shutil.copytree(ROOT / "examples" / "chat", project)
    (project / "static" / ".well-known").mkdir(parents=True)
    (project / "static" / ".well-known" / "app.json").write_text('{"name": "chat"}')
    run(soma, "build", "app.cell", "-o", "dist", cwd=project)
    run(*installing(python), *pins, "./dist[postgres,otel]", cwd=project)
    run(python, "-c", "import opentelemetry.exporter.otlp.proto.http.trace_exporter", cwd=tmp_path)
    package = [str(python.with_name("chat"))]
    commands = [str(soma), "serve", "app.cell"], package, [*package, "--database", database_url]
    for number, command in enumerate(commands):
        server = Server(command, project, tmp_path / f"data-{number}")
        try:
            assert server.call("/history/tea") == []
            assert server.call("/static/.well-known/app.json") == {"name": "chat"}
        finally:
            assert server.stop() == 0


def price_built(folder: Path, price: int) -> Path:
    (folder / "shop.cell").write_text(f"cell Shop {{ on price() {{ {price} }} }}")
    return build_package(folder / "shop.cell", folder / "dist")


def test_a_rebuild_changes_a_file_that_uv_watches(tmp_path: Path) -> None:
    def watched(dist: Path) -> list[bytes]:
        keys = tomllib.loads((dist / "pyproject.toml").read_text())["tool"]["uv"]["cache-keys"]
        return [(dist / key["file"]).read_bytes() for key in keys]

    assert watched(price_built(tmp_path, 10)) != watched(price_built(tmp_path, 20))


@pytest.mark.soak
@pytest.mark.parametrize("installer", ["uv", "pip"])
def test_a_rebuilt_package_is_the_one_that_runs(installer: str, tmp_path: Path) -> None:
    project, dist = tmp_path / "project", price_built(tmp_path, 10)
    project.mkdir()
    python = project / ".venv" / "bin" / "python"
    if installer == "uv":
        run(sys.executable, "-m", "pip", "install", "--target", "tools", "uv", cwd=tmp_path)
        uv = [tmp_path / "tools" / "bin" / "uv", "--cache-dir", tmp_path / "cache"]
        run(*uv, "init", "--bare", "--python", sys.executable, cwd=project)
        run(*uv, "add", "../dist", "--python", sys.executable, cwd=project)
        update = [*uv, "sync"]
    else:
        venv.create(project / ".venv")
        update = [sys.executable, "-m", "pip", "--python", python, "install", dist]
        run(*update, cwd=project)
    call = "import shop\nwith shop.open_app() as app: print(app.Shop.price())"
    assert run(python, "-c", call, cwd=project) == "10\n"
    price_built(tmp_path, 20)
    run(*update, cwd=project)
    assert run(python, "-c", call, cwd=project) == "20\n"
