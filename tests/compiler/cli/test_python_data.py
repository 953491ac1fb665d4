"""A package has the data of its Python handlers or the build names it, and it has no secret."""

import pytest

from somac.cli.build_commands.python_files import PythonFiles
from somac.cli.pipeline.compile_pipeline import read
from tests.support.commands import run_python, run_soma

PROGRAM = 'cell Bills [public] { on head() -> String [python("letters:head"), pure] }'
HERE = "from pathlib import Path\nHERE = Path(__file__).parent\ndef head(): ...\n"
PRIVATE_KEY = "-----BEGIN PRIVATE KEY-----\nMARKER\n"
SECRETS = {
    ".env": "MARKER",
    ".aws/config": "MARKER",
    "prod.env": "MARKER",
    "id_ed25519": "MARKER",
    "signing.key": "MARKER",
    "client.p12": "MARKER",
    "credentials.json": "MARKER",
    "api_token.txt": "MARKER",
    "secrets/stripe": "MARKER",
    "server.pem": PRIVATE_KEY,
    "account.json": '{"client_secret": "MARKER"}',
    "config.yaml": "database: postgres://app:MARKER@db/app",
    "settings.ini": "[smtp]\npassword = MARKER",
    "stripe.txt": "MARKER0123456789abcdef\n",
    "copy.db": "SQLite format 3\0MARKER",
    "signing.der": "0\0MARKER",
    "dev_accessKeys.csv": "MARKER",
    "users.csv": "User name,Secret access key\nann,MARKER",
    "settings.prod": "SMTP_PASSWORD=MARKER",
    "smtp.config": "SMTP_PASSWORD=MARKER",
    "app.xml": '<add key="SmtpPassword" value="MARKER"/>',
    "local.toml": "MARKER",
    "local_settings.py": "MARKER = 1",
}
DATA = {
    "templates/password_reset.html": "<p>Your token: {{ token }}</p>",
    "templates/mail.txt": "Token: {token}",
    "authority.pem": "-----BEGIN CERTIFICATE-----",
    "keywords.json": '{"key": "value"}',
    "Font [bold].ttf": "\0",
}


def project(folder, files, data=()):
    manifest = f'[package]\nname = "bills"\nentry = "bills.cell"\n[python]\ndata = {list(data)}\n'
    for name, text in {"soma.toml": manifest, "bills.cell": PROGRAM, **files}.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return str(folder / "bills.cell")


def chosen(folder, files, data=()):
    """Return the included files but for the handler's module, and the omissions."""
    python = PythonFiles(read(project(folder, files, data)))
    return set(map(str, python.included)) - {"letters.py"}, set(python.omissions())


@pytest.mark.parametrize(
    ("code", "included", "omitted"),
    [
        ('HERE / "forms" / name', {"forms/a.txt", "forms/b.txt"}, {"rates.csv"}),
        ('HERE / f"forms/{name}.txt"', {"forms/a.txt", "forms/b.txt"}, {"rates.csv"}),
        ('os.path.join(HERE, "forms", "a.txt")', {"forms/a.txt"}, {"forms/b.txt", "rates.csv"}),
        ('Path(__file__).with_name("rates.csv")', {"rates.csv"}, {"forms/"}),
        ('HERE / name, body["forms"]', set(), {"forms/", "rates.csv"}),
    ],
)
def test_a_file_beside_a_module_is_included_or_named(code, included, omitted, tmp_path):
    files = dict.fromkeys(["forms/a.txt", "forms/b.txt", "rates.csv"], "")
    unrelated = dict.fromkeys(["README.md", ".env", "static/a.css", "tests/a.csv", "tool.py"], "")
    assert chosen(tmp_path, {"letters.py": HERE + code, **files, **unrelated}) == (
        included,
        omitted,
    )


def test_a_file_in_the_working_directory_is_named(tmp_path):
    files = {"letters.py": 'def head(): open("rates.csv")', "rates.csv": "", "notes.txt": ""}
    assert chosen(tmp_path, files) == (set(), {"rates.csv"})


def test_the_manifest_includes_files_and_confirms_omissions(tmp_path):
    files = {"letters.py": HERE, "forms/a.txt": "", "forms/a.key": "", "b.key": "", "notes": ""}
    assert chosen(tmp_path, files, ["forms", "b.key", "!notes"]) == (
        {"forms/a.txt", "b.key"},
        {"forms/a.key"},
    )
    with pytest.raises(ValueError, match="'from' includes no file"):
        chosen(tmp_path, files, ["from"])


@pytest.mark.parametrize(
    "statement",
    [
        "lazy import helper",
        "lazy from helper import x",
        "importlib.import_module('helper')",
        "lazy from tools import helper",
    ],
)
def test_an_imported_module_is_included(statement, tmp_path):
    module = "tools/helper.py" if "tools" in statement else "helper.py"
    assert chosen(tmp_path, {"letters.py": statement, module: ""}) == ({module}, set())


