"""What a page says after a button's post has succeeded (design/web-pages.md).

The address names a button whose notice its own page can compute. Any other notice is computed by
the post, and travels in a cookie.
"""

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.catalogue.builtins import Effect
from ..workflows import syntax as s
from .page_scope import PageScope
from .syntax import VIEW, InvalidPage, builtin, choice, items, names_in, pipe

RESULT = "result"
_READS = Effect.READ_SLOT | Effect.READ_STATE | Effect.READ_JOBS


class Notice:
    """The `text` of a button's option `notice`, or else a `default`. Raises InvalidPage.

    The `own` variables are those of the post that the page lacks. An empty `default` says nothing.
    """

    def __init__(
        self, scope: PageScope, button: n.Button, text: n.Str | None, default: str, own: set[str]
    ) -> None:
        self._pages, self._text, self._default = scope.pages, text, default
        is_computed = text and names_in([text]) & ({RESULT, *own} - scope.variables.keys())
        self.is_on_page = text is not None and not (is_computed or button.address)
        if text and not self.is_on_page:
            self._reject_reads(text)

    def _reject_reads(self, text: n.Str) -> None:
        """Neither the access table nor the proofs would cover them, since both skip posts."""
        for node in walk(text):
            if self._reads(node):
                message = "a notice with `result`, a row or `to` cannot read further data"
                raise InvalidPage(message, node, "let the route return this value")

    def _reads(self, node: n.Node) -> bool:
        pages = self._pages
        if isinstance(node, n.Call):
            return bool(pages.types.handler(node.name) or pages.effects_of_call(node.name) & _READS)
        return isinstance(node, n.Name) and pages.types.slot(node, {}) is not None

    def on_page(self, name: str) -> list[n.Expr]:
        """Return the part of the page that shows it after the button with a `name`."""
        if self._text is None or not self.is_on_page:
            return []
        is_done = s.equal(s.field(VIEW, "done"), s.text(name))
        return [choice(is_done, self._pages.draw("notice", self._text), n.Unit())]

    def response(self, redirect: n.Expr) -> n.Expr:
        """Return the response of the post, whose route has returned `RESULT`."""
        if self._text is None and self._default:  # a route's own cookies replace this one
            redirect = builtin("with_notice", redirect, s.text(self._default))
        response = s.call("redirect_after", RESULT, redirect)
        if self._text is None or self.is_on_page:
            return response
        is_fixed = all(isinstance(part, str) for part in self._text.parts)
        text = builtin("translate", self._text, VIEW) if is_fixed else self._text
        return builtin("with_notice", response, text)


def document(scope: PageScope, title: s.Operand, first: list[n.Expr], rest: s.Operand) -> s.Lines:
    """Return the code that ends a page. It shows the notice of a cookie once, after `first`.

    It has no `if`, which the access table would record as a decision about the caller.
    """
    draw, cookies = scope.pages.draw, s.field(scope.request, "cookies")
    shown = n.Lambda("_notice", draw("notice", builtin("to_string", "_notice")))
    notices = pipe(builtin("notices_in", cookies), "map", shown)
    leading = s.binary(items(first), "+", notices) if first else notices
    page = draw("page", title, s.binary(leading, "+", rest))
    return [s.do(builtin("without_notice", page, cookies))]
