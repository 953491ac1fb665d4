"""Redirects and connections whose host, and files whose folder, a client can choose.

The beginning of an address decides both. Each check asks which sources may come before the literal
text that fixes it. A number cannot end a host name, but it can be an IP address or a port.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace

from somart.core.values.response_marker import REDIRECT_STATUSES

from ...flow.builtin_terms import BASE64URL
from ...flow.term_graph import address_of, term_graph
from ...flow.terms import OWN, Provider, Source, Term
from ...flow.texts import ANY_NUMBER, ENCODED, Piece, Reading, TextFinder
from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect, builtins_marked
from ...frontend.diagnostics import Diagnostic
from ...resolve.code.effects import Operation
from ..context import CheckContext, error
from ..http.response_headers import ResponseHeaders
from .findings import BuiltinUse, builtin_uses, trap

_DIGESTS = builtins_marked("one-way") | builtins_marked("pathless")
_URL_WORD = re.compile(rf"(?:[^/:\\?#\s{ENCODED}]|{ENCODED}(?!\Z))+")
_URL = Reading(_DIGESTS, end=re.compile(r"[?#]|[^/:\\\s]/"), word=_URL_WORD)
_CHECKED_URL = replace(_URL, cleaners=_DIGESTS | {"external_url"})
_REDIRECT = replace(_CHECKED_URL, encoders=frozenset({"url_encode"}))
_NUMERIC_URL = Reading(
    _DIGESTS - {"format_number", "len", "to_int"},
    end=_URL.end,
    word=re.compile(r"[^\W\d][\w-]*"),  # keeps the digits and punctuation of an IP address
    follows_numbers=True,
)
_CHECKED_NUMERIC_URL = replace(_NUMERIC_URL, cleaners=_NUMERIC_URL.cleaners | {"external_url"})
_NAME = r"[^./\\\s]"  # without white space, which `trim` may remove
_PATH = Reading(_DIGESTS | {BASE64URL}, end=re.compile(_NAME), word=re.compile(f"{_NAME}+"))

_FIXES_HOST = re.compile(r"/[^/\\\s]|[^/]*[?#]|[^/]*[^/:\s]/|(?:x:)?//[^/]+[/?#]")
"""Matches a beginning after which nothing can change the host."""
_FIXES_SERVER = re.compile(f"/|{_FIXES_HOST.pattern}")
"""The same for a connection, which fails without a scheme."""
_FIXES_FOLDER = re.compile(rf"[./\\\s]*{_NAME}")
"""Matches the beginning of a path that has a name. The runtime rejects any later `..`."""
_OUTSIDE_HOST = ("", "/", "x:")
"""The beginnings that an encoded value cannot make into a host. The last is as in `mailto:`."""

_CHOSEN = "\1"
"""Stands for the number whose position in an address is in question."""
_AUTHORITY = r"(?:[^/?#]*@)?(?P<host>\[[^/?#\]]*\]?|[^/?#:]*)(?P<port>[^/?#]*)"
_SITE = re.compile(rf"\s*(?:[^/?#]*:)?//{_AUTHORITY}")
_SERVER = re.compile(rf"\s*(?:[^/?#]*://)?{_AUTHORITY}")  # `link` takes no scheme
_IP_ADDRESS = re.compile(rf"\[.*|(?:.*\.)?(?:[\d{_CHOSEN}]+|0x[^.]*)\.?\s*")
"""Matches an IPv6 address, or a host that ends in a number, as in `127.1` or `0x7f000001`."""

_CALLERS = (Provider.CLIENT, Provider.COMMAND_LINE)
_OPTION = "untrusted"


def _deciders(finder: TextFinder, address: Term, fixed: re.Pattern[str]) -> dict[Provider, str]:
    """Return who may provide a part of an address before it is `fixed`, each with a name."""
    deciders: dict[Provider, str] = {}
    for text in finder.texts(address):
        beginning = ""
        for piece in text:
            is_encoded = beginning.endswith(ENCODED)
            beginning = beginning.removesuffix(ENCODED)
            if fixed.match(beginning):
                break
            if is_encoded and isinstance(piece, Source) and beginning in _OUTSIDE_HOST:
                continue  # it may be empty, so `/{url_encode(a)}/{b}` may begin with `//`
            if isinstance(piece, Source):
                deciders.setdefault(piece.provider, piece.name)
            beginning += piece if isinstance(piece, str) else OWN.text
    return deciders


def _numeric_deciders(
    finder: TextFinder, address: Term, authority: re.Pattern[str]
) -> dict[Provider, str]:
    """Return who may provide a number in an IP address or a port, each with a name."""
    deciders: dict[Provider, str] = {}
    for text in finder.texts(address):
        for source in (piece for piece in text if isinstance(piece, Source)):
            parts = authority.match("".join(_spelled(piece, source) for piece in text))
            if parts is None:
                continue
            is_in_ip_address = _CHOSEN in parts["host"] and _IP_ADDRESS.fullmatch(parts["host"])
            # A port selects any service of the host, including those that are not public.
            if is_in_ip_address or _CHOSEN in parts["port"]:
                deciders.setdefault(source.provider, source.name)
    return deciders


def _spelled(piece: Piece, chosen: Source) -> str:
    if isinstance(piece, str):
        return piece
    return _CHOSEN if piece == chosen else ANY_NUMBER


# --- Redirects ------------------------------------------------------------------------------------


def check_redirects(context: CheckContext) -> Iterator[Diagnostic]:
    """Yield each redirect whose unchecked address or whose fallback may come from a request."""
    graph, finder = term_graph(context.program), TextFinder(_REDIRECT)
    numbers, headers = TextFinder(_CHECKED_NUMERIC_URL), ResponseHeaders(graph)
    for body in graph.bodies:
        for use in builtin_uses(context, body):
            for address in _unchecked_addresses(headers, use):
                term = graph.term(body, address)
                deciders = _deciders(finder, term, _FIXES_HOST)
                deciders |= _numeric_deciders(numbers, term, _SITE)
                if deciders.keys() & _CALLERS:
                    yield _open_redirect(use, address)
                    break


def _open_redirect(use: BuiltinUse, address: n.Expr) -> Diagnostic:
    message = "a client can choose the site to which this redirects"
    fix = 'write `redirect(…, "/")`, which uses "/" for an address on another site'
    if use.name == "redirect" and address is not use.args[0]:
        fix = 'the fallback is used as it is, so give one of your own, such as "/"'
    fix += "; if you have checked it against a list of your own, wrap it in `external_url(…)`"
    # No edit: it would break a redirect to another site that the program has checked.
    return trap("A496", message, use.node, fix)


def _unchecked_addresses(headers: ResponseHeaders, use: BuiltinUse) -> Sequence[n.Expr]:
    """Return the addresses to which a `redirect` or a `response` leads without a check."""
    if use.name == "redirect":
        is_status = len(use.args) == 2 and any(x.kind == "Int" for x in use.type(1).options)
        return use.args if len(use.args) == 1 or is_status else use.args[1:2]
    # A status that is not a literal may be that of a redirect.
    if use.name != "response" or use.integer(0) not in (None, *REDIRECT_STATUSES):
        return []
    return headers.values(use.body, use.node, "Location")


# --- Connections ----------------------------------------------------------------------------------


def check_connections(context: CheckContext) -> Iterator[Diagnostic]:
    """Yield each connection to a host that is not the program's own, unless the call says so."""
    graph = term_graph(context.program)
    of_requests, of_sockets = TextFinder(_URL), TextFinder(_CHECKED_URL)
    request_numbers, socket_numbers = TextFinder(_NUMERIC_URL), TextFinder(_CHECKED_NUMERIC_URL)
    for use in context.effects.in_bodies(graph.bodies, Effect.NETWORK):
        if (address := address_of(use)) is None or _states_trust(context, of_requests, use):
            continue
        is_request = use.name.startswith("http_")
        finder = of_requests if is_request else of_sockets
        numbers = request_numbers if is_request else socket_numbers
        term = graph.term(use.body, address)
        deciders = _deciders(finder, term, _FIXES_SERVER)
        deciders = _numeric_deciders(numbers, term, _SERVER) | deciders
        action = "sends a request" if is_request else "connects"
        # No edit: it would break a request to an internal host that the program has checked.
        if entry := next(filter(None, map(deciders.get, (*_CALLERS, Provider.SERVER))), None):
            message = f"a client of '{entry}' can choose the host to which this {action}"
            yield trap("A520", message, use.node, _connection_fix(is_request))
        elif origin := deciders.get(Provider.OUTSIDE):
            message = f"this {action} to a host from {origin}, which a client may have chosen"
            yield trap("E580", message, use.node, _connection_fix(is_request))


