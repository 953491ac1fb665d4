"""What the tools make of `max_body` and `send_file`, and files in tests and under ASGI."""

import asyncio
import json

import httpx
import pytest

from somart.asgi import AsgiApp
from somart.core.http.routes.file_response import byte_range
from tests.support.programs import compile_text

MANIFEST = '[package]\nname = "app"\n'
ALBUM = """cell type Upload { photos: List<File>, cover: File?, title: String }
cell type Copy { name: String, content_type: String, content: Bytes }
cell Album {
    memory {
        photos: Map<String, File> [persistent]
        copies: Map<String, Copy> [persistent]
    }
    rule "photos are not empty" for photo in photos { len(photo.content) > 0 }
    on add(upload: Upload) [POST "/photos", max_body("10MiB")] {
        for photo in upload.photos {
            require len(photo.content) > 0 else 422 "empty"
            photos.set(photo.name, photo)
        }
        upload.cover == ()
    }
    on put(name: String, file: File) [PUT "/photos/{name}", max_body(10)] {
        require len(file.content) > 0 else 422 "empty"
        photos.set(name, file)
        copies.set(name, { ...file })
    }
    on show(name: String) -> Bytes [GET "/photos/{name}"] {
        send_file(photos[name] ?? fail(404, "none"))
    }
    on inline(name: String) [GET "/inline/{name}"] {
        return { ...send_file(photos[name] ?? fail(404, "none")), "content-disposition": "inline" }
    }
    on whole(name: String) -> File [GET "/json/{name}"] { photos[name] ?? fail(404, "none") }
}
test "a streamed file is used like any other" {
    let files = { photos: { filename: "a", content: "tea" } }
    assert send_request("POST", "/photos", { files, form: { title: "x" } }).status == 200
    assert photos["a"]?.content == bytes("tea")
    assert send_request("GET", "/json/a").body.content == "dGVh"
    let reply = send_request("GET", "/inline/a", { headers: { Range: "bytes=1-" } })
    assert reply.status == 206 && reply.headers["content-disposition"] == "inline"
    assert send_request("PUT", "/photos/b", { body: "ink" }).status == 200
    assert copies["b"]?.content == bytes("ink")
    assert send_request("PUT", "/photos/b", { body: "eleven byte" }).status == 413
    assert send_request("PUT", "/photos/c", { json: {} }).status == 200
    let headers = { "Content-Type": "application/json" }
    assert send_request("PUT", "/photos/c", { body: "", headers }).status == 422
    print(to_json(send_request("GET", "/openapi.json").body.paths))
}
"""


def test_a_test_block_streams_files_and_openapi_describes_them(soma_on):
    done = soma_on(ALBUM, "test", manifest=MANIFEST)
    assert done.code == 0, done.output
    paths = next(json.loads(line) for line in done.output.splitlines() if line.startswith("{"))
    body = paths["/photos/{name}"]["put"]["requestBody"]
    assert body["description"] == "At most 10 bytes."
    assert set(body["content"]) == {"multipart/form-data", "application/octet-stream"}
    download = paths["/photos/{name}"]["get"]["responses"]["200"]
    assert "application/octet-stream" in download["content"]


UNTYPED = """cell Files {
    on held(file: File) [POST "/held"] { send_file(file) }
    on streamed(file: File) [POST "/streamed", max_body("1MiB")] { send_file(file) }
}
test "an upload's type" {
    let part = "Content-Disposition: form-data; name=file; filename=%s%s"
    let body = "--b\\r\\n{part}\\r\\n\\r\\ntea\\r\\n--b--\\r\\n"
    for path in ["/held", "/streamed"] {
        let headers = { "Content-Type": "multipart/form-data; boundary=b" }
        let sent = send_request("POST", path, { body, headers }).headers
        assert sent["content-type"] == "%s"
        assert sent["content-security-policy"] == "sandbox"
        assert starts_with(sent["content-disposition"] ?? "", "attachment")
    }
}
"""


@pytest.mark.parametrize(
    ("name", "header", "expected"),
    [
        ("a.PNG", "", "image/png"),
        ("a.svg", "", "image/svg+xml"),
        ("a.html", "", "text/html"),
        ("png", "", "application/octet-stream"),
        ("a.html", r"\r\nContent-Type: image/gif", "image/gif"),
    ],
)
def test_an_upload_without_a_type_gets_that_of_its_name_and_stays_untrusted(
    soma_on, name, header, expected
):
    done = soma_on(UNTYPED % (name, header, expected), "test", manifest=MANIFEST)
    assert done.code == 0, done.output


@pytest.mark.slow
def test_the_verifier_treats_a_streamed_content_as_bytes(soma_on):
    done = soma_on(ALBUM, "verify", manifest=MANIFEST)
    assert done.code == 0, done.output
    (verdict,) = (line for line in done.output.splitlines() if "photos are not empty" in line)
    assert verdict.endswith("(checked)")


