"""The builtin `http_request(method, url, options)`, which returns the whole response as a value.

The response is a Map of `status`, `headers` (with lowercase names), `url` (after redirects) and
`body`. If no response arrives, `status` is 0 and `error` gives the reason.
"""

from base64 import b64encode
from collections.abc import Mapping
from contextlib import nullcontext
from typing import Any
lazy from urllib.parse import urlencode

from ..core.base import limits
from ..core.base.pacing import walked
from ..core.base.url_credentials import redacted
from ..core.context.external_effects import SAFE_METHODS
from ..core.errors import type_error
from ..core.model.http_options import REQUEST_OPTIONS, STREAM_OPTIONS
from ..core.ops import text
from ..core.std.streamed_files import safe_media_type
from ..core.txn.outcomes.error_values import returned_error
from ..core.txn.outcomes.failed_requests import failed_request
from ..core.txn.transaction import check_final
from ..core.validation.codecs import current_codecs
from ..core.values.argument_checks import is_function
from ..core.values.byte_strings import TYPE as BINARY
from ..core.values.file_references import is_file_value
from ..core.values.form_fields import form_fields
from ..core.values.json_codec import InvalidJSON, parse_if_json, parse_json, to_json
from ..core.values.media_types import is_json
from ..core.values.value_types import Value
from .attempts import interruptible, note_body
from .client import Cause, ClientRequest, HTTPFailure, Reach, send
from .decoding import body_text
from .file_bodies import FileSink, outgoing_content
from .multipart import parts_of
from .streaming import StreamSink

CALL = "http_request(method, url, options)"
_FAULTS_OF_URL = (Cause.NOT_PUBLIC, Cause.BAD_URL, Cause.SCHEME)
"""No retry cures these. A trusted URL is retried anyway, since a deploy may correct it."""
_BODIES = {
    "json": "application/json",
    "form": "application/x-www-form-urlencoded",
    "body": "text/plain; charset=utf-8",
}
_MESSAGES = {
    Cause.CONNECT: "cannot connect: {}",
    Cause.SCHEME: "the protocol {} is not supported: use http:// or https://",
}


async def http_request(*args: Value) -> Value:
    """Send a request. Invalid arguments raise SomaError; external failures become values."""
    method, url, given = (*args, None, None, None)[:3]
    if type(method) is not str or type(url) is not str or not method.isalpha():
        raise type_error(CALL)
    request = client_request(method.upper(), url, {} if given is None else given)
    if request.method not in SAFE_METHODS or request.file is not None:
        check_final("http_request")
    try:
        with nullcontext() if request.stream is None else interruptible():
            response = await send(request)
    except HTTPFailure as failure:
        why = _MESSAGES.get(failure.cause, "{}").format(failure)
        error: dict[str, Value] = {"status": 0, "error": f"{redacted(url)}: {why}"}
        if request.is_untrusted and failure.cause in _FAULTS_OF_URL:
            error["retry"] = False
        return failed_request(returned_error(error))
    body = response.body
    head = {"status": response.status, "headers": response.headers, "url": response.url}
    if isinstance(body, StreamSink):
        return {**head, "body": body.results}
    if isinstance(body, FileSink):
        return {**head, "body": body.file(response.url, response.headers)}
    if body.path is not None:
        return {**head, "body": None, "file": body.path, "bytes": body.size}
    content_type = response.headers.get("content-type", "")
    try:
        content = body_of(bytes(body.data), content_type, response.must_be_json(request.method))
    except InvalidJSON as invalid:
        failure_fields = response.json_failure(request.method, invalid)
        return failed_request(returned_error({"status": 0, **failure_fields}))
    if response.is_undelivered:
        return failed_request({**head, **content, **response.delivery_failure()})
    if response.status >= 400:
        return failed_request({**head, **content})
    note_body(content["body"])
    return {**head, **content}


def body_of(data: bytes, content_type: str, must_be_json: bool = False) -> dict[str, Value]:
    """Return the `body`: the value of JSON, a string, or else `base64`. Raises InvalidJSON."""
    content = body_text(data, content_type)
    if content is None:
        return {"body": None, "base64": b64encode(data).decode("ascii")}
    parse = parse_json if must_be_json else parse_if_json
    return {"body": parse(content) if is_json(content_type) else content}


# --- building the request -------------------------------------------------------------------------


