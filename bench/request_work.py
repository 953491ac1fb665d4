"""CPU time between the socket and the handler for 8 MiB requests of hostile shapes.

    python bench/request_work.py

Each request goes through the HTTP parser, routing and validation of a real program, in this
process. Exits with 1 if any takes a second.
"""

import sys
import time
from collections.abc import Iterator

import trio

from somac.codegen.generate import generate
from somac.codegen.in_memory import load_in_memory
from somac.load import load_text
from somac.manifest import Manifest
from somart import App
from somart.core.base.gc_tuning import tuned_gc
from somart.core.http.access.exchange import Exchange
from somart.core.http.messages.limits import DEFAULT_LIMITS
from somart.core.http.messages.request_parser import RequestParser
from somart.core.http.servers.application import SiteOptions
from somart.core.operations.access_log import ServerLog
from somart.core.operations.site import Site

PROGRAM = """
cell type Row { a: Int?, b: Int?, c: Int?, d: Int?, e: Int?, f: Int?, g: Int?, h: Int? }
cell Api {
    face {
        signal any(x: Any)
        signal int(n: Int)
        signal float(x: Float)
        signal string(s: String)
        signal pair(a: String, b: String)
        signal floats(xs: List<Float>)
        signal strings(xs: List<String>)
        signal ints(xs: List<Int?>)
        signal lists(xs: List<List<Int>>)
        signal rows(xs: List<Row>)
        signal maps(a: List<Row>, b: List<Row>, c: Int)
        signal whole(req: Request, f: Any?)
    }
    on any(x: Any) { 0 }
    on int(n: Int) { 0 }
    on float(x: Float) { 0 }
    on string(s: String) { 0 }
    on pair(a: String, b: String) { 0 }
    on floats(xs: List<Float>) { 0 }
    on strings(xs: List<String>) { 0 }
    on ints(xs: List<Int?>) { 0 }
    on lists(xs: List<List<Int>>) { 0 }
    on rows(xs: List<Row>) { 0 }
    on maps(a: List<Row>, b: List<Row>, c: Int) { 0 }
    on whole(req: Request, f: Any?) { 0 }
}
"""
SIZE = DEFAULT_LIMITS.body_bytes - 256
JSON, FORM = "application/json", "application/x-www-form-urlencoded"
MULTIPART = "multipart/form-data; boundary=B"
PART = b'--B\r\nContent-Disposition: form-data; name="f"; filename="x"'


def repeat(piece: bytes, most: int = SIZE) -> bytes:
    return piece * min(most, SIZE // len(piece))


def array(item: bytes, most: int = SIZE) -> bytes:
    return b"[" + repeat(item + b",", most)[:-1] + b"]"


def members(count: int) -> bytes:
    return b"{" + b",".join(b'"%x":0' % (n * 2654435761 % 2**32) for n in range(count)) + b"}"


def shapes() -> Iterator[tuple[str, str, str, bytes]]:
    """Yield a name, the handler, the content type and the body."""
    yield "one long integer", "int", JSON, b'{"n":' + repeat(b"9") + b"}"
    yield "long integers", "any", JSON, array(b"9" * 4000)
    yield "long integers as strings", "ints", JSON, array(b'"' + b"9" * 4000 + b'"')
    yield "long integers for strings", "strings", JSON, array(b"9" * 4000)
    yield "long number as a string", "float", JSON, b'{"x":"' + repeat(b"9") + b'x"}'
    yield "nesting", "any", JSON, repeat(b"[")
    yield "escapes", "string", JSON, b'{"s":"' + repeat(b"\\ud83d\\ude00") + b'"}'
    for most in (SIZE, 990_000, 490_000, 240_000, 99_000):
        yield f"at most {most} numbers", "floats", JSON, array(b"1", most)
        yield f"at most {most} numbers for strings", "strings", JSON, array(b"1.5e300", most)
        yield f"at most {most} strings for numbers", "ints", JSON, array(b'"1"', most)
        yield f"at most {most} lists", "lists", JSON, array(b"[]", most)
        yield f"at most {most} records", "rows", JSON, array(b"{}", most)
        yield f"at most {most} unsorted objects", "any", JSON, array(b'{"b":0,"a":0}', most)
    rows = array(b"{}", 240_000)
    yield "records, then an error", "maps", JSON, b'{"a":%b,"b":%b,"c":"x"}' % (rows, rows)
    yield "large value of the wrong type", "int", JSON, b'{"n":' + array(b"1.5", 990_000) + b"}"
    yield "unknown fields", "pair", JSON, members(99_000)
    yield "many members", "any", JSON, members(490_000)
    yield "long field name", "pair", JSON, b'{"' + repeat(b"ab") + b'":0}'
    yield "form fields", "pair", FORM, repeat(b"a=&")
    yield "form escapes", "string", FORM, b"s=" + repeat(b"%41")
    yield (
        "form with stray percent signs",
        "pair",
        FORM,
        repeat(b"a=" + b"%41" * 260 + b"%" * 32 + b"&"),
    )
    yield "punycode", "string", "text/plain; charset=punycode", repeat(b"a")
    end = b"\r\n--B--\r\n"
    yield "parts", "whole", MULTIPART, repeat(PART + b"\r\n\r\nx\r\n") + end
    yield (
        "1,999 parts",
        "whole",
        MULTIPART,
        (PART + b"\r\n\r\n" + b"\xff" * 4000 + b"\r\n") * 1999 + end,
    )
    yield (
        "part headers",
        "whole",
        MULTIPART,
        repeat(PART + b";a=b" * 900 + b"\r\n\r\n\r\n", 70) + end,
    )
    yield "near boundaries", "whole", MULTIPART, PART + b"\r\n\r\n" + repeat(b"\r\n--Bx") + end


def requests() -> Iterator[tuple[str, bytes]]:
    for name, handler, kind, body in shapes():
        head = f"POST /{handler} HTTP/1.1\r\nHost: x\r\nContent-Type: {kind}\r\n"
        yield name, f"{head}Content-Length: {len(body)}\r\n\r\n".encode() + body
    head = "POST /string HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n"
    yield "one-byte chunks", head.encode() + repeat(b"1\r\na\r\n") + b"0\r\n\r\n"


async def status_of(site: Site, wire: bytes) -> int:
    parser, step = RequestParser(DEFAULT_LIMITS, is_local=True), DEFAULT_LIMITS.receive_bytes
    for at in range(0, len(wire), step):
        parser.feed(wire[at : at + step])
    if parser.rejection is not None:
        return parser.rejection.status
    return (await site.respond(Exchange(parser.requests[0]))).status


async def main() -> int:
    program = load_text(PROGRAM).program
    assert program is not None
    spec = load_in_memory(generate(program, Manifest(), runtime="somart"))
    site = Site(App(spec), spec.cells[-1], SiteOptions(), ServerLog(requests=False))
    site.open()
    worst = 0.0
    for name, wire in requests():
        started = time.process_time()
        status = await status_of(site, wire)
        seconds = time.process_time() - started
        worst = max(worst, seconds)
        print(f"{seconds:5.2f} s  {status}  {name}")
    print(f"{worst:5.2f} s  the slowest")
    return int(worst >= 1)


if __name__ == "__main__":
    sys.set_int_max_str_digits(0)  # as in a served process
    with tuned_gc():
        sys.exit(trio.run(main))