def test_a_computed_import_names_the_modules_that_it_may_mean(tmp_path):
    files = {"letters.py": "import_module(name)", "plugin.py": ""}
    assert chosen(tmp_path, files) == (set(), {"plugin.py"})


@pytest.mark.parametrize(
    ("code", "data"), [("import kit.code", []), ('HERE / "kit"', []), ("", ["kit"])]
)
def test_no_secret_is_included_with_its_folder(code, data, tmp_path):
    root = tmp_path / "project"
    files = {f"kit/{name}": text for name, text in (SECRETS | DATA | {"code.py": ""}).items()}
    files |= {"letters.py": HERE + code, ".gitignore": "local*\n", ".env": "MARKER"}
    (root / "kit").mkdir(parents=True)
    (tmp_path / "outside").write_text("MARKER")
    (root / "kit/inner.txt").symlink_to(root / ".env")
    (root / "kit/outer.txt").symlink_to(tmp_path / "outside")
    included, omitted = chosen(root, files, data)
    assert included == {f"kit/{name}" for name in (*DATA, "code.py")}
    secrets = {name.removesuffix("/config") for name in (*SECRETS, "inner.txt", "outer.txt")}
    assert omitted == {f"kit/{name}" for name in secrets}


@pytest.mark.parametrize(
    ("statement", "module"),
    [
        ("import local_settings", "local_settings.py"),
        ("from kit import local_settings", "kit/local_settings.py"),
        ("from kit.local_settings import KEY", "kit/local_settings.py"),
    ],
)
def test_an_imported_module_that_git_ignores_needs_a_decision(statement, module, tmp_path):
    files = {"letters.py": statement, module: "KEY = 1", ".gitignore": "local*"}
    with pytest.raises(ValueError, match=f"'{module}' is imported, but git ignores it"):
        chosen(tmp_path, files)
    assert chosen(tmp_path, files, [module]) == ({module}, set())
    assert chosen(tmp_path, files, [f"!{module}"]) == (set(), set())


@pytest.mark.slow
def test_a_built_package_reads_its_data_and_has_no_trace_of_a_secret(tmp_path):
    module = HERE + 'lazy import kit\ndef head(): return (HERE / "forms/head.txt").read_text()'
    files = {"letters.py": module, "forms/head.txt": "ACME", "kit/__init__.py": ""}
    path = project(tmp_path / "source", files | {"kit/server.pem": PRIVATE_KEY})
    output = run_soma("build", path, "-o", tmp_path / "dist").check().output
    assert "'kit/server.pem' is left out of the package: it may hold a secret" in output
    assert "has the data in 'forms'" in output
    built = (file.read_bytes() for file in (tmp_path / "dist").rglob("*") if file.is_file())
    assert not any(b"server.pem" in content for content in built)
    call = "import bills\nwith bills.open_app(None) as app: print(app.Bills.head())"
    assert run_python("-c", call, cwd=tmp_path / "dist").check().out == "ACME\n"


def test_linked_modules_and_packages_are_included(tmp_path):
    root = tmp_path / "project"
    (root / "src/kit").mkdir(parents=True)
    (tmp_path / "shared.py").touch()
    (root / "shared.py").symlink_to(tmp_path / "shared.py")
    (root / "kit").symlink_to(root / "src/kit")
    (root / "src/kit/loop").symlink_to(root / "src")
    files = {"letters.py": "import shared, kit", "src/kit/__init__.py": ""}
    assert chosen(root, files) == ({"shared.py", "kit/__init__.py"}, {"kit/loop"})


def test_a_repository_that_ignores_the_whole_project_has_no_say(tmp_path):
    (tmp_path / ".git").mkdir()
    (tmp_path / ".gitignore").write_text("*")
    files = {"letters.py": HERE + 'HERE / "forms"', "forms/a.txt": ""}
    assert chosen(tmp_path / "bills", files) == ({"forms/a.txt"}, set())


@pytest.mark.parametrize("rules", [".gitignore", "apps/.gitignore", ".git/info/exclude"])
def test_the_rules_of_the_repository_above_a_project_apply(rules, tmp_path):
    (tmp_path / ".gitignore").write_text("*.txt")  # outside the repository
    repository = tmp_path / "repository"
    (repository / ".git/info").mkdir(parents=True)
    (repository / "apps").mkdir()
    (repository / rules).write_text("local*")
    files = {"letters.py": HERE + 'HERE / "forms"', "forms/a.txt": "", "forms/local.txt": ""}
    assert chosen(repository / "apps/bills", files) == ({"forms/a.txt"}, {"forms/local.txt"})
