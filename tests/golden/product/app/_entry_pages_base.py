"""The specifications, queries and helper methods of `entry_pages.py`."""

# Helper methods call handlers, so their `self` is the subclass.
# mypy: disable-error-code="misc"

from ._somart import FAILURES, Cell, ScaleSpec, Value, handler, ops, preempt, std
from .types import FormOfLoginInput, FormOfRequestLinkInput, FormOfSetPasswordInput
lazy from .entry_pages import EntryPages
lazy from .program import App


class _EntryPagesBase(Cell):
    """The specifications and helper methods of cell EntryPages."""

    soma_name = "EntryPages"
    soma_rejected_to = {
        "login_page": "_login_page_error",
        "link_page": "_link_page_error",
        "password_page": "_password_page_error",
        "login_page_login_get": "_login_page_error",
        "login_page_login_post": "_login_page_login_form",
        "link_page_request_link_get": "_link_page_error",
        "link_page_request_link_post": "_link_page_request_link_form",
        "password_page_set_password_get": "_password_page_error",
        "password_page_set_password_post": "_password_page_set_password_form",
    }
    soma_login_page = "/login"
    soma_loops = (
        "login_page",
        "link_page",
        "password_page",
        "_login_page_error",
        "_login_page_login_form",
        "login_page_login_get",
        "login_page_login_post",
        "_link_page_error",
        "_link_page_request_link_form",
        "link_page_request_link_get",
        "link_page_request_link_post",
        "_password_page_error",
        "_password_page_set_password_form",
        "password_page_set_password_get",
        "password_page_set_password_post",
    )
    soma_scale = ScaleSpec(replicas=3, consistency="strong", tolerance=1)
    soma_handler_facts = {
        "entry_frame": {"inner": True, "changes": False},
        "login_page": {
            "responses": ("200 text/html", "500"),
            "requests": ("_req",),
            "changes": False,
        },
        "link_page": {
            "responses": ("200 text/html", "500"),
            "requests": ("_req",),
            "changes": False,
        },
        "password_page": {
            "responses": ("200 text/html", "500"),
            "requests": ("_req",),
            "changes": False,
        },
        "_login_page_error": {
            "responses": ("200 text/html",),
            "requests": ("_req",),
            "inner": True,
            "changes": False,
        },
        "_login_page_login_form": {
            "responses": ("200 text/html", "500"),
            "requests": ("_req",),
            "inner": True,
            "changes": False,
        },
        "login_page_login_get": {
            "responses": ("200 text/html", "500"),
            "requests": ("_req",),
            "sources": {"back": ("query", "back")},
            "changes": False,
        },
        "login_page_login_post": {
            "returns": "Map",
            "inferred": True,
            "responses": ("303", "401"),
            "requests": ("_req",),
            "affinity": {"accounts": ""},
            "sources": {"back": ("query", "back"), "_form": ("body", "_form")},
        },
        "_link_page_error": {
            "responses": ("200 text/html",),
            "requests": ("_req",),
            "inner": True,
            "changes": False,
        },
        "_link_page_request_link_form": {
            "responses": ("200 text/html", "500"),
            "requests": ("_req",),
            "inner": True,
            "changes": False,
        },
        "link_page_request_link_get": {
            "responses": ("200 text/html", "500"),
            "requests": ("_req",),
            "changes": False,
        },
        "link_page_request_link_post": {
            "returns": "Map",
            "inferred": True,
            "responses": ("303",),
            "requests": ("_req",),
            "memory_only": True,
            "sources": {"_form": ("body", "_form")},
        },
        "_password_page_error": {
            "responses": ("200 text/html",),
            "requests": ("_req",),
            "inner": True,
            "changes": False,
        },
        "_password_page_set_password_form": {
            "responses": ("200 text/html", "500"),
            "requests": ("_req",),
            "inner": True,
            "changes": False,
        },
        "password_page_set_password_get": {
            "responses": ("200 text/html", "500"),
            "requests": ("_req",),
            "changes": False,
        },
        "password_page_set_password_post": {
            "returns": "Map",
            "inferred": True,
            "responses": ("303", "400", "401", "422"),
            "requests": ("_req",),
            "rolls_back_on_error": True,
            "sources": {"_form": ("body", "_form")},
        },
    }
    app: App

    @handler(
        "login_page", "_req: Request", 'back: String = "/"', http_route="GET /login", page="get"
    )
    def login_page(self: EntryPages, _req: Value, back: str = "/") -> Value:
        """on login_page(_req: Request, back: String = "/") — pages.cell"""
        _view = self.app.Ui.view(_req, self.entry_frame())
        _title: str = "Login page"
        _parts: list[Value] = []
        _title = "Log in with your old address" if ops.eq(back, "/email") else "Log in"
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
        _parts = _parts + [
            self.app.Ui.link(std.translate("Sign up, or reset your password", _view), "/link")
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

    @handler("link_page", "_req: Request", http_route="GET /link", page="get")
    def link_page(self: EntryPages, _req: Value) -> Value:
        """on link_page(_req: Request) — pages.cell"""
        _view = self.app.Ui.view(_req, self.entry_frame())
        _title: str = "Link page"
        _parts: list[Value] = []
        _title = "Sign up, or reset your password"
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
                "/link/-/request_link",
                None,
            )
        ]
        _parts = _parts + [self.app.Ui.link(std.translate("Log in", _view), "/login")]
        return std.without_notice(
            self.app.Ui.page(
                _view,
                _title,
                ops.typed(
                    [
                        (
                            self.app.Ui.notice(_view, "A link is on its way to you.")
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
    def password_page(self: EntryPages, _req: Value) -> Value:
        """on password_page(_req: Request) — pages.cell"""
        _view = self.app.Ui.view(_req, self.entry_frame())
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
        _parts = _parts + [self.app.Ui.link(std.translate("Get a new link", _view), "/link")]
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
    def _login_page_error(self: EntryPages, _req: Value, error: dict[str, Value]) -> Value:
        """on _login_page_error(_req: Request, error: Map) — pages.cell"""
        try:
            _entry_frame_outcome = ops.succeeded(self.entry_frame())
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
    def _login_page_login_form(
        self: EntryPages, _req: Value, back: str, _form: FormOfLoginInput | None = None
    ) -> Value:
        """on _login_page_login_form(_req: Request, back: String, _form: FormOfLoginInput?) — pages.cell"""
        _view = self.app.Ui.view(_req, self.entry_frame())
        _filled: Value = (
            _form
            if _form is not None
            else std.typed_new_form(None, "FormOfLoginInput", _view["zone"])
        )
        return self.app.Ui.page(
            _view,
            "Log in with your old address" if ops.eq(back, "/email") else "Log in",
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
                    self.app.Ui.link(
                        std.translate("Sign up, or reset your password", _view), "/link"
                    ),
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
    def login_page_login_get(self: EntryPages, _req: Value, back: str = "/") -> Value:
        """on login_page_login_get(_req: Request, back: String = "/") — pages.cell"""
        return self._login_page_login_form(_req, back, None)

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
        _view = self.app.Ui.view(_req, self.entry_frame())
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

    @handler("_link_page_error", "_req: Request", "error: Map")
    def _link_page_error(self: EntryPages, _req: Value, error: dict[str, Value]) -> Value:
        """on _link_page_error(_req: Request, error: Map) — pages.cell"""
        try:
            _entry_frame_outcome = ops.succeeded(self.entry_frame())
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
        return self.app.Ui.error_page(_view, error, "/link")

    @handler("_link_page_request_link_form", "_req: Request", "_form: FormOfRequestLinkInput?")
    def _link_page_request_link_form(
        self: EntryPages, _req: Value, _form: FormOfRequestLinkInput | None = None
    ) -> Value:
        """on _link_page_request_link_form(_req: Request, _form: FormOfRequestLinkInput?) — pages.cell"""
        _view = self.app.Ui.view(_req, self.entry_frame())
        _filled: Value = (
            _form
            if _form is not None
            else std.typed_new_form(None, "FormOfRequestLinkInput", _view["zone"])
        )
        return self.app.Ui.page(
            _view,
            "Sign up, or reset your password",
            ops.typed(
                [
                    self.app.Ui.form(
                        _view,
                        _filled["errors"],
                        std.hidden_fields(_filled),
                        ops.typed([self.app.Ui.control(_view, _filled["fields"]["email"])]),
                        "Send me a link",
                        "/link/-/request_link",
                        None,
                    ),
                    self.app.Ui.link(std.translate("Log in", _view), "/login"),
                ]
            ),
        )

    @handler(
        "link_page_request_link_get",
        "_req: Request",
        http_route="GET /link/-/request_link",
        page="get",
    )
    def link_page_request_link_get(self: EntryPages, _req: Value) -> Value:
        """on link_page_request_link_get(_req: Request) — pages.cell"""
        return self._link_page_request_link_form(_req, None)

    @handler(
        "link_page_request_link_post",
        "_req: Request",
        "_form: FormOfRequestLinkInput",
        http_route="POST /link/-/request_link",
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
    async def link_page_request_link_post(
        self: EntryPages, _req: Value, _form: FormOfRequestLinkInput
    ) -> Value:
        """on link_page_request_link_post(_req: Request, _form: FormOfRequestLinkInput) — pages.cell"""
        _view = self.app.Ui.view(_req, self.entry_frame())
        _entered = self.soma_valid(
            self.soma_binding(std.typed_bind_form("FormOfRequestLinkInput", _form, None, _view))
        )
        result = await self.app.Accounts.request_link(
            self.app.codecs.typed(
                _entered["email"],
                "String [email, max_length(254)]",
                "parameter 'email' of 'request_link'",
            )
        )
        return std.redirect_after(result, self.app.Ui.back(_req, "/link", "", "request_link"))

    @handler("_password_page_error", "_req: Request", "error: Map")
    def _password_page_error(self: EntryPages, _req: Value, error: dict[str, Value]) -> Value:
        """on _password_page_error(_req: Request, error: Map) — pages.cell"""
        try:
            _entry_frame_outcome = ops.succeeded(self.entry_frame())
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
    def _password_page_set_password_form(
        self: EntryPages, _req: Value, _form: FormOfSetPasswordInput | None = None
    ) -> Value:
        """on _password_page_set_password_form(_req: Request, _form: FormOfSetPasswordInput?) — pages.cell"""
        _view = self.app.Ui.view(_req, self.entry_frame())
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
                    self.app.Ui.link(std.translate("Get a new link", _view), "/link"),
                ]
            ),
        )

    @handler(
        "password_page_set_password_get",
        "_req: Request",
        http_route="GET /password/-/set_password",
        page="get",
    )
    def password_page_set_password_get(self: EntryPages, _req: Value) -> Value:
        """on password_page_set_password_get(_req: Request) — pages.cell"""
        return self._password_page_set_password_form(_req, None)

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
        _view = self.app.Ui.view(_req, self.entry_frame())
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
