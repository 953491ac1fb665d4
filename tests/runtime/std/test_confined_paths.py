"""A value that is put into a path cannot leave the folder before it."""

import json

import pytest

from tests.runtime.auth.served_programs import Served

PROGRAM = """cell type Row { key: String }
const HERE = "."
setting ROOT: String = ""
cell Docs {
    memory { paths: Map<String, String> }
    on path_of(name: String) -> String { "docs/" + name }
    on here() -> String { env("DIR") ?? "." }
    on use_file(name: String) [POST "/use", effects] { BODY }
    on add(file: File) [POST "/add"] { [file.name] }
}"""
USES = [
    'read_file("docs/{name}")',
    'let path = "docs/" + name  read_file(path, "bytes")',
    "read_csv(path_of(name))",
    "read_csv(path_of(name), Row)",
    'paths.set("a", path_of(name))  load_template(paths["a"] ?? "")',
    'write_file("./docs/{name}", "key")',
    'write_csv(join(["docs", name], "/"), [{ key: "a" }])',
    'read_files("docs/{name}", 1)',
    'read_file("../site/docs/{name}")',
]


@pytest.fixture
def site(tmp_path, monkeypatch):
    (tmp_path / "site" / "docs").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "site")
    for name in ("docs/a..b", ".env"):
        (tmp_path / "site" / name).write_text(f"key\n{name}\n")
    return tmp_path / "site"


def use(body, name):
    return Served(PROGRAM.replace("BODY", body)).ask("POST", "/use", json.dumps({"name": name}))


@pytest.mark.parametrize("body", USES)
def test_no_builtin_leaves_its_folder(site, body):
    assert use(body, "a..b").status == 200
    for name in ("../.env", "..", "x/../../.env", "..\\.env", "/../.env"):
        answer = use(body, name)
        assert (answer.status, "must not leave its folder" in answer.body) == (400, True)
    assert "key" not in use(USES[0], str(site / ".env")).body
    assert (site / ".env").read_text() == "key\n.env\n"


def test_a_literal_path_may_go_anywhere(site):
    assert use('read_file("docs/../.env")', "").json == {"result": "key\n.env\n"}


@pytest.mark.parametrize(
    "body",
    [
        "read_file(name)",
        'read_file("{name}.txt")',
        'read_file("./{name}")',
        'let path = "../" + name  write_file(path, "a")',
        'paths.set("a", name)  read_csv(paths["a"] ?? "")',
        'let folder = "./"  read_file(folder + name)',
        'let folder = if name == "a" { "docs/" } else { "" }  read_file("{folder}{name}")',
        'let folder = env("DIR") ?? "."  read_file("{folder}/{name}")',
        'let folder = trim(env("DIR") ?? "")  let base = "{folder}/"  read_file(base + name)',
        'read_file("{ROOT}/{name}")',
        'read_file("{HERE}/{name}")',
        'read_file("{here()}/{name}")',
        'read_file(replace("LANG/index.html", "LANG", name))',
        'let form = "./A/B"  read_file(replace(replace(form, "B", "b"), "A", name))',
        'read_file(regex_replace("LANG/index.html", "[A-Z]+", name))',
        'read_file(render("{{lang}}/index.html", "lang", name))',
        'let parts = ["", "index.html"]  read_file(join(parts, name))',
        "read_file(base64_encode(name))",
    ],
)
def test_a_client_must_not_choose_the_start_of_a_path(soma_on, body):
    assert "can choose the folder" in soma_on(PROGRAM.replace("BODY", body), "check").out


@pytest.mark.parametrize(
    "body",
    [
        'read_file("{sha256(name)}.txt")',
        'read_file(hmac("key", name) + "/" + name)',
        'read_file(base64_encode(name, "base64url"))',
        'read_file("{to_int(name) ?? 0}.txt")',
        'read_file("{to_uuid(name) ?? uuid()}.txt")',
        'read_file("{date(name)}.csv")',
        'let files = { terms: "terms.txt" }  read_file(files[name] ?? "terms.txt")',
        'let folder = env("DIR") ?? "docs"  read_file("{folder}/{name}")',
        'read_file(replace("docs/NAME", "NAME", name))',
        'read_file(replace(replace("A/B", "A", "docs"), "B", name))',
        'read_file(render("{{a}}/{{b}}", "a", "docs", "b", name))',
        'let parts = ["docs", name]  read_file(join(parts, "/"))',
    ],
)
def test_a_value_that_cannot_choose_the_folder_is_accepted(soma_on, body):
    checked = soma_on(PROGRAM.replace("BODY", body), "check").out
    assert "error" not in checked.replace("0 errors", "")


def test_a_script_reads_any_file_that_its_user_names(soma_on, tmp_path):
    (tmp_path / "a.txt").write_text("hello")
    script = "// no face\ncell Show { on run(path: String) { read_file(path) } }"
    assert "hello" in soma_on(script, "run", "run", tmp_path / "a.txt").out


@pytest.mark.parametrize(
    ("sent", "name"), [("../a.txt", "a.txt"), ("/etc/a", "a"), ("..\\..\\a", "a"), ("a/..", "")]
)
def test_an_upload_has_a_base_name(sent, name):
    served = Served(PROGRAM.replace("BODY", "name"))
    part = (
        f'--b\r\nContent-Disposition: form-data; name="file"; filename="{sent}"\r\n\r\nhi\r\n--b--'
    )
    form = {"Content-Type": "multipart/form-data; boundary=b"}
    assert served.ask("POST", "/add", part, form).json == [name]
    record = json.dumps({"file": {"name": sent, "content_type": "text/plain", "content": "aGk="}})
    assert served.ask("POST", "/add", record, {"Content-Type": "application/json"}).json == [name]