def client_request(method: str, url: str, given: Value) -> ClientRequest:
    """Return the request that the options `given` describe. Raises SomaError."""
    if type(given) is not dict:
        raise type_error(f"{CALL} takes the options as a Map")
    for name in given:
        if name not in REQUEST_OPTIONS:
            known = ", ".join(REQUEST_OPTIONS)
            raise type_error(f"{CALL}: unknown option `{name}`; there are {known}")
    files = parts_of(given["files"]) if given.get("files") else []
    kinds = [name for name in _BODIES if name in given and not (files and name == "form")]
    kinds += ["files"] if files else []
    if len(kinds) > 1:
        raise type_error(f"{CALL}: `{kinds[0]}` and `{kinds[1]}` are two bodies")
    headers = [(k.encode(), v.encode()) for k, v in _pairs(given, "headers")]
    if kinds and not files and not any(name.lower() == b"content-type" for name, _ in headers):
        usual = BINARY if type(given[kinds[0]]) is bytes else _BODIES[kinds[0]]
        if is_file_value(given.get("body")):
            usual = safe_media_type(given["body"])
        headers.append((b"Content-Type", usual.encode()))
    file = given.get("file")
    if file is not None and type(file) is not str:
        raise type_error(f"{CALL}: `file` is the name of a file")
    as_file = _wants_file(given)
    most = limits.HTTP_BODY if file is None and not as_file else limits.HTTP_FILE
    return ClientRequest(
        method,
        url,
        headers,
        _pairs(given, "query"),
        _body(given, kinds[0]) if kinds and not files else None,
        _fields(given) if files else {},
        files,
        timeout_ms=_number(given, "timeout", 0, 1) if "timeout" in given else None,
        redirects=_number(given, "redirects", limits.HTTP_REDIRECTS, 0),
        max_bytes=_number(given, "max_bytes", most, 1),
        file=file,
        stream=_stream(given),
        as_file=as_file,
        reach=_reach(given),
    )


def _reach(given: Mapping[str, Any]) -> Reach:
    if "untrusted" not in given:
        return Reach.OWN
    return Reach.PUBLIC if _flag(given, "untrusted") else Reach.ANY


def _wants_file(given: Mapping[str, Any]) -> bool:
    as_file = _flag(given, "as_file")
    for other in (*STREAM_OPTIONS, "file"):
        if as_file and given.get(other) is not None:
            raise type_error(f"{CALL}: only one of `as_file` and `{other}` can read the body")
    return as_file


def _stream(given: Mapping[str, Any]) -> StreamSink | None:
    chosen = [name for name in (*STREAM_OPTIONS, "file") if given.get(name) is not None]
    if not chosen or chosen == ["file"]:
        return None
    if len(chosen) > 1:
        raise type_error(f"{CALL}: only one of `{chosen[0]}` and `{chosen[1]}` can read the body")
    option, function = chosen[0], given[chosen[0]]
    if not is_function(function):
        raise type_error(f"{CALL}: `{option}` is a lambda, such as `x => print(x)`")
    most = _number(given, "max_bytes", limits.HTTP_STREAM, 1)
    return StreamSink(option, getattr(function, "fn", function), most)


def _body(given: Mapping[str, Any], kind: str) -> bytes:
    if kind == "json":
        return to_json(current_codecs().to_wire(given["json"]), walked).encode()
    if kind == "form":
        return urlencode(_pairs(given, "form")).encode()
    body = given["body"]
    if is_file_value(body):
        body = outgoing_content(body["content"])
    return body if isinstance(body, bytes) else text(body).encode()


def _fields(given: Mapping[str, Any]) -> dict[str, list[str]]:
    """Return the fields of a multipart form other than its files."""
    found: dict[str, list[str]] = {}
    for name, value in _pairs(given, "form"):
        found.setdefault(name, []).append(value)
    return found


def _pairs(given: Mapping[str, Any], name: str) -> list[tuple[str, str]]:
    """Return the Map option `name` as pairs of strings, with brackets for nested values."""
    entries = current_codecs().to_wire(given.get(name))
    if entries is None:
        return []
    if type(entries) is not dict:
        raise type_error(f"{CALL}: `{name}` is a Map")
    if name == "headers":  # their names have no brackets, and some take a Map as JSON
        entries = {k: text(v) if type(v) is dict else v for k, v in entries.items()}
    return [(key, text(item)) for key, item in form_fields(entries)]


def _flag(given: Mapping[str, Any], name: str) -> bool:
    value = given.get(name, False)
    if type(value) is not bool:
        raise type_error(f"{CALL}: `{name}` is a Bool")
    return value


def _number(given: Mapping[str, Any], name: str, usual: int, least: int) -> int:
    value = given.get(name, usual)
    if type(value) is not int or value < least:
        raise type_error(f"{CALL}: `{name}` is an Int of {least} or more")
    return value
