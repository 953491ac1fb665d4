"""One page: its parameters, its variables and its address."""

from collections.abc import Collection
from dataclasses import replace

from ..frontend import nodes as n
from ..frontend.ast_walk import children, walk
from ..frontend.catalogue.builtins import Effect
from ..frontend.declarations.route_paths import PLACEHOLDER
from ..frontend.expansion.wire_notes import OF_PARAMETERS, SOURCES, label_of
from ..frontend.program import REQUEST, sections
from ..resolve.annotations.access_control import ROLE, USER
from ..resolve.annotations.routes import REJECTED_TO
from ..workflows import syntax as s
from .cell_pages import CellPages
from .lookups import Lookups, LookupUse
from .syntax import (
    VIEW,
    InvalidPage,
    annotated,
    annotations_of,
    interpolated,
    keyword_span,
    names_in,
    noted,
    without_notes,
)

_FIXED_SOURCES = frozenset(SOURCES) - {"query"}
_VOLATILE = Effect.CLOCK | Effect.RANDOM | Effect.NEXT_ID


class PageScope:
    """What the handlers that are made for one page have in common. Raises InvalidPage."""

    def __init__(self, pages: CellPages, lookups: Lookups, page: n.Page) -> None:
        self.pages, self.page = pages, page
        self._lookups = lookups
        if [route.method for route in page.routes] != ["GET"] or page.returns:
            fix = f'write `page {page.name}(…) [GET "/path"] {{ … }}`'
            raise InvalidPage("a page has one GET route, and no result type", page, fix)
        self.path = page.routes[0].path
        requests = pages.program.requests(page)
        self.request = requests[0] if requests else "_req"
        added = () if requests else (n.Param(self.request, n.TypeRef(REQUEST)),)
        self.params = (*added, *page.params)
        self.queried = [param for param in page.params if self._is_queried(param)]
        """The parameters that a button's address must carry."""
        self._param_types = {param.name: param.type for param in self.params}
        self.variables = dict(self._param_types)
        self._volatile: dict[str, n.Expr] = {}
        """The values of the variables that depend on the clock or on chance."""
        for node in walk(page.body):
            if isinstance(node, n.Let):
                self._volatile |= {node.name: node.value} if self.is_volatile(node.value) else {}
                self.variables[node.name] = node.type or pages.types.of(node.value, self.variables)
            elif isinstance(node, n.PageRows) and self.is_volatile(node.source):
                self._volatile[node.row.name] = node.source
        self.frame = pages.frame(page, self.request, self._param_types)
        self.error_handler = self._add_error_handler()

    def _is_queried(self, param: n.Param) -> bool:
        is_fixed = any(note.name in _FIXED_SOURCES for note in param.type.constraints)
        return not (is_fixed or param.name in (self.request, *PLACEHOLDER.findall(self.path)))

    def definition(self, value: n.Expr) -> n.Expr:
        """Return the value of a volatile variable, and any other expression as it is."""
        return self._volatile.get(value.name, value) if isinstance(value, n.Name) else value

    def is_volatile(self, value: n.Node) -> bool:
        """Return whether a value depends on the clock or on chance.

        A helper may read the clock and return a stored row, so only its times are in doubt.
        """
        match value:
            case n.Field(n.Name(name), field) if name in self._volatile:
                if isinstance(owner := self._volatile[name], n.RecordBuilder):
                    own = (
                        x for key, x in owner.entries if type(key) is n.Str and key.value == field
                    )
                    return any(map(self.is_volatile, own))
                declared = self.pages.types.of(owner, self.variables)
                row = s.item_of(declared) if declared.name == s.LIST.name else declared
                member = self.pages.types.fields(row).get(field)
                return member is not None and member.type.name == "DateTime"
            case n.Name(name):
                return name in self._volatile
            case n.Call(name) if self.pages.effects_of_call(name) & _VOLATILE:
                return True
        return any(map(self.is_volatile, children(value)))

    def lookup(self, field: str, holders: Collection[n.Slot]) -> LookupUse | None:
        """Return the lookup of a field that one of the `holders` stores."""
        with self.pages.recovering():
            return self._lookups.of(field, holders, self._param_types, self.variables)
        return None

    def parameters_for(self, lines: s.Lines) -> list[n.Param] | None:
        """Return the parameters that some code of the page would need in a handler of its own.

        Return None if it needs a `let`, whose type is unknown, or if it calls a handler. The access
        table recognizes the code of a page in its forms by the calls that lead to it.
        """
        nodes = [*walk(line) for line in lines]
        if any(isinstance(x, n.Call) and self.pages.types.handler(x.name) for x in nodes):
            return None
        used = names_in(lines)
        if any(isinstance(x, n.Let | n.Assign) and x.name in used for x in walk(self.page.body)):
            return None
        return [plain_param(param) for param in self.params if param.name in used]

    def view(self) -> n.Let:
        return s.let(VIEW, self.pages.ui("view", self.request, self.frame))

    def link_up(self) -> list[n.Expr]:
        """Return the link from a page such as `/leases/{id}` to the list at `/leases`."""
        above, _, last = self.path.rpartition("/")
        if not PLACEHOLDER.fullmatch(last):
            return []
        guards = annotations_of(self.page, USER, ROLE)
        for other in sections(self.pages.cell, n.Page):
            is_above = [route.path.rstrip("/") for route in other.routes] == [above]
            is_open = all(guard in guards for guard in annotations_of(other, USER, ROLE))
            parts = list(walk(other.body))
            if is_above and is_open and any(isinstance(part, n.Table) for part in parts):
                address = self._filled(other.routes[0].path)
                return [self.pages.draw("up", fixed_title(other), address)]
        return []

    def address(self, suffix: str = "") -> n.Str:
        """Return the page's path, or one below it, with the values of its parameters."""
        return self._filled(self.path.removesuffix("/") + suffix if suffix else self.path)

    def _filled(self, path: str) -> n.Str:
        parts: list[str | n.Expr] = [*PLACEHOLDER.split(path)]
        for position in range(1, len(parts), 2):
            name = str(parts[position])
            is_plain = self.variables.get(name, s.ANY).name == s.INT.name
            parts[position] = n.Name(name) if is_plain else s.call("url_encode", name)
        return interpolated(parts)

    def route(
        self, name: str, method: str, suffix: str, params: list[n.Param], lines: s.Lines
    ) -> n.Handler:
        """Return a route below the page, with the page's parameters and then `params`."""
        own = (queried(param) if param in self.queried else param for param in self.params)
        route = n.Route(method, self.path.removesuffix("/") + suffix)
        written = (f'{method} "{route.path}"',)
        return n.Handler(name, (*own, *params), written, s.block(lines), routes=(route,))

    def _add_error_handler(self) -> n.Annotation:
        """Add the page that shows a rejection, and return the annotation that names it."""
        ui = self.pages.ui
        params = [plain_param(param) for param in self.params if param not in self.queried]
        frame: n.Expr = s.map_of({})
        # A frame that rejects an outsider cannot tell the product's name or the user's language.
        for call in (self.pages.login_frame(self.request), self.frame):
            if call is not None:
                frame = s.binary(s.field(n.Try(call), "value"), "??", frame)
        lines: s.Lines = [
            s.let(VIEW, ui("view", self.request, frame)),
            s.do(ui("error_page", VIEW, "error", self.address())),
        ]
        name = f"_{self.page.name}_error"
        handler = n.Handler(name, (*params, n.Param("error", s.MAP)), (), s.block(lines))
        return n.Annotation(REJECTED_TO, (self.pages.add(handler, keyword_span(self.page)),))

    def with_error_page(self, handler: n.Handler) -> n.Handler:
        has_own = any(note.word == REJECTED_TO for note in handler.named)
        return handler if has_own else annotated(handler, [self.error_handler])


def fixed_title(page: n.Page) -> n.Str:
    """Return the first title of a page that computes nothing, or else its name in words."""
    titles = (x.value for x in walk(page.body) if isinstance(x, n.Heading) and x.is_title)
    fixed = (x for x in titles if isinstance(x, n.Str) and not names_in([x]))
    return next(fixed, s.text(label_of(n.Param(page.name, s.ANY))))


def plain_param(param: n.Param) -> n.Param:
    """Return a route's parameter as that of a helper."""
    return replace(param, type=without_notes(param.type, OF_PARAMETERS), default=None)


def queried(param: n.Param) -> n.Param:
    """Return a parameter that comes from the query under its own name, whatever a form has."""
    return replace(param, type=noted(plain_param(param).type, "query"))
