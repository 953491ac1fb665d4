"""The specifications, queries and helper methods of `entry_pages.py`."""

# Helper methods call handlers, so their `self` is the subclass.
# mypy: disable-error-code="misc"

from ._somart import FAILURES, Cell, ScaleSpec, Value, handler, ops, preempt, read_ahead, std
from .types import (
    FormOfLoginInput,
    FormOfRequestLinkInput,
    FormOfRequestLinkInput2,
    FormOfSetPasswordInput,
)
lazy from .entry_pages import EntryPages
lazy from .program import App

_PLANS: std.PlanFile = std.PlanFile(globals(), "_entry_pages_plans.json")


class _EntryPagesBase(Cell):
    """The specifications and helper methods of cell EntryPages."""

    soma_name = "EntryPages"
    soma_rejected_to = {
        "login_page": "_login_page_error",
        "signup_page": "_signup_page_error",
        "reset_page": "_reset_page_error",
        "password_page": "_password_page_error",
        "login_page_login_get": "_login_page_error",
        "login_page_login_post": "_login_page_login_form",
        "signup_page_request_link_get": "_signup_page_error",
        "signup_page_request_link_post": "_signup_page_request_link_form",
        "reset_page_request_link_get": "_reset_page_error",
        "reset_page_request_link_post": "_reset_page_request_link_form",
        "password_page_set_password_get": "_password_page_error",
        "password_page_set_password_post": "_password_page_set_password_form",
    }
    soma_login_page = "/login"
    soma_loops = (
        "entry_frame",
        "login_page",
        "signup_page",
        "reset_page",
        "password_page",
        "_login_page_error",
        "_login_page_login_form",
        "login_page_login_get",
        "login_page_login_post",
        "_signup_page_error",
        "_signup_page_request_link_form",
        "signup_page_request_link_get",
        "signup_page_request_link_post",
        "_reset_page_error",
        "_reset_page_request_link_form",
        "reset_page_request_link_get",
        "reset_page_request_link_post",
        "_password_page_error",
        "_password_page_set_password_form",
        "password_page_set_password_get",
        "password_page_set_password_post",
    )
    soma_scale = ScaleSpec(replicas=3, consistency="strong", tolerance=1)
    soma_handler_facts = {
        "entry_frame": {
            "requests": ("req",),
            "memory_only": True,
            "inner": True,
            "affinity": {"accounts": "req.user"},
            "runs_as": "caller",
            "changes": False,
        },
        "login_page": {
            "responses": ("200 text/html", "500"),
            "requests": ("_req",),
            "memory_only": True,
            "affinity": {"accounts": "_req.user"},
            "runs_as": "caller",
            "read_plan": (_PLANS.read_plan("EntryPages.login_page"), {}),
            "straight_line": True,
            "changes": False,
        },
        "signup_page": {
            "responses": ("200 text/html", "500"),
            "requests": ("_req",),
            "memory_only": True,
            "affinity": {"accounts": "_req.user"},
            "runs_as": "caller",
            "read_plan": (_PLANS.read_plan("EntryPages.signup_page"), {}),
            "straight_line": True,
            "changes": False,
        },
        "reset_page": {
            "responses": ("200 text/html", "500"),
            "requests": ("_req",),
            "memory_only": True,
            "affinity": {"accounts": "_req.user"},
            "runs_as": "caller",
            "read_plan": (_PLANS.read_plan("EntryPages.reset_page"), {}),
            "straight_line": True,
            "changes": False,
        },
        "password_page": {
            "responses": ("200 text/html", "500"),
            "requests": ("_req",),
            "memory_only": True,
            "affinity": {"accounts": "_req.user"},
            "runs_as": "caller",
            "read_plan": (_PLANS.read_plan("EntryPages.password_page"), {}),
            "straight_line": True,
            "changes": False,
        },
        "_login_page_error": {
            "responses": ("200 text/html",),
            "requests": ("_req",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "_login_page_login_form": {
            "responses": ("200 text/html", "500"),
            "requests": ("_req",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "login_page_login_get": {
            "responses": ("200 text/html", "500"),
            "requests": ("_req",),
            "memory_only": True,
            "affinity": {"accounts": "_req.user"},
            "runs_as": "caller",
            "sources": {"back": ("query", "back")},
            "read_plan": (_PLANS.read_plan("EntryPages.login_page_login_get"), {}),
            "straight_line": True,
            "changes": False,
        },
        "login_page_login_post": {
            "returns": "Map",
            "inferred": True,
            "responses": ("303", "401"),
            "requests": ("_req",),
            "affinity": {"accounts": "_req.user"},
            "runs_as": "caller",
            "sources": {"back": ("query", "back"), "_form": ("body", "_form")},
        },
        "_signup_page_error": {
            "responses": ("200 text/html",),
            "requests": ("_req",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "_signup_page_request_link_form": {
            "responses": ("200 text/html", "500"),
            "requests": ("_req",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "signup_page_request_link_get": {
            "responses": ("200 text/html", "500"),
            "requests": ("_req",),
            "memory_only": True,
            "affinity": {"accounts": "_req.user"},
            "runs_as": "caller",
            "read_plan": (_PLANS.read_plan("EntryPages.signup_page_request_link_get"), {}),
            "straight_line": True,
            "changes": False,
        },
        "signup_page_request_link_post": {
            "returns": "Map",
            "inferred": True,
            "responses": ("303",),
            "requests": ("_req",),
            "memory_only": True,
            "affinity": {"accounts": "_req.user"},
            "runs_as": "caller",
            "sources": {"_form": ("body", "_form")},
        },
        "_reset_page_error": {
            "responses": ("200 text/html",),
            "requests": ("_req",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "_reset_page_request_link_form": {
            "responses": ("200 text/html", "500"),
            "requests": ("_req",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "reset_page_request_link_get": {
            "responses": ("200 text/html", "500"),
            "requests": ("_req",),
            "memory_only": True,
            "affinity": {"accounts": "_req.user"},
            "runs_as": "caller",
            "read_plan": (_PLANS.read_plan("EntryPages.reset_page_request_link_get"), {}),
            "straight_line": True,
            "changes": False,
        },
        "reset_page_request_link_post": {
            "returns": "Map",
            "inferred": True,
            "responses": ("303",),
            "requests": ("_req",),
            "memory_only": True,
            "affinity": {"accounts": "_req.user"},
            "runs_as": "caller",
            "sources": {"_form": ("body", "_form")},
        },
        "_password_page_error": {
            "responses": ("200 text/html",),
            "requests": ("_req",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "_password_page_set_password_form": {
            "responses": ("200 text/html", "500"),
            "requests": ("_req",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "password_page_set_password_get": {
            "responses": ("200 text/html", "500"),
            "requests": ("_req",),
            "memory_only": True,
            "affinity": {"accounts": "_req.user"},
            "runs_as": "caller",
            "read_plan": (_PLANS.read_plan("EntryPages.password_page_set_password_get"), {}),
            "straight_line": True,
            "changes": False,
        },
        "password_page_set_password_post": {
            "returns": "Map",
            "inferred": True,
            "responses": ("303", "400", "401", "422"),
            "requests": ("_req",),
            "rolls_back_on_error": True,
            "runs_as": "caller",
            "sources": {"_form": ("body", "_form")},
        },
    }
    app: App

    @handler(
        "login_page", "_req: Request", 'back: String = "/"', http_route="GET /login", page="get"
    )
    async def login_page(self: EntryPages, _req: Value, back: str = "/") -> Value:
        """on login_page(_req: Request, back: String = "/") — pages.cell"""
        _view = self.app.Ui.view(_req, await self.entry_frame(_req))
        _title: str = "Login page"
        _parts: list[Value] = []
        view = _view
        _title = "Log in"
        if ops.eq(back, "/email"):
            _parts = _parts + [
                self.app.Ui.text(
                    view, "Until you have confirmed your new address, log in with the old one."
                )
            ]
        _login_form: Value = std.typed_new_form(None, "FormOfLoginInput", _view["zone"])
        _parts = _parts + [
            self.app.Ui.form(
                _view,
                _login_form["errors"],
                std.hidden_fields(_login_form),
                ops.typed(
                    [
                        self.app.Ui.control(_view, _login_form["fields"]["email"]),
                        self.app.Ui.control(_view, _login_form["fields"]["password"]),
                    ]
                ),
                "Log in",
                self.app.Ui.address("/login/-/login", ops.typed({"back": back})),
                None,
            )
        ]
        _parts = _parts + [self.app.Ui.link(std.translate("Sign up", _view), "/signup")]
        _parts = _parts + [
            self.app.Ui.link(std.translate("Forgot your password?", _view), "/reset")
        ]
        return std.without_notice(
            self.app.Ui.page(
                _view,
                _title,
                ops.typed(
                    [
                        self.app.Ui.notice(_view, std.to_string(_notice))
                        for _notice in preempt.paced(std.notices_in(ops.entry(_req, "cookies")))
                    ]
                    + _parts
                ),
            ),
            ops.entry(_req, "cookies"),
        )

    @handler("signup_page", "_req: Request", http_route="GET /signup", page="get")
    async def signup_page(self: EntryPages, _req: Value) -> Value:
        """on signup_page(_req: Request) — pages.cell"""
        _view = self.app.Ui.view(_req, await self.entry_frame(_req))
        _title: str = "Signup page"
        _parts: list[Value] = []
        view = _view
        _title = "Create your account"
        _parts = _parts + [
            self.app.Ui.text(
                view,
                "We mail you a link, with which you choose your password. If the address has an account, the link resets its password.",
            )
        ]
        _request_link_form: Value = std.typed_new_form(
            None, "FormOfRequestLinkInput", _view["zone"]
        )
        _parts = _parts + [
            self.app.Ui.form(
                _view,
                _request_link_form["errors"],
                std.hidden_fields(_request_link_form),
                ops.typed([self.app.Ui.control(_view, _request_link_form["fields"]["email"])]),
                "Send me a link",
                "/signup/-/request_link",
                None,
            )
        ]
        _parts = _parts + [self.app.Ui.link(std.translate("I have an account", _view), "/login")]
        return std.without_notice(
            self.app.Ui.page(
                _view,
                _title,
                ops.typed(
                    [
                        (
                            self.app.Ui.notice(
                                _view,
                                "A link is on its way to you. Only the newest link works, once, and for at most 30 minutes.",
                            )
                            if ops.eq(_view["done"], "request_link")
                            else None
                        )
                    ]
                    + [
                        self.app.Ui.notice(_view, std.to_string(_notice))
                        for _notice in preempt.paced(std.notices_in(ops.entry(_req, "cookies")))
                    ]
                    + _parts
                ),
            ),
            ops.entry(_req, "cookies"),
        )

    @handler("reset_page", "_req: Request", http_route="GET /reset", page="get")
    async def reset_page(self: EntryPages, _req: Value) -> Value:
        """on reset_page(_req: Request) — pages.cell"""
        _view = self.app.Ui.view(_req, await self.entry_frame(_req))
        _title: str = "Reset page"
        _parts: list[Value] = []
        view = _view
        _title = "Reset your password"
        _parts = _parts + [
            self.app.Ui.text(
                view, "We mail you a link. If the address has no account, the link creates one."
            )
        ]
        _request_link_form: Value = std.typed_new_form(
            None, "FormOfRequestLinkInput2", _view["zone"]
        )
        _parts = _parts + [
            self.app.Ui.form(
                _view,
                _request_link_form["errors"],
                std.hidden_fields(_request_link_form),
                ops.typed([self.app.Ui.control(_view, _request_link_form["fields"]["email"])]),
                "Send me a link",
                "/reset/-/request_link",
                None,
            )
        ]
        _parts = _parts + [self.app.Ui.link(std.translate("Back to the login", _view), "/login")]
        return std.without_notice(
            self.app.Ui.page(
                _view,
                _title,
                ops.typed(
                    [
                        (
                            self.app.Ui.notice(
                                _view,
                                "A link is on its way to you. Only the newest link works, once, and for at most 30 minutes.",
                            )
                            if ops.eq(_view["done"], "request_link")
                            else None
                        )
                    ]
                    + [
                        self.app.Ui.notice(_view, std.to_string(_notice))
                        for _notice in preempt.paced(std.notices_in(ops.entry(_req, "cookies")))
                    ]
                    + _parts
                ),
            ),
            ops.entry(_req, "cookies"),
        )

    @handler("password_page", "_req: Request", http_route="GET /password", page="get")
    async def password_page(self: EntryPages, _req: Value) -> Value:
        """on password_page(_req: Request) — pages.cell"""
        _view = self.app.Ui.view(_req, await self.entry_frame(_req))
        _title: str = "Password page"
        _parts: list[Value] = []
        _title = "Choose your password"
        _parts = _parts + [self.app.Ui.fragment_check("/api/password-links/check")]
        _set_password_form: Value = std.typed_new_form(
            None, "FormOfSetPasswordInput", _view["zone"]
        )
        _parts = _parts + [
            self.app.Ui.form(
                _view,
                _set_password_form["errors"],
                std.hidden_fields(_set_password_form),
                ops.typed(
                    [
                        self.app.Ui.control(_view, _set_password_form["fields"]["email"]),
                        self.app.Ui.control(_view, _set_password_form["fields"]["token"]),
                        self.app.Ui.control(_view, _set_password_form["fields"]["password"]),
                    ]
                ),
                "Save",
                "/password/-/set_password",
                None,
                False,
                ops.typed(["email", "token"]),
            )
        ]
        _parts = _parts + [self.app.Ui.link(std.translate("Get a new link", _view), "/reset")]
        return std.without_notice(
            self.app.Ui.page(
                _view,
                _title,
                ops.typed(
                    [
                        self.app.Ui.notice(_view, std.to_string(_notice))
                        for _notice in preempt.paced(std.notices_in(ops.entry(_req, "cookies")))
                    ]
                    + _parts
                ),
            ),
            ops.entry(_req, "cookies"),
        )

    @handler("_login_page_error", "_req: Request", "error: Map")
    async def _login_page_error(self: EntryPages, _req: Value, error: dict[str, Value]) -> Value:
        """on _login_page_error(_req: Request, error: Map) — pages.cell"""
        try:
            _entry_frame_outcome = ops.succeeded(await self.entry_frame(_req))
        except FAILURES as _error:
            _entry_frame_outcome = self.soma_caught(_error)
        _view = self.app.Ui.view(
            _req,
            self.app.codecs.typed(
                (
                    _entry_frame_outcome_value
                    if (_entry_frame_outcome_value := _entry_frame_outcome.get("value")) is not None
                    else {}
                ),
                "Frame",
                "parameter 'frame' of 'view'",
            ),
        )
        return self.app.Ui.error_page(_view, error, "/login")

    @handler("_login_page_login_form", "_req: Request", "back: String", "_form: FormOfLoginInput?")
    async def _login_page_login_form(
        self: EntryPages, _req: Value, back: str, _form: FormOfLoginInput | None = None
    ) -> Value:
        """on _login_page_login_form(_req: Request, back: String, _form: FormOfLoginInput?) — pages.cell"""
        _view = self.app.Ui.view(_req, await self.entry_frame(_req))
        _filled: Value = (
            _form
            if _form is not None
            else std.typed_new_form(None, "FormOfLoginInput", _view["zone"])
        )
        return self.app.Ui.page(
            _view,
            "Log in",
            ops.typed(
                [
                    self.app.Ui.form(
                        _view,
                        _filled["errors"],
                        std.hidden_fields(_filled),
                        ops.typed(
                            [
                                self.app.Ui.control(_view, _filled["fields"]["email"]),
                                self.app.Ui.control(_view, _filled["fields"]["password"]),
                            ]
                        ),
                        "Log in",
                        self.app.Ui.address("/login/-/login", ops.typed({"back": back})),
                        None,
                    ),
                    self.app.Ui.link(std.translate("Sign up", _view), "/signup"),
                    self.app.Ui.link(std.translate("Forgot your password?", _view), "/reset"),
                ]
            ),
        )

    @handler(
        "login_page_login_get",
        "_req: Request",
        'back: String = "/"',
        http_route="GET /login/-/login",
        page="get",
    )
    async def login_page_login_get(self: EntryPages, _req: Value, back: str = "/") -> Value:
        """on login_page_login_get(_req: Request, back: String = "/") — pages.cell"""
        return await self._login_page_login_form(_req, back, None)

    @handler(
        "login_page_login_post",
        "_req: Request",
        'back: String = "/"',
        "_form: FormOfLoginInput",
        http_route="POST /login/-/login",
        form=True,
        page="post",
        rate_limits=(
            ("Accounts.login", 10, 900000, "email and ip", True, (("email", "_form.value.email"),)),
            ("Accounts.login", 100, 900000, "email", True, (("email", "_form.value.email"),)),
            ("Accounts.login", 100, 900000, "ip", True, ()),
        ),
    )
    async def login_page_login_post(
        self: EntryPages, _req: Value, back: str, _form: FormOfLoginInput
    ) -> Value:
        """on login_page_login_post(_req: Request, back: String = "/", _form: FormOfLoginInput) — pages.cell"""
        _view = self.app.Ui.view(_req, await self.entry_frame(_req))
        _entered = self.soma_valid(
            self.soma_binding(std.typed_bind_form("FormOfLoginInput", _form, None, _view))
        )
        result = await self.app.Accounts.login(
            _req,
            self.app.codecs.typed(
                _entered["email"], "String [email, max_length(254)]", "parameter 'email' of 'login'"
            ),
            self.app.codecs.typed(
                _entered["password"],
                "String [min_length(1), max_length(200)]",
                "parameter 'password' of 'login'",
            ),
        )
        return std.redirect_after(result, std.redirect(back, "/login", 303))

    @handler("_signup_page_error", "_req: Request", "error: Map")
    async def _signup_page_error(self: EntryPages, _req: Value, error: dict[str, Value]) -> Value:
        """on _signup_page_error(_req: Request, error: Map) — pages.cell"""
        try:
            _entry_frame_outcome = ops.succeeded(await self.entry_frame(_req))
        except FAILURES as _error:
            _entry_frame_outcome = self.soma_caught(_error)
        _view = self.app.Ui.view(
            _req,
            self.app.codecs.typed(
                (
                    _entry_frame_outcome_value
                    if (_entry_frame_outcome_value := _entry_frame_outcome.get("value")) is not None
                    else {}
                ),
                "Frame",
                "parameter 'frame' of 'view'",
            ),
        )
        return self.app.Ui.error_page(_view, error, "/signup")

    @handler("_signup_page_request_link_form", "_req: Request", "_form: FormOfRequestLinkInput?")
    async def _signup_page_request_link_form(
        self: EntryPages, _req: Value, _form: FormOfRequestLinkInput | None = None
    ) -> Value:
        """on _signup_page_request_link_form(_req: Request, _form: FormOfRequestLinkInput?) — pages.cell"""
        _view = self.app.Ui.view(_req, await self.entry_frame(_req))
        _filled: Value = (
            _form
            if _form is not None
            else std.typed_new_form(None, "FormOfRequestLinkInput", _view["zone"])
        )
        return self.app.Ui.page(
            _view,
            "Create your account",
            ops.typed(
                [
                    self.app.Ui.form(
                        _view,
                        _filled["errors"],
                        std.hidden_fields(_filled),
                        ops.typed([self.app.Ui.control(_view, _filled["fields"]["email"])]),
                        "Send me a link",
                        "/signup/-/request_link",
                        None,
                    ),
                    self.app.Ui.link(std.translate("I have an account", _view), "/login"),
                ]
            ),
        )

    @handler(
        "signup_page_request_link_get",
        "_req: Request",
        http_route="GET /signup/-/request_link",
        page="get",
    )
    async def signup_page_request_link_get(self: EntryPages, _req: Value) -> Value:
        """on signup_page_request_link_get(_req: Request) — pages.cell"""
        return await self._signup_page_request_link_form(_req, None)

    @handler(
        "signup_page_request_link_post",
        "_req: Request",
        "_form: FormOfRequestLinkInput",
        http_route="POST /signup/-/request_link",
        form=True,
        page="post",
        rate_limits=(
            ("Accounts.request_link", 30, 3600000, "ip", False, ()),
            (
                "Accounts.request_link",
                5,
                3600000,
                "email",
                False,
                (("email", "_form.value.email"),),
            ),
        ),
    )
    async def signup_page_request_link_post(
        self: EntryPages, _req: Value, _form: FormOfRequestLinkInput
    ) -> Value:
        """on signup_page_request_link_post(_req: Request, _form: FormOfRequestLinkInput) — pages.cell"""
        _view = self.app.Ui.view(_req, await self.entry_frame(_req))
        _entered = self.soma_valid(
            self.soma_binding(std.typed_bind_form("FormOfRequestLinkInput", _form, None, _view))
        )
        result = await self.app.Accounts.request_link(
            _req,
            self.app.codecs.typed(
                _entered["email"],
                "String [email, max_length(254)]",
                "parameter 'email' of 'request_link'",
            ),
        )
        return std.redirect_after(result, self.app.Ui.back(_req, "/signup", "", "request_link"))

    @handler("_reset_page_error", "_req: Request", "error: Map")
    async def _reset_page_error(self: EntryPages, _req: Value, error: dict[str, Value]) -> Value:
        """on _reset_page_error(_req: Request, error: Map) — pages.cell"""
        try:
            _entry_frame_outcome = ops.succeeded(await self.entry_frame(_req))
        except FAILURES as _error:
            _entry_frame_outcome = self.soma_caught(_error)
        _view = self.app.Ui.view(
            _req,
            self.app.codecs.typed(
                (
                    _entry_frame_outcome_value
                    if (_entry_frame_outcome_value := _entry_frame_outcome.get("value")) is not None
                    else {}
                ),
                "Frame",
                "parameter 'frame' of 'view'",
            ),
        )
        return self.app.Ui.error_page(_view, error, "/reset")

    @handler("_reset_page_request_link_form", "_req: Request", "_form: FormOfRequestLinkInput2?")
    async def _reset_page_request_link_form(
        self: EntryPages, _req: Value, _form: FormOfRequestLinkInput2 | None = None
    ) -> Value:
        """on _reset_page_request_link_form(_req: Request, _form: FormOfRequestLinkInput2?) — pages.cell"""
        _view = self.app.Ui.view(_req, await self.entry_frame(_req))
        _filled: Value = (
            _form
            if _form is not None
            else std.typed_new_form(None, "FormOfRequestLinkInput2", _view["zone"])
        )
        return self.app.Ui.page(
            _view,
            "Reset your password",
            ops.typed(
                [
                    self.app.Ui.form(
                        _view,
                        _filled["errors"],
                        std.hidden_fields(_filled),
                        ops.typed([self.app.Ui.control(_view, _filled["fields"]["email"])]),
                        "Send me a link",
                        "/reset/-/request_link",
                        None,
                    ),
                    self.app.Ui.link(std.translate("Back to the login", _view), "/login"),
                ]
            ),
        )

    @handler(
        "reset_page_request_link_get",
        "_req: Request",
        http_route="GET /reset/-/request_link",
        page="get",
    )
    async def reset_page_request_link_get(self: EntryPages, _req: Value) -> Value:
        """on reset_page_request_link_get(_req: Request) — pages.cell"""
        return await self._reset_page_request_link_form(_req, None)

    @handler(
        "reset_page_request_link_post",
        "_req: Request",
        "_form: FormOfRequestLinkInput2",
        http_route="POST /reset/-/request_link",
        form=True,
        page="post",
        rate_limits=(
            ("Accounts.request_link", 30, 3600000, "ip", False, ()),
            (
                "Accounts.request_link",
                5,
                3600000,
                "email",
                False,
                (("email", "_form.value.email"),),
            ),
        ),
    )
    async def reset_page_request_link_post(
        self: EntryPages, _req: Value, _form: FormOfRequestLinkInput2
    ) -> Value:
        """on reset_page_request_link_post(_req: Request, _form: FormOfRequestLinkInput2) — pages.cell"""
        _view = self.app.Ui.view(_req, await self.entry_frame(_req))
        _entered = self.soma_valid(
            self.soma_binding(std.typed_bind_form("FormOfRequestLinkInput2", _form, None, _view))
        )
        result = await self.app.Accounts.request_link(
            _req,
            self.app.codecs.typed(
                _entered["email"],
                "String [email, max_length(254)]",
                "parameter 'email' of 'request_link'",
            ),
        )
        return std.redirect_after(result, self.app.Ui.back(_req, "/reset", "", "request_link"))

    @handler("_password_page_error", "_req: Request", "error: Map")
    async def _password_page_error(self: EntryPages, _req: Value, error: dict[str, Value]) -> Value:
        """on _password_page_error(_req: Request, error: Map) — pages.cell"""
        try:
            _entry_frame_outcome = ops.succeeded(await self.entry_frame(_req))
        except FAILURES as _error:
            _entry_frame_outcome = self.soma_caught(_error)
        _view = self.app.Ui.view(
            _req,
            self.app.codecs.typed(
                (
                    _entry_frame_outcome_value
                    if (_entry_frame_outcome_value := _entry_frame_outcome.get("value")) is not None
                    else {}
                ),
                "Frame",
                "parameter 'frame' of 'view'",
            ),
        )
        return self.app.Ui.error_page(_view, error, "/password")

    @handler("_password_page_set_password_form", "_req: Request", "_form: FormOfSetPasswordInput?")
    async def _password_page_set_password_form(
        self: EntryPages, _req: Value, _form: FormOfSetPasswordInput | None = None
    ) -> Value:
        """on _password_page_set_password_form(_req: Request, _form: FormOfSetPasswordInput?) — pages.cell"""
        _view = self.app.Ui.view(_req, await self.entry_frame(_req))
        _filled: Value = (
            _form
            if _form is not None
            else std.typed_new_form(None, "FormOfSetPasswordInput", _view["zone"])
        )
        return self.app.Ui.page(
            _view,
            "Choose your password",
            ops.typed(
                [
                    self.app.Ui.form(
                        _view,
                        _filled["errors"],
                        std.hidden_fields(_filled),
                        ops.typed(
                            [
                                self.app.Ui.control(_view, _filled["fields"]["email"]),
                                self.app.Ui.control(_view, _filled["fields"]["token"]),
                                self.app.Ui.control(_view, _filled["fields"]["password"]),
                            ]
                        ),
                        "Save",
                        "/password/-/set_password",
                        None,
                        False,
                        ops.typed(["email", "token"]),
                    ),
                    self.app.Ui.link(std.translate("Get a new link", _view), "/reset"),
                ]
            ),
        )

    @handler(
        "password_page_set_password_get",
        "_req: Request",
        http_route="GET /password/-/set_password",
        page="get",
    )
    async def password_page_set_password_get(self: EntryPages, _req: Value) -> Value:
        """on password_page_set_password_get(_req: Request) — pages.cell"""
        return await self._password_page_set_password_form(_req, None)

    @handler(
        "password_page_set_password_post",
        "_req: Request",
        "_form: FormOfSetPasswordInput",
        http_route="POST /password/-/set_password",
        form=True,
        page="post",
        rate_limits=(("Accounts.set_password", 30, 900000, "ip", True, ()),),
    )
    async def password_page_set_password_post(
        self: EntryPages, _req: Value, _form: FormOfSetPasswordInput
    ) -> Value:
        """on password_page_set_password_post(_req: Request, _form: FormOfSetPasswordInput) — pages.cell"""
        _view = self.app.Ui.view(_req, await self.entry_frame(_req))
        _entered = self.soma_valid(
            self.soma_binding(std.typed_bind_form("FormOfSetPasswordInput", _form, None, _view))
        )
        result = await self.app.Accounts.set_password(
            _req,
            self.app.codecs.typed(
                _entered["email"],
                "String [email, max_length(254)]",
                "parameter 'email' of 'set_password'",
            ),
            _entered["token"],
            self.app.codecs.typed(
                _entered["password"],
                "String [min_length(8), max_length(200)]",
                "parameter 'password' of 'set_password'",
            ),
        )
        return std.redirect_after(result, std.redirect("/", "/password", 303))

    def soma_straight_entry_frame(self: EntryPages, soma_rows: std.Snapshot, req: Value) -> Value:
        return self.app.codecs.typed(
            std.merge(
                {"name": "Notebook"},
                std.with_entries(self.app.Accounts.soma_straight_locale_of(soma_rows, req)),
            ),
            "Frame",
            "result of 'entry_frame'",
        )

    def soma_straight_login_page(
        self: EntryPages, soma_rows: std.Snapshot, _req: Value, back: Value = "/"
    ) -> Value:
        _view = self.app.Ui.view(_req, self.soma_straight_entry_frame(soma_rows, _req))
        _title: str = "Login page"
        _parts: list[Value] = []
        view = _view
        _title = "Log in"
        if ops.eq(back, "/email"):
            _parts = _parts + [
                self.app.Ui.text(
                    view, "Until you have confirmed your new address, log in with the old one."
                )
            ]
        _login_form: Value = std.typed_new_form(None, "FormOfLoginInput", _view["zone"])
        _parts = _parts + [
            self.app.Ui.form(
                _view,
                _login_form["errors"],
                std.hidden_fields(_login_form),
                ops.typed(
                    [
                        self.app.Ui.control(_view, _login_form["fields"]["email"]),
                        self.app.Ui.control(_view, _login_form["fields"]["password"]),
                    ]
                ),
                "Log in",
                self.app.Ui.address("/login/-/login", ops.typed({"back": back})),
                None,
            )
        ]
        _parts = _parts + [self.app.Ui.link(std.translate("Sign up", _view), "/signup")]
        _parts = _parts + [
            self.app.Ui.link(std.translate("Forgot your password?", _view), "/reset")
        ]
        return std.without_notice(
            self.app.Ui.page(
                _view,
                _title,
                ops.typed(
                    [
                        self.app.Ui.notice(_view, std.to_string(_notice))
                        for _notice in preempt.paced(std.notices_in(ops.entry(_req, "cookies")))
                    ]
                    + _parts
                ),
            ),
            ops.entry(_req, "cookies"),
        )

    def soma_straight_signup_page(self: EntryPages, soma_rows: std.Snapshot, _req: Value) -> Value:
        _view = self.app.Ui.view(_req, self.soma_straight_entry_frame(soma_rows, _req))
        _title: str = "Signup page"
        _parts: list[Value] = []
        view = _view
        _title = "Create your account"
        _parts = _parts + [
            self.app.Ui.text(
                view,
                "We mail you a link, with which you choose your password. If the address has an account, the link resets its password.",
            )
        ]
        _request_link_form: Value = std.typed_new_form(
            None, "FormOfRequestLinkInput", _view["zone"]
        )
        _parts = _parts + [
            self.app.Ui.form(
                _view,
                _request_link_form["errors"],
                std.hidden_fields(_request_link_form),
                ops.typed([self.app.Ui.control(_view, _request_link_form["fields"]["email"])]),
                "Send me a link",
                "/signup/-/request_link",
                None,
            )
        ]
        _parts = _parts + [self.app.Ui.link(std.translate("I have an account", _view), "/login")]
        return std.without_notice(
            self.app.Ui.page(
                _view,
                _title,
                ops.typed(
                    [
                        (
                            self.app.Ui.notice(
                                _view,
                                "A link is on its way to you. Only the newest link works, once, and for at most 30 minutes.",
                            )
                            if ops.eq(_view["done"], "request_link")
                            else None
                        )
                    ]
                    + [
                        self.app.Ui.notice(_view, std.to_string(_notice))
                        for _notice in preempt.paced(std.notices_in(ops.entry(_req, "cookies")))
                    ]
                    + _parts
                ),
            ),
            ops.entry(_req, "cookies"),
        )

    def soma_straight_reset_page(self: EntryPages, soma_rows: std.Snapshot, _req: Value) -> Value:
        _view = self.app.Ui.view(_req, self.soma_straight_entry_frame(soma_rows, _req))
        _title: str = "Reset page"
        _parts: list[Value] = []
        view = _view
        _title = "Reset your password"
        _parts = _parts + [
            self.app.Ui.text(
                view, "We mail you a link. If the address has no account, the link creates one."
            )
        ]
        _request_link_form: Value = std.typed_new_form(
            None, "FormOfRequestLinkInput2", _view["zone"]
        )
        _parts = _parts + [
            self.app.Ui.form(
                _view,
                _request_link_form["errors"],
                std.hidden_fields(_request_link_form),
                ops.typed([self.app.Ui.control(_view, _request_link_form["fields"]["email"])]),
                "Send me a link",
                "/reset/-/request_link",
                None,
            )
        ]
        _parts = _parts + [self.app.Ui.link(std.translate("Back to the login", _view), "/login")]
        return std.without_notice(
            self.app.Ui.page(
                _view,
                _title,
                ops.typed(
                    [
                        (
                            self.app.Ui.notice(
                                _view,
                                "A link is on its way to you. Only the newest link works, once, and for at most 30 minutes.",
                            )
                            if ops.eq(_view["done"], "request_link")
                            else None
                        )
                    ]
                    + [
                        self.app.Ui.notice(_view, std.to_string(_notice))
                        for _notice in preempt.paced(std.notices_in(ops.entry(_req, "cookies")))
                    ]
                    + _parts
                ),
            ),
            ops.entry(_req, "cookies"),
        )

    def soma_straight_password_page(
        self: EntryPages, soma_rows: std.Snapshot, _req: Value
    ) -> Value:
        _view = self.app.Ui.view(_req, self.soma_straight_entry_frame(soma_rows, _req))
        _title: str = "Password page"
        _parts: list[Value] = []
        _title = "Choose your password"
        _parts = _parts + [self.app.Ui.fragment_check("/api/password-links/check")]
        _set_password_form: Value = std.typed_new_form(
            None, "FormOfSetPasswordInput", _view["zone"]
        )
        _parts = _parts + [
            self.app.Ui.form(
                _view,
                _set_password_form["errors"],
                std.hidden_fields(_set_password_form),
                ops.typed(
                    [
                        self.app.Ui.control(_view, _set_password_form["fields"]["email"]),
                        self.app.Ui.control(_view, _set_password_form["fields"]["token"]),
                        self.app.Ui.control(_view, _set_password_form["fields"]["password"]),
                    ]
                ),
                "Save",
                "/password/-/set_password",
                None,
                False,
                ops.typed(["email", "token"]),
            )
        ]
        _parts = _parts + [self.app.Ui.link(std.translate("Get a new link", _view), "/reset")]
        return std.without_notice(
            self.app.Ui.page(
                _view,
                _title,
                ops.typed(
                    [
                        self.app.Ui.notice(_view, std.to_string(_notice))
                        for _notice in preempt.paced(std.notices_in(ops.entry(_req, "cookies")))
                    ]
                    + _parts
                ),
            ),
            ops.entry(_req, "cookies"),
        )

    def soma_straight__login_page_login_form(
        self: EntryPages, soma_rows: std.Snapshot, _req: Value, back: Value, _form: Value = None
    ) -> Value:
        _view = self.app.Ui.view(_req, self.soma_straight_entry_frame(soma_rows, _req))
        _filled: Value = (
            _form
            if _form is not None
            else std.typed_new_form(None, "FormOfLoginInput", _view["zone"])
        )
        return self.app.Ui.page(
            _view,
            "Log in",
            ops.typed(
                [
                    self.app.Ui.form(
                        _view,
                        _filled["errors"],
                        std.hidden_fields(_filled),
                        ops.typed(
                            [
                                self.app.Ui.control(_view, _filled["fields"]["email"]),
                                self.app.Ui.control(_view, _filled["fields"]["password"]),
                            ]
                        ),
                        "Log in",
                        self.app.Ui.address("/login/-/login", ops.typed({"back": back})),
                        None,
                    ),
                    self.app.Ui.link(std.translate("Sign up", _view), "/signup"),
                    self.app.Ui.link(std.translate("Forgot your password?", _view), "/reset"),
                ]
            ),
        )

    def soma_straight_login_page_login_get(
        self: EntryPages, soma_rows: std.Snapshot, _req: Value, back: Value = "/"
    ) -> Value:
        return self.soma_straight__login_page_login_form(soma_rows, _req, back, None)

    def soma_straight__signup_page_request_link_form(
        self: EntryPages, soma_rows: std.Snapshot, _req: Value, _form: Value = None
    ) -> Value:
        _view = self.app.Ui.view(_req, self.soma_straight_entry_frame(soma_rows, _req))
        _filled: Value = (
            _form
            if _form is not None
            else std.typed_new_form(None, "FormOfRequestLinkInput", _view["zone"])
        )
        return self.app.Ui.page(
            _view,
            "Create your account",
            ops.typed(
                [
                    self.app.Ui.form(
                        _view,
                        _filled["errors"],
                        std.hidden_fields(_filled),
                        ops.typed([self.app.Ui.control(_view, _filled["fields"]["email"])]),
                        "Send me a link",
                        "/signup/-/request_link",
                        None,
                    ),
                    self.app.Ui.link(std.translate("I have an account", _view), "/login"),
                ]
            ),
        )

    def soma_straight_signup_page_request_link_get(
        self: EntryPages, soma_rows: std.Snapshot, _req: Value
    ) -> Value:
        return self.soma_straight__signup_page_request_link_form(soma_rows, _req, None)

    def soma_straight__reset_page_request_link_form(
        self: EntryPages, soma_rows: std.Snapshot, _req: Value, _form: Value = None
    ) -> Value:
        _view = self.app.Ui.view(_req, self.soma_straight_entry_frame(soma_rows, _req))
        _filled: Value = (
            _form
            if _form is not None
            else std.typed_new_form(None, "FormOfRequestLinkInput2", _view["zone"])
        )
        return self.app.Ui.page(
            _view,
            "Reset your password",
            ops.typed(
                [
                    self.app.Ui.form(
                        _view,
                        _filled["errors"],
                        std.hidden_fields(_filled),
                        ops.typed([self.app.Ui.control(_view, _filled["fields"]["email"])]),
                        "Send me a link",
                        "/reset/-/request_link",
                        None,
                    ),
                    self.app.Ui.link(std.translate("Back to the login", _view), "/login"),
                ]
            ),
        )

    def soma_straight_reset_page_request_link_get(
        self: EntryPages, soma_rows: std.Snapshot, _req: Value
    ) -> Value:
        return self.soma_straight__reset_page_request_link_form(soma_rows, _req, None)

    def soma_straight__password_page_set_password_form(
        self: EntryPages, soma_rows: std.Snapshot, _req: Value, _form: Value = None
    ) -> Value:
        _view = self.app.Ui.view(_req, self.soma_straight_entry_frame(soma_rows, _req))
        _filled: Value = (
            _form
            if _form is not None
            else std.typed_new_form(None, "FormOfSetPasswordInput", _view["zone"])
        )
        return self.app.Ui.page(
            _view,
            "Choose your password",
            ops.typed(
                [
                    self.app.Ui.form(
                        _view,
                        _filled["errors"],
                        std.hidden_fields(_filled),
                        ops.typed(
                            [
                                self.app.Ui.control(_view, _filled["fields"]["email"]),
                                self.app.Ui.control(_view, _filled["fields"]["token"]),
                                self.app.Ui.control(_view, _filled["fields"]["password"]),
                            ]
                        ),
                        "Save",
                        "/password/-/set_password",
                        None,
                        False,
                        ops.typed(["email", "token"]),
                    ),
                    self.app.Ui.link(std.translate("Get a new link", _view), "/reset"),
                ]
            ),
        )

    def soma_straight_password_page_set_password_get(
        self: EntryPages, soma_rows: std.Snapshot, _req: Value
    ) -> Value:
        return self.soma_straight__password_page_set_password_form(soma_rows, _req, None)

    def soma_keys_entry_frame(
        self: EntryPages, soma_keys: read_ahead.KeyCollector, req: Value = None
    ) -> None:
        soma_keys.call(self.app.Accounts.soma_keys_locale_of, req)

    def soma_keys_login_page(
        self: EntryPages, soma_keys: read_ahead.KeyCollector, _req: Value = None, back: Value = None
    ) -> None:
        soma_keys.call(self.soma_keys_entry_frame, _req)

    def soma_keys_signup_page(
        self: EntryPages, soma_keys: read_ahead.KeyCollector, _req: Value = None
    ) -> None:
        soma_keys.call(self.soma_keys_entry_frame, _req)

    def soma_keys_reset_page(
        self: EntryPages, soma_keys: read_ahead.KeyCollector, _req: Value = None
    ) -> None:
        soma_keys.call(self.soma_keys_entry_frame, _req)

    def soma_keys_password_page(
        self: EntryPages, soma_keys: read_ahead.KeyCollector, _req: Value = None
    ) -> None:
        soma_keys.call(self.soma_keys_entry_frame, _req)

    def soma_keys__login_page_error(
        self: EntryPages,
        soma_keys: read_ahead.KeyCollector,
        _req: Value = None,
        error: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_entry_frame, _req)

    def soma_keys__login_page_login_form(
        self: EntryPages,
        soma_keys: read_ahead.KeyCollector,
        _req: Value = None,
        back: Value = None,
        _form: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_entry_frame, _req)

    def soma_keys_login_page_login_get(
        self: EntryPages, soma_keys: read_ahead.KeyCollector, _req: Value = None, back: Value = None
    ) -> None:
        soma_keys.call(self.soma_keys__login_page_login_form, _req, None, None)

    def soma_keys_login_page_login_post(
        self: EntryPages,
        soma_keys: read_ahead.KeyCollector,
        _req: Value = None,
        back: Value = None,
        _form: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_entry_frame, _req)

    def soma_keys__signup_page_error(
        self: EntryPages,
        soma_keys: read_ahead.KeyCollector,
        _req: Value = None,
        error: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_entry_frame, _req)

    def soma_keys__signup_page_request_link_form(
        self: EntryPages,
        soma_keys: read_ahead.KeyCollector,
        _req: Value = None,
        _form: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_entry_frame, _req)

    def soma_keys_signup_page_request_link_get(
        self: EntryPages, soma_keys: read_ahead.KeyCollector, _req: Value = None
    ) -> None:
        soma_keys.call(self.soma_keys__signup_page_request_link_form, _req, None)

    def soma_keys_signup_page_request_link_post(
        self: EntryPages,
        soma_keys: read_ahead.KeyCollector,
        _req: Value = None,
        _form: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_entry_frame, _req)
        soma_keys.call(self.app.Accounts.soma_keys_request_link, _req, None)

    def soma_keys__reset_page_error(
        self: EntryPages,
        soma_keys: read_ahead.KeyCollector,
        _req: Value = None,
        error: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_entry_frame, _req)

    def soma_keys__reset_page_request_link_form(
        self: EntryPages,
        soma_keys: read_ahead.KeyCollector,
        _req: Value = None,
        _form: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_entry_frame, _req)

    def soma_keys_reset_page_request_link_get(
        self: EntryPages, soma_keys: read_ahead.KeyCollector, _req: Value = None
    ) -> None:
        soma_keys.call(self.soma_keys__reset_page_request_link_form, _req, None)

    def soma_keys_reset_page_request_link_post(
        self: EntryPages,
        soma_keys: read_ahead.KeyCollector,
        _req: Value = None,
        _form: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_entry_frame, _req)
        soma_keys.call(self.app.Accounts.soma_keys_request_link, _req, None)

    def soma_keys__password_page_error(
        self: EntryPages,
        soma_keys: read_ahead.KeyCollector,
        _req: Value = None,
        error: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_entry_frame, _req)

    def soma_keys__password_page_set_password_form(
        self: EntryPages,
        soma_keys: read_ahead.KeyCollector,
        _req: Value = None,
        _form: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_entry_frame, _req)

    def soma_keys_password_page_set_password_get(
        self: EntryPages, soma_keys: read_ahead.KeyCollector, _req: Value = None
    ) -> None:
        soma_keys.call(self.soma_keys__password_page_set_password_form, _req, None)
