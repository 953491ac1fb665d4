"""`soma openapi`: writes a program's OpenAPI document without starting a node."""

import json
from pathlib import Path

from somart.core.http.api_description.api_docs import document_of
from somart.core.http.routes.site_routing import make_route_table, make_router
from somart.core.validation.dispatcher import Dispatcher

from ..base.terminal import print_error, print_stdout
from ..pipeline.compile_cache import load_compiled


def write_openapi(path: str, out: Path | None) -> int:
    """Run `soma openapi FILE`: print the document, or write it to `out`."""
    program = load_compiled(path)
    if program is None:
        return 1
    spec = program.spec()
    dispatcher = Dispatcher(spec)
    router = make_router(dispatcher, make_route_table(dispatcher.handlers, dispatcher.contracts))
    text = json.dumps(document_of(spec, dispatcher, router), indent=2)
    if out is None:
        print_stdout(text)
        return 0
    try:
        out.parent.mkdir(parents=True, exist_ok=True)
        out.write_text(f"{text}\n", "utf-8")
    except OSError as error:
        print_error(f"cannot write '{out}': {error.strerror}")
        return 1
    return 0