@pytest.mark.parametrize(
    ("annotations", "message"),
    [
        ('POST "/a", max_body("much")', "`max_body` takes one size"),
        ('POST "/a", max_body(0)', "`max_body` takes one size"),
        ('GET "/a", max_body("1MiB")', "a GET has no body"),
        ('POST "/a", signed(hook), max_body("1MiB")', "a signed body is not streamed"),
    ],
)
def test_a_limit_that_cannot_apply_is_an_error(soma_on, annotations, message):
    done = soma_on(
        f"cell A {{ on add(file: File) [{annotations}] {{ 1 }} }}", "check", manifest=MANIFEST
    )
    assert (done.code, message in done.output) == (1, True), done.output


def test_a_size_in_the_manifest_is_validated(soma_on):
    done = soma_on("cell A { }", "check", manifest=MANIFEST + '[serve]\nmax_body = "much"\n')
    assert (done.code, 'a size like "256MiB"' in done.output) == (1, True), done.output


@pytest.mark.parametrize(
    ("header", "expected"),
    [
        ("bytes=2-4", range(2, 5)),
        ("bytes=2-400", range(2, 10)),
        ("bytes=-400", range(10)),
        ("bytes=-0", range(0)),
        ("bytes=10-", range(0)),
        ("bytes=0-1,3-4", None),
        ("bytes=-", None),
    ],
)
def test_a_range_is_clipped_or_ignored(header, expected):
    assert byte_range(header, 10) == expected


def test_an_asgi_server_streams_files_too(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    app = AsgiApp(compile_text(ALBUM))
    content = bytes(range(256)) * 36_000  # beyond `[serve] max_body`

    async def exchange():
        transport = httpx.ASGITransport(app)
        async with (
            app.lifespan(),
            httpx.AsyncClient(transport=transport, base_url="http://a") as client,
        ):
            sent = await client.post(
                "/photos", files={"photos": ("a", content)}, data={"title": "x"}
            )
            assert sent.status_code == 200, sent.text
            assert (await client.put("/photos/b", content=b"eleven byte")).status_code == 413
            head = await client.head("/photos/a")
            assert head.headers["content-length"] == str(len(content))
            return (await client.get("/photos/a")).content

    is_whole = asyncio.run(exchange()) == content
    assert is_whole


def test_a_streamed_file_needs_the_first_database(soma_on):
    text = """cell type Doc { file: File }
    cell Drive {
        memory { docs: Map<String, Doc> [persistent] }
        scale { replicas: 2, shard: docs, consistency: strong }
        on put(id: String, file: File) [PUT "/{id}", max_body("1MiB"), single_shard] {
            docs.set(id, { file })
        }
    }"""
    done = soma_on(text, "check", manifest=MANIFEST)
    assert (done.code, "for the slot's streamed files" in done.output) == (1, True), done.output
    assert soma_on(text.replace('max_body("1MiB"), ', ""), "check", manifest=MANIFEST).code == 0


def test_a_job_with_a_streamed_file_needs_the_first_database(soma_on):
    text = """cell Drive {
        memory { sums: Map<String, String> [persistent] }
        scale { replicas: 2, shard: sums, consistency: strong }
        on put(id: String, file: File) [PUT "/{id}", max_body("1MiB"), single_shard] {
            later _scan(id, file)
        }
        on _scan(id: String, file: File) [single_shard] { sums.set(id, md5(file.content)) }
    }"""
    output = soma_on(text, "check", manifest=MANIFEST).output
    assert "for the job's streamed files" in output
    assert "for its streamed files" in output
    assert soma_on(text.replace('max_body("1MiB"), ', ""), "check", manifest=MANIFEST).code == 0


@pytest.mark.slow
def test_an_embedding_program_gets_a_large_file_back(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    text = ALBUM.replace(
        "    on show(", "    on stored(name: String) { photos[name] }\n    on show("
    )
    asgi = AsgiApp(compile_text(text))
    file = {"name": "a", "content_type": "a/b", "content": bytes(range(256)) * 4_000}

    async def exchange():
        async with asgi.lifespan():
            await asgi.app.acall("Album", "put", "a", file)
            return [
                await asgi.app.acall("Album", name, "a") == file for name in ("whole", "stored")
            ]

    assert asyncio.run(exchange()) == [True, True]


def test_a_test_block_reads_joins_and_stubs_files(soma_on):
    text = """cell A {
        memory { files: Map<Int, File> [persistent] }
        on relay(file: File) [PUT "/f", max_body("1MiB"), effects] {
            files.set(1, file)
            let reply = http_request("PUT", "http://peer.test/b", { body: file, as_file: true })
            files.set(2, join_files([file, reply.body]))
        }
        on stored(id: Int) -> File { files[id] ?? fail(404, "none") }
    }
    test "a file is relayed" {
        stub("PUT http://peer.test/b", { body: "pot" })
        assert send_request("PUT", "/f", { body: "tea" }).status == 200
        assert calls("PUT http://peer.test/b")[0].body == "tea"
        assert slice(stored(1).content, 1).text == "ea"
        assert join_files([stored(2), stored(1)]).content.text == "teapottea"
        assert send_request("PUT", "/f", { body: stored(1) }).status == 200
    }"""
    done = soma_on(text, "test", manifest=MANIFEST)
    assert done.code == 0, done.output
