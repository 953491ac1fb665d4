"""A streamed file has the same value as one in memory, or its use fails."""

import pytest

from somac.cli import run_command
from tests.support.programs import without_checker

SAME = [
    "f",
    "{ ...f, extra: 1 }",
    "response(200, f)",
    "Attached(f)",
    'match f { { content } -> md5(content), _ -> "no" }',
    "map([f], x => x.content)",
    'select([f], "content")',
    "map(f.values, v => type_of(v))",
    "to_json(f)",
    "to_csv([f])",
    "stream_jsonl([f])",
    "stream_csv([f])",
    '[f == g, f != g, f == other, f == { ...f, content: bytes("tea") }]',
    '[contains(map([f], x => x.content), bytes("tea")), contains([g], f), contains([other], f)]',
    'len(filter(map([f, g, other], row => row.content), c => c == bytes("tea")))',
]
FAILING = [
    '"{f}"',
    'len(distinct([f, g], "content"))',
    'len(group_by([f, g], "content"))',
    'len(sort_by([f, g], "content"))',
    'streamed.values |> group_by("content") |> len',
    'streamed.values |> distinct("content") |> len',
    'streamed.values |> sort_by("content") |> take(1) |> len',
]
ROUTE = """
    on use{at}(form: String) [GET "/use{at}/{{form}}"] {{
        let f = files["{{form}}1"] ?? fail(404, "none")
        let g = files["{{form}}2"] ?? fail(404, "none")
        let other = files["{{form}}3"] ?? fail(404, "none")
        return {expression}
    }}"""
PROGRAM = """cell type Attachment { variants { Attached(File), Missing } }
cell Drive {
    memory {
        files: Map<String, ROW> [persistent]
        streamed: Map<String, ROW> [persistent]
        singles: Map<String, File> [persistent, unique(content)]
    }
    on stream(id: String, file: File) [PUT "/s/{id}", max_body("1MiB")] {
        files.set("s{id}", file)
        streamed.set(id, file)
    }
    on hold(id: String, file: File) [PUT "/m/{id}"] { files.set("m{id}", file) }
    on single(form: String, id: String) [PUT "/single/{form}/{id}"] {
        singles.set(form + id, files[form + id] ?? fail(404, "none"))
    }
    on size(file: File) -> Int [python("sizes:size"), pure]
    on measure() [GET "/size"] { size(files["s1"] ?? fail(404, "none")) }
    ROUTES
}
test "uses" {
    for form in ["s", "m"] {
        for (id, content) in { "1": "tea", "2": "tea", "3": "ink" } {
            let files = { file: { filename: "a", content } }
            assert send_request("PUT", "/{form}/{id}", { files }).status == 200
        }
    }
    CHECKS
}
"""


@pytest.fixture
def check(tmp_path, monkeypatch, capfd):
    def run(expressions, checks, row="File"):
        routes = "".join(ROUTE.format(at=at, expression=x) for at, x in enumerate(expressions))
        (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n')
        (tmp_path / "sizes.py").write_text('def size(file):\n    return len(file["content"])\n')
        program = PROGRAM.replace("ROW", row).replace("ROUTES", routes)
        (tmp_path / "app.cell").write_text(program.replace("CHECKS", "\n".join(checks)))
        monkeypatch.chdir(tmp_path)
        assert run_command(["test", "app.cell"]) == 0, "".join(capfd.readouterr())

    return run


def get(path):
    return f'send_request("GET", "{path}")'


def test_a_streamed_file_gives_the_results_of_one_in_memory(check):
    checks = [f"assert {get(f'/use{at}/s')}.status == 200" for at in range(len(SAME))]
    checks += [
        f"assert {get(f'/use{at}/s')}.body == {get(f'/use{at}/m')}.body" for at in range(len(SAME))
    ]
    checks += ['passthrough("Drive.size")', f"assert {get('/size')}.body.result == 3"]
    checks += [
        f'assert send_request("PUT", "/single/{path}").status == {status}'
        for path, status in [("s/1", 200), ("s/2", 409), ("m/1", 409), ("m/3", 200), ("s/3", 409)]
    ]
    check(SAME, checks)


def test_any_other_use_of_its_content_fails(check):
    """`soma check` rejects these uses unless the file is in a value of type `Any`."""
    errors = (f"to_string({get(f'/use{at}/s')}.body)" for at in range(len(FAILING)))
    tried = [f"(try {{ {expression} }}).error" for expression in FAILING]
    with without_checker():  # it follows `sort_by` even there
        check(
            tried, [f'assert contains({error}, "read `file.content`")' for error in errors], "Any"
        )