def _states_trust(context: CheckContext, finder: TextFinder, request: Operation) -> bool:
    """Return whether the program always gives a request the option `untrusted`, true or false."""
    if request.name != "http_request" or len(request.args) < 3:
        return False
    options = term_graph(context.program).term(request.body, request.args[2])
    return not finder.sources(options, (_OPTION,))  # an absent option has a source too


def _connection_fix(is_request: bool) -> str:
    if is_request:
        return (
            "call `http_request` with `untrusted: true`, which reaches only public addresses; if"
            " you have checked the host against a list of your own, write `untrusted: false`"
        )
    return (
        "take the host from a setting; if you have checked it against a list of your own, wrap the"
        " address in `external_url(…)`"
    )


# --- Files ----------------------------------------------------------------------------------------


def check_paths(context: CheckContext) -> Iterator[Diagnostic]:
    """Yield each use of a file whose path may begin with a client's value."""
    graph, finder = term_graph(context.program), TextFinder(_PATH)
    for use in context.effects.in_bodies(graph.bodies, Effect.READ_FILE | Effect.WRITE_FILE):
        if not use.args:
            continue
        deciders = _deciders(finder, graph.term(use.body, use.args[0]), _FIXES_FOLDER)
        # Whoever runs a script from the command line may name any file.
        if entry := deciders.get(Provider.CLIENT):
            message = f"a client of '{entry}' can choose the folder that `{use.name}` uses"
            fix = (
                'begin the path with a folder of its own, as in `"uploads/{name}"`, even if you'
                ' have checked the value against a list; a default of `""` or `"."` is no folder'
            )
            yield error("E570", "untrusted_path", message, use.node, fix)
