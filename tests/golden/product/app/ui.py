"""Cell Ui of ui.cell."""

from ._somart import Lambda, Value, handler, ops, preempt, std
from ._ui_base import _UiBase
from .types import FormChoice, FormField, Frame, PageView, TableColumn, TableRow


class Ui(_UiBase):
    """cell Ui — ui.cell"""

    @handler("view", "req: Request", "frame: Frame", returns="PageView")
    def view(self, req: Value, frame: Frame) -> PageView:
        """on view(req: Request, frame: Frame) — ui.cell"""
        query: Value = std.without(
            ops.entry(req, "query"),
            [
                name
                for name in preempt.paced(
                    std.items("filter", ops.own_field(ops.entry(req, "query"), "keys"))
                )
                if std.starts_with(name, "_")
            ],
        )
        own: str = std.url_encode(query) if ops.eq(ops.entry(req, "method"), "GET") else ""
        place: Value = self._carried(req) if std.contains(ops.entry(req, "query"), "_back") else own
        back: str = "" if ops.eq(place, "") else std.url_encode({"_back": place})
        done: str = std.to_string(
            _done if (_done := ops.index(ops.entry(req, "query"), "_done")) is not None else ""
        )
        moved: str = std.to_string(
            _moved if (_moved := ops.index(ops.entry(req, "query"), "_moved")) is not None else ""
        )
        return ops.typed(
            std.with_(
                frame,
                "method",
                ops.entry(req, "method"),
                "path",
                ops.entry(req, "path"),
                "query",
                query,
                "back",
                back,
                "done",
                done,
                "moved",
                moved,
            )
        )

    @handler("word", "view: PageView", "text: String", returns="String")
    def word(self, view: PageView, text: str) -> str:
        """on word(view: PageView, text: String) — ui.cell"""
        if std.len(view["words"]) == 0:
            return text
        message: Value = self._translation(view["words"], text)
        parts: list[Value] = std.split_limited(text, ": ", 2)
        if message is not None or len(parts) == 1:
            return ops.typed(message if message is not None else text)
        return ops.typed(
            std.join(
                [
                    (
                        _translation
                        if (_translation := self._translation(view["words"], ops.typed(part)))
                        is not None
                        else part
                    )
                    for part in preempt.paced(parts)
                ],
                ": ",
            )
        )

    @handler("_translation", "words: Map<String, String>", "text: String", returns="String?")
    def _translation(self, words: dict[str, str], text: str) -> str | None:
        """on _translation(words: Map<String, String>, text: String) — ui.cell"""
        if std.contains(words, text):
            return ops.typed(ops.index(words, text))
        placeholder = "\\x7b\\w+\\x7d"
        templates: list[Value] = [
            key for key in preempt.paced(ops.field(words, "keys")) if std.contains(key, "{")
        ]
        for key in std.sort_by_keys(
            templates, std.Order({}), (Lambda("key", lambda key: std.len(key)), "desc")
        ):
            if preempt.due:
                preempt.poll()
            ends: list[Value] = std.regex_split(key, placeholder)
            stop: int = std.len(text) - std.len(ops.index(ends, -1))
            if len(ends) == 2 and stop > std.len(ops.index(ends, 0)):
                if std.starts_with(text, ops.index(ends, 0)) and std.ends_with(
                    text, ops.index(ends, 1)
                ):
                    value: Value = std.slice(text, std.len(ops.index(ends, 0)), stop)
                    return ops.typed(
                        std.join(
                            std.regex_split(
                                _word if (_word := ops.index(words, key)) is not None else key,
                                placeholder,
                            ),
                            value,
                        )
                    )
        return None

    @handler("page", "view: PageView", "title: String", "parts: List<Any>")
    def page(self, view: PageView, title: str, parts: list[Value]) -> Value:
        """on page(view: PageView, title: String, parts: List<Any>) — ui.cell"""
        heading: Value = _word if (_word := ops.index(view["words"], title)) is not None else title
        tab: Value = (
            heading
            if ops.eq(view["name"], "")
            else "".join([ops.text(heading), " · ", ops.text(view["name"])])
        )
        _chosen: Value
        if ops.entry(view, "stylesheet") is not None:
            file: str = std.regex_replace(ops.entry(view, "stylesheet"), "^/static/", "")
            _chosen = std.markup(f"<link rel='stylesheet' href='/static/{std.in_path(file)}'>")
        else:
            _chosen = None
        own: Value = _chosen
        return std.markup(
            "".join(
                [
                    "<!doctype html><html",
                    std.optional_attribute(" lang='", std.in_attribute, view["language"]),
                    "><head><meta charset='utf-8'>\n<meta name='viewport' content='width=device-width, initial-scale=1'><title>",
                    std.in_attribute(tab),
                    "</title>\n<link rel='stylesheet' href='/_ui/ui.css'>",
                    std.in_text(own),
                    "<script src='/_ui/ui.js' defer></script></head>\n<body",
                    std.optional_attribute(" data-method='", std.in_attribute, view["method"]),
                    ">",
                    std.in_text(self._header(view)),
                    "<main><h1>",
                    std.in_text(heading),
                    "</h1>\n",
                    std.in_text(parts),
                    "</main></body></html>",
                ]
            )
        )

    @handler("_header", "view: PageView")
    def _header(self, view: PageView) -> Value:
        """on _header(view: PageView) — ui.cell"""
        if ops.eq(view["name"], "") and len(view["menu"]) == 0:
            return None
        addresses: list[Value] = [self._address_of(item) for item in preempt.paced(view["menu"])]
        current: Value = std.extreme_by(
            [
                address
                for address in preempt.paced(addresses)
                if ops.ne(address, "")
                and std.starts_with("".join([ops.text(view["path"]), "/"]), f"{ops.text(address)}/")
            ],
            std.Order({}),
            Lambda("address", lambda address: std.len(address)),
            "max_by",
        )
        _zip: Value = std.zip(view["menu"], addresses)

        def _step(item: Value) -> Value:
            mark: Value = (
                "page"
                if ops.eq(
                    ops.entry(item, "right"), current if current is not None else view["path"]
                )
                else None
            )
            return std.markup(
                "".join(
                    [
                        "<li",
                        std.optional_attribute(" aria-current='", std.in_attribute, mark),
                        ">",
                        std.in_text(ops.entry(item, "left")),
                        "</li>",
                    ]
                )
            )

        items: list[Value] = std.map(_zip, Lambda("item", _step))
        label = self.word(view, "Menu")
        menu: Value = (
            std.markup(
                "".join(
                    [
                        "<nav",
                        std.optional_attribute(" aria-label='", std.in_attribute, label),
                        "><ul>",
                        std.in_text(items),
                        "</ul></nav>",
                    ]
                )
            )
            if len(items) > 0
            else None
        )
        return std.markup(
            "".join(
                [
                    "<header class='ui-header'><strong>",
                    std.in_text(view["name"]),
                    "</strong>",
                    std.in_text(menu),
                    "</header>",
                ]
            )
        )

    @handler("_address_of", "item: Any", returns="String")
    def _address_of(self, item: Value) -> str:
        """on _address_of(item: Any) — ui.cell"""
        rest: Value = (
            _split
            if (_split := ops.method(std.split(std.to_string(item), "href='"), "get", [1]))
            is not None
            else ""
        )
        return ops.typed(ops.index(std.regex_split(rest, "['?#]"), 0))

    @handler("heading", "view: PageView", "text: String")
    def heading(self, view: PageView, text: str) -> Value:
        """on heading(view: PageView, text: String) — ui.cell"""
        return std.markup(
            "".join(
                [
                    "<h2>",
                    std.in_text(
                        _word if (_word := ops.index(view["words"], text)) is not None else text
                    ),
                    "</h2>",
                ]
            )
        )

    @handler("text", "view: PageView", "text: String")
    def text(self, view: PageView, text: str) -> Value:
        """on text(view: PageView, text: String) — ui.cell"""
        return std.markup(
            "".join(
                [
                    "<p>",
                    std.in_text(
                        _word if (_word := ops.index(view["words"], text)) is not None else text
                    ),
                    "</p>",
                ]
            )
        )

    @handler("error_page", "view: PageView", "error: Map", 'origin: String = "/"')
    def error_page(self, view: PageView, error: dict[str, Value], origin: str = "/") -> Value:
        """on error_page(view: PageView, error: Map, origin: String = "/") — ui.cell"""
        titles: Value = {"403": "Not allowed", "404": "Not found", "429": "Too many requests"}
        title: Value = (
            _title
            if (_title := ops.index(titles, std.to_string(ops.entry(error, "status")))) is not None
            else "That did not work"
        )
        way_out: Value = (
            self.link(self.word(view, "To the start page"), "/")
            if ops.eq(origin, view["path"]) or ops.eq(origin, "/")
            else self.link(self.word(view, "Back"), self.place(view, origin))
        )
        return self.page(
            view,
            self.app.codecs.typed(title, "String", "parameter 'title' of 'page'"),
            ops.typed(
                [
                    self._errors(view, ops.typed([std.to_string(ops.entry(error, "message"))])),
                    way_out,
                ]
            ),
        )

    @handler("notice", "view: PageView", "text: String")
    def notice(self, view: PageView, text: str) -> Value:
        """on notice(view: PageView, text: String) — ui.cell"""
        return std.markup(
            f"<p class='ui-notice' role='status'>{std.in_text(self.word(view, text))}</p>"
        )

    @handler("_errors", "view: PageView", "errors: List<String>")
    def _errors(self, view: PageView, errors: list[str]) -> Value:
        """on _errors(view: PageView, errors: List<String>) — ui.cell"""
        if len(errors) == 0:
            return None
        lines: list[Value] = [
            std.markup(f"<p>{std.in_text(self.word(view, ops.typed(error)))}</p>")
            for error in preempt.paced(errors)
        ]
        return std.markup(
            f"<div class='ui-errors' role='alert' tabindex='-1'>{std.in_text(lines)}</div>"
        )

    @handler("show", "view: PageView", "labels: List<String>", "values: List<Any>")
    def show(self, view: PageView, labels: list[str], values: list[Value]) -> Value:
        """on show(view: PageView, labels: List<String>, values: List<Any>) — ui.cell"""
        pairs: list[Value] = std.map(
            std.zip(labels, values),
            Lambda(
                "pair",
                lambda pair: std.markup(
                    "".join(
                        [
                            "<dt>",
                            std.in_text(
                                _word
                                if (_word := ops.index(view["words"], ops.entry(pair, "left")))
                                is not None
                                else ops.entry(pair, "left")
                            ),
                            "</dt><dd>",
                            std.in_text(ops.entry(pair, "right")),
                            "</dd>",
                        ]
                    )
                ),
            ),
        )
        return std.markup(f"<dl>{std.in_text(pairs)}</dl>")

    @handler(
        "filters", "view: PageView", "prefix: String", "names: List<String>", "controls: List<Any>"
    )
    def filters(
        self, view: PageView, prefix: str, names: list[str], controls: list[Value]
    ) -> Value:
        """on filters(view: PageView, prefix: String, names: List<String>, controls: List<Any>) — ui.cell"""
        others: Value = std.without(view["query"], names + [f"{ops.text(prefix)}page"])
        kept: list[Value] = std.map(
            ops.own_field(others, "keys"),
            Lambda(
                "name",
                lambda name: [
                    self._hidden(
                        self.app.codecs.typed(name, "String", "parameter 'name' of '_hidden'"),
                        value,
                    )
                    for value in preempt.paced(std.flatten([ops.index(others, name)]))
                ],
            ),
        )
        all_: str = std.to_string(
            std.markup(f"<option value=''>{std.in_text(self.word(view, 'All'))}</option>")
        )
        drawn: str = std.replace(
            std.to_string(std.markup(f"{std.in_text(controls)}")),
            "<option value=''></option>",
            all_,
        )
        zone: Value = (
            self._hidden("_timezone", view["zone"])
            if std.contains(drawn, "type='datetime-local'")
            else None
        )
        label = self.word(view, "Search" if ops.eq(names, [f"{ops.text(prefix)}q"]) else "Filter")
        return std.markup(
            "".join(
                [
                    "<form class='ui-filters'",
                    std.optional_attribute(" action='", std.in_address, view["path"]),
                    ">",
                    std.in_text(std.trusted_html(drawn)),
                    std.in_text(kept),
                    std.in_text(zone),
                    "\n<button>",
                    std.in_text(label),
                    "</button></form>",
                ]
            )
        )

    @handler("_hidden", "name: String", "value: Any")
    def _hidden(self, name: str, value: Value) -> Value:
        """on _hidden(name: String, value: Any) — ui.cell"""
        return std.markup(
            "".join(
                [
                    "<input type='hidden'",
                    std.optional_attribute(" name='", std.in_attribute, name),
                    " value='",
                    std.in_attribute(value),
                    "'>",
                ]
            )
        )

    @handler(
        "table",
        "view: PageView",
        "prefix: String",
        "columns: List<TableColumn>",
        "rows: List<TableRow>",
        'sort: String = ""',
        'dir: String = "asc"',
        "is_filtered: Bool = false",
    )
    def table(
        self,
        view: PageView,
        prefix: str,
        columns: list[TableColumn],
        rows: list[TableRow],
        sort: str = "",
        dir_: str = "asc",
        is_filtered: bool = False,
    ) -> Value:
        """on table(view: PageView, prefix: String, columns: List<TableColumn>, rows: List<TableRow>, sort: String = "", dir: String = "asc", is_filtered: Bool = false) — ui.cell"""
        if len(rows) == 0:
            text: str = "Nothing matches." if is_filtered else "There is nothing here yet."
            return std.markup(f"<p class='ui-empty'>{std.in_text(self.word(view, text))}</p>")
        has_buttons: bool = any(len(row["buttons"]) > 0 for row in preempt.paced(rows))
        _enumerate: Value = std.enumerate(columns)

        def _step(column: Value) -> Value:
            _cells: Value
            _row: Value = next(
                (
                    row
                    for row in preempt.paced(rows)
                    if ops.method(row["cells"], "get", [column["index"]]) is not None
                ),
                None,
            )
            if _row is None:
                _cells = None
            else:
                _cells = _row["cells"]
            sample: list[Value] = _cells if _cells is not None else []
            is_number = self._is_number(
                std.type_of(ops.method(sample, "get", [column["index"]], "sample"))
            )
            return self._column(view, prefix, ops.entry(column, "value"), is_number, sort, dir_)

        head: list[Value] = std.map(_enumerate, Lambda("column", _step))
        last: Value = (
            std.markup(
                f"<th scope='col'><span class='ui-unseen'>{std.in_text(self.word(view, 'Actions'))}</span></th>"
            )
            if has_buttons
            else None
        )

        def _step_2(row: Value) -> Value:
            cells: list[Value] = [self._cell(cell) for cell in preempt.paced(row["cells"])]
            buttons: Value = (
                std.markup(
                    "".join(["<td class='ui-actions'>", std.in_text(row["buttons"]), "</td>"])
                )
                if has_buttons
                else None
            )
            return std.markup(
                "".join(
                    [
                        "<tr id='row-",
                        std.in_attribute(prefix),
                        std.in_attribute(row["id"]),
                        "'>",
                        std.in_text(cells),
                        std.in_text(buttons),
                        "</tr>",
                    ]
                )
            )

        body: list[Value] = std.map(rows, Lambda("row", _step_2))
        return std.markup(
            f"<div class='ui-table'><table><thead><tr>{std.in_text(head)}{std.in_text(last)}</tr></thead>\n<tbody>{std.in_text(body)}</tbody></table></div>"
        )

    @handler("_is_number", "kind: String", returns="Bool")
    def _is_number(self, kind: str) -> bool:
        """on _is_number(kind: String) — ui.cell"""
        return ops.typed(
            ops.eq(kind, "Int")
            or ops.eq(kind, "Decimal")
            or ops.eq(kind, "Float")
            or ops.eq(kind, "BigInt")
        )

    @handler(
        "_column",
        "view: PageView",
        "prefix: String",
        "column: TableColumn",
        "is_number: Bool",
        "sort: String",
        "dir: String",
    )
    def _column(
        self,
        view: PageView,
        prefix: str,
        column: TableColumn,
        is_number: bool,
        sort: str,
        dir_: str,
    ) -> Value:
        """on _column(view: PageView, prefix: String, column: TableColumn, is_number: Bool, sort: String, dir: String) — ui.cell"""
        label: Value = (
            _word
            if (_word := ops.index(view["words"], column["label"])) is not None
            else column["label"]
        )
        style: Value = "ui-number" if is_number else None
        if ops.entry(column, "sort") is None:
            return std.markup(
                "".join(
                    [
                        "<th scope='col'",
                        std.optional_attribute(" class='", std.in_attribute, style),
                        ">",
                        std.in_text(label),
                        "</th>",
                    ]
                )
            )
        _chosen: Value
        if ops.eq(ops.entry(column, "sort"), sort):
            if ops.eq(dir_, "desc"):
                _chosen = "descending"
            else:
                _chosen = "ascending"
        else:
            _chosen = None
        order: Value = _chosen
        next_: str = "desc" if ops.eq(order, "ascending") else "asc"
        query: Value = std.with_(
            self._at_page(view, prefix, 1),
            f"{ops.text(prefix)}sort",
            ops.entry(column, "sort"),
            f"{ops.text(prefix)}dir",
            next_,
        )
        heading: Value = std.markup(
            "".join(
                [
                    "<a",
                    std.optional_attribute(
                        " href='",
                        std.in_address,
                        self._address(view["path"], std.url_encode(query)),
                    ),
                    ">",
                    std.in_text(label),
                    "</a>",
                ]
            )
        )
        return std.markup(
            "".join(
                [
                    "<th scope='col'",
                    std.optional_attribute(" class='", std.in_attribute, style),
                    std.optional_attribute(" aria-sort='", std.in_attribute, order),
                    ">",
                    std.in_text(heading),
                    "</th>",
                ]
            )
        )

    @handler("_cell", "value: Any")
    def _cell(self, value: Value) -> Value:
        """on _cell(value: Any) — ui.cell"""
        kind: str = std.type_of(value)
        if kind == "String":
            if std.len(value) <= 20:
                return std.markup(f"<td class='ui-short'>{std.in_text(value)}</td>")
            if std.len(value) > 120 or std.contains(value, "\n"):
                return std.markup(
                    f"<td><div class='ui-long' tabindex='0'>{std.in_text(value)}</div></td>"
                )
        elif self._is_number(kind):
            return std.markup(f"<td class='ui-number'>{std.in_text(value)}</td>")
        return std.markup(f"<td>{std.in_text(value)}</td>")

    @handler(
        "pager",
        "view: PageView",
        "prefix: String",
        "page: Int",
        "has_more: Bool",
        "total: Int? = null",
    )
    def pager(
        self, view: PageView, prefix: str, page: int, has_more: bool, total: int | None = None
    ) -> Value:
        """on pager(view: PageView, prefix: String, page: Int, has_more: Bool, total: Int? = ()) — ui.cell"""
        count: Value = (
            std.markup(
                "".join(
                    ["<span>", std.in_text(self.word(view, f"Total: {ops.text(total)}")), "</span>"]
                )
            )
            if total is not None
            else None
        )
        if page == 1 and not has_more:
            if (total if total is not None else 0) > 0:
                return std.markup(f"<div class='ui-pager'>{std.in_text(count)}</div>")
            else:
                return None
        previous: Value = (
            self._page_link(view, prefix, page - 1, "prev", "Previous") if page > 1 else None
        )
        next_: Value = self._page_link(view, prefix, page + 1, "next", "Next") if has_more else None
        number = self.word(view, f"Page {page}")
        return std.markup(
            f"<div class='ui-pager'>{std.in_text(count)}<span>{std.in_text(number)}</span>{std.in_text(previous)}{std.in_text(next_)}</div>"
        )

    @handler(
        "_page_link",
        "view: PageView",
        "prefix: String",
        "page: Int",
        "relation: String",
        "text: String",
    )
    def _page_link(self, view: PageView, prefix: str, page: int, relation: str, text: str) -> Value:
        """on _page_link(view: PageView, prefix: String, page: Int, relation: String, text: String) — ui.cell"""
        to = self._address(view["path"], std.url_encode(self._at_page(view, prefix, page)))
        return std.markup(
            "".join(
                [
                    "<a class='ui-button'",
                    std.optional_attribute(" rel='", std.in_attribute, relation),
                    std.optional_attribute(" href='", std.in_address, to),
                    ">",
                    std.in_text(self.word(view, text)),
                    "</a>",
                ]
            )
        )

    @handler("_at_page", "view: PageView", "prefix: String", "page: Int", returns="Map")
    def _at_page(self, view: PageView, prefix: str, page: int) -> dict[str, Value]:
        """on _at_page(view: PageView, prefix: String, page: Int) — ui.cell"""
        return ops.typed(
            std.with_(view["query"], f"{ops.text(prefix)}page", page if page > 1 else None)
        )

    @handler("earlier_page", "view: PageView", "prefix: String", "page: Int")
    def earlier_page(self, view: PageView, prefix: str, page: int) -> Value:
        """on earlier_page(view: PageView, prefix: String, page: Int) — ui.cell"""
        has_moved: bool = ops.eq(view["moved"], f"{ops.text(prefix)}page")
        query: Value = std.with_(
            self._at_page(view, prefix, 1 if has_moved else page - 1),
            "_moved",
            None if has_moved or page <= 2 else f"{ops.text(prefix)}page",
            "_done",
            None if ops.eq(view["done"], "") else view["done"],
        )
        return std.redirect(self._address(view["path"], std.url_encode(query)), "/", 303)

    @handler("control", "view: PageView", "field: FormField")
    def control(self, view: PageView, field: FormField) -> Value:
        """on control(view: PageView, field: FormField) — ui.cell"""
        if ops.ne(field["kind"], "parts"):
            return self._control(view, field)
        return self._field(view, field, self._parts(view, field["parts"], 12))

    @handler("_parts", "view: PageView", "parts: List<Any>", "levels: Int")
    def _parts(self, view: PageView, parts: list[Value], levels: int) -> Value:
        """on _parts(view: PageView, parts: List<Any>, levels: Int) — ui.cell"""
        if levels <= 0:
            return []
        if preempt.due:
            preempt.poll()

        def _step(part: Value) -> Value:
            kind: str = std.to_string(ops.entry(part, "kind"))
            if kind == "hidden":
                return self._hidden(
                    self.app.codecs.typed(
                        ops.entry(part, "name"), "String", "parameter 'name' of '_hidden'"
                    ),
                    "",
                )
            elif kind == "parts":
                return self._field(
                    view,
                    self.app.codecs.typed(part, "FormField", "parameter 'field' of '_field'"),
                    self._parts(
                        view,
                        self.app.codecs.typed(
                            ops.entry(part, "parts"), "List<Any>", "parameter 'parts' of '_parts'"
                        ),
                        levels - 1,
                    ),
                )
            elif kind == "group":
                return self.group(
                    view,
                    self.app.codecs.typed(
                        ops.entry(part, "label"), "String", "parameter 'label' of 'group'"
                    ),
                    self._parts(
                        view,
                        self.app.codecs.typed(
                            ops.entry(part, "parts"), "List<Any>", "parameter 'parts' of '_parts'"
                        ),
                        levels - 1,
                    ),
                )
            elif kind == "rows":
                drawn: list[Value] = std.map(
                    ops.entry(part, "rows"),
                    Lambda(
                        "row",
                        lambda row: self._parts(
                            view,
                            self.app.codecs.typed(
                                row, "List<Any>", "parameter 'parts' of '_parts'"
                            ),
                            levels - 1,
                        ),
                    ),
                )
                return self.rows(
                    view,
                    self.app.codecs.typed(
                        ops.entry(part, "name"), "String", "parameter 'name' of 'rows'"
                    ),
                    self.app.codecs.typed(
                        ops.entry(part, "label"), "String", "parameter 'label' of 'rows'"
                    ),
                    drawn,
                    self._parts(
                        view,
                        self.app.codecs.typed(
                            ops.entry(part, "blank"), "List<Any>", "parameter 'parts' of '_parts'"
                        ),
                        levels - 1,
                    ),
                )
            elif kind == "variant":
                fields = self._parts(
                    view,
                    self.app.codecs.typed(
                        ops.entry(part, "parts"), "List<Any>", "parameter 'parts' of '_parts'"
                    ),
                    levels - 1,
                )
                return std.markup(
                    "".join(
                        [
                            "<div",
                            std.optional_attribute(
                                " data-variant='", std.in_attribute, ops.entry(part, "name")
                            ),
                            std.boolean_attribute(
                                " hidden='", not ops.condition(ops.entry(part, "checked"))
                            ),
                            ">",
                            std.in_text(fields),
                            "</div>",
                        ]
                    )
                )
            else:
                return self._control(
                    view,
                    self.app.codecs.typed(part, "FormField", "parameter 'field' of '_control'"),
                )

        return std.map(parts, Lambda("part", _step))

    @handler("_control", "view: PageView", "field: FormField")
    def _control(self, view: PageView, field: FormField) -> Value:
        """on _control(view: PageView, field: FormField) — ui.cell"""
        label = self._label(view, field)
        if ops.eq(field["kind"], "none"):
            if ops.entry(field, "error") is not None:
                return self._field(view, field, label)
            else:
                return None
        if ops.eq(field["kind"], "select"):
            choices: list[Value] = [
                std.with_(
                    choice,
                    "label",
                    (
                        _word
                        if (_word := ops.index(view["words"], choice["label"])) is not None
                        else choice["label"]
                    ),
                )
                for choice in preempt.paced(field["choices"])
            ]
            return self._selection(view, field, ops.typed(choices))
        if ops.eq(field["kind"], "checkbox"):
            box: Value = std.markup(
                "".join(
                    [
                        "<label class='ui-check'><input type='checkbox'",
                        std.optional_attribute(" name='", std.in_attribute, field["name"]),
                        "\n",
                        std.boolean_attribute("checked='", field["checked"]),
                        std.optional_attribute(
                            " aria-invalid='", std.in_attribute, self._invalid(field)
                        ),
                        std.optional_attribute(
                            " aria-describedby='", std.in_attribute, self._error_id(field)
                        ),
                        ">\n",
                        std.in_text(label),
                        "</label>",
                    ]
                )
            )
            return self._field(view, field, box)
        if field["multiple"] and ops.ne(field["kind"], "file"):
            inputs: list[Value] = [
                self._input_element(field, ops.typed(text), label)
                for text in preempt.paced(
                    [text for text in preempt.paced(field["texts"]) if ops.ne(text, "")] + [""]
                )
            ]
            add: Value = std.markup(
                f"<button type='button' data-ui='more'>{std.in_text(self.word(view, 'Add'))}</button>"
            )
            return self._field(view, field, self._fieldset(label, [inputs, add]))
        stored: list[Value] = std.map(
            field["files"],
            Lambda(
                "file",
                lambda file: self._box(
                    "_remove",
                    ops.typed(file["control"]),
                    file["removed"],
                    self.word(view, "".join(["Remove ", ops.text(file["name"])])),
                ),
            ),
        )
        input_: Value = std.markup(
            "".join(
                [
                    "<label><span>",
                    std.in_text(label),
                    "</span>",
                    std.in_text(self._input_element(field, field["text"], None)),
                    "</label>",
                ]
            )
        )
        return self._field(view, field, [input_, self._reminder(view, field), stored])

    @handler("_reminder", "view: PageView", "field: FormField")
    def _reminder(self, view: PageView, field: FormField) -> Value:
        """on _reminder(view: PageView, field: FormField) — ui.cell"""
        if ops.ne(view["method"], "POST") or ops.entry(field, "error") is not None:
            return None
        _chosen: Value
        if ops.eq(field["kind"], "file"):
            _chosen = "If you had chosen a file, choose it again."
        elif ops.eq(field["kind"], "password") and not field["required"]:
            _chosen = "If you had entered this, enter it again."
        else:
            return None
        text: Value = _chosen
        return std.markup(f"<p class='ui-reminder'>{std.in_text(self.word(view, text))}</p>")

    @handler("_is_search", "field: FormField", returns="Bool")
    def _is_search(self, field: FormField) -> bool:
        """on _is_search(field: FormField) — ui.cell"""
        return ops.typed(ops.eq(field["name"], "q") or std.ends_with(field["name"], "_q"))

    @handler("_label", "view: PageView", "field: FormField", returns="String")
    def _label(self, view: PageView, field: FormField) -> str:
        """on _label(view: PageView, field: FormField) — ui.cell"""
        is_unnamed: bool = self._is_search(field) and (
            ops.eq(field["label"], "Q") or std.ends_with(field["label"], " q")
        )
        label: Value = "Search" if is_unnamed else field["label"]
        return ops.typed(_word if (_word := ops.index(view["words"], label)) is not None else label)

    @handler("_invalid", "field: FormField", returns="String?")
    def _invalid(self, field: FormField) -> str | None:
        """on _invalid(field: FormField) — ui.cell"""
        if ops.entry(field, "error") is not None:
            return "true"
        else:
            return None

    @handler("_error_id", "field: FormField", returns="String?")
    def _error_id(self, field: FormField) -> str | None:
        """on _error_id(field: FormField) — ui.cell"""
        if ops.entry(field, "error") is not None:
            return "".join(["error-", str(std.url_encode(field["name"]))])
        else:
            return None

    @handler("_field", "view: PageView", "field: FormField", "content: Any")
    def _field(self, view: PageView, field: FormField, content: Value) -> Value:
        """on _field(view: PageView, field: FormField, content: Any) — ui.cell"""
        error: Value = (
            std.markup(
                "".join(
                    [
                        "<p class='ui-error'",
                        std.optional_attribute(" id='", std.in_attribute, self._error_id(field)),
                        ">",
                        std.in_text(self.word(view, ops.entry(field, "error"))),
                        "</p>",
                    ]
                )
            )
            if ops.entry(field, "error") is not None
            else None
        )
        return std.markup(f"<div class='ui-field'>{std.in_text(content)}{std.in_text(error)}</div>")

    @handler("_fieldset", "label: String", "content: Any")
    def _fieldset(self, label: str, content: Value) -> Value:
        """on _fieldset(label: String, content: Any) — ui.cell"""
        return std.markup(
            f"<fieldset><legend>{std.in_text(label)}</legend>{std.in_text(content)}</fieldset>"
        )

    @handler(
        "_box",
        "name: String",
        "value: String",
        "is_checked: Bool",
        "label: String",
        "error_id: String? = null",
    )
    def _box(
        self, name: str, value: str, is_checked: bool, label: str, error_id: str | None = None
    ) -> Value:
        """on _box(name: String, value: String, is_checked: Bool, label: String, error_id: String? = ()) — ui.cell"""
        invalid: Value = "true" if error_id is not None else None
        return std.markup(
            "".join(
                [
                    "<label class='ui-check'><input type='checkbox'",
                    std.optional_attribute(" name='", std.in_attribute, name),
                    " value='",
                    std.in_attribute(value),
                    "'\n",
                    std.boolean_attribute("checked='", is_checked),
                    std.optional_attribute(" aria-invalid='", std.in_attribute, invalid),
                    std.optional_attribute(" aria-describedby='", std.in_attribute, error_id),
                    ">\n",
                    std.in_text(label),
                    "</label>",
                ]
            )
        )

    @handler("_input_element", "field: FormField", "text: String", "label: String?")
    def _input_element(self, field: FormField, text: str, label: str | None = None) -> Value:
        """on _input_element(field: FormField, text: String, label: String?) — ui.cell"""
        is_required: bool = field["required"] and (
            not field["multiple"] or ops.eq(field["kind"], "file")
        )
        if ops.eq(field["kind"], "textarea"):
            return std.markup(
                "".join(
                    [
                        "<textarea",
                        std.optional_attribute(" name='", std.in_attribute, field["name"]),
                        " rows='6'",
                        std.boolean_attribute(" required='", is_required),
                        "\n",
                        std.optional_attribute("aria-label='", std.in_attribute, label),
                        std.optional_attribute(
                            " aria-invalid='", std.in_attribute, self._invalid(field)
                        ),
                        std.optional_attribute(
                            " aria-describedby='", std.in_attribute, self._error_id(field)
                        ),
                        ">\n",
                        std.in_attribute(text),
                        "</textarea>",
                    ]
                )
            )
        kind: Value = (
            "search" if ops.eq(field["kind"], "text") and self._is_search(field) else field["kind"]
        )
        has_seconds: bool = ops.eq(kind, "datetime-local") and std.len(text) > 16
        step: Value = "any" if has_seconds else ops.entry(field, "step")
        least: Value = ops.entry(field, "minimum") if ops.eq(kind, "number") else None
        return std.markup(
            "".join(
                [
                    "<input",
                    std.optional_attribute(" type='", std.in_attribute, kind),
                    std.optional_attribute(" name='", std.in_attribute, field["name"]),
                    " value='",
                    std.in_attribute(text),
                    "'",
                    std.boolean_attribute(" required='", is_required),
                    "\n",
                    std.optional_attribute("min='", std.in_attribute, least),
                    std.optional_attribute(" max='", std.in_attribute, ops.entry(field, "maximum")),
                    std.optional_attribute(" step='", std.in_attribute, step),
                    std.boolean_attribute(
                        " multiple='", field["multiple"] and ops.eq(kind, "file")
                    ),
                    "\n",
                    std.optional_attribute(
                        "autocomplete='", std.in_attribute, self._autocomplete(field)
                    ),
                    std.optional_attribute(" aria-label='", std.in_attribute, label),
                    std.optional_attribute(
                        " aria-invalid='", std.in_attribute, self._invalid(field)
                    ),
                    "\n",
                    std.optional_attribute(
                        "aria-describedby='", std.in_attribute, self._error_id(field)
                    ),
                    ">",
                ]
            )
        )

    @handler("_autocomplete", "field: FormField", returns="String?")
    def _autocomplete(self, field: FormField) -> str | None:
        """on _autocomplete(field: FormField) — ui.cell"""
        if ops.ne(field["kind"], "password"):
            return None
        name: str = std.lowercase(field["name"])
        if std.regex_test(name, "old|current"):
            return "current-password"
        is_new: bool = std.regex_test(name, "new|confirm|repeat") or not std.contains(name, "pass")
        has_policy: bool = (
            _to_int
            if (
                _to_int := std.to_int(
                    _minimum if (_minimum := ops.entry(field, "minimum")) is not None else "0"
                )
            )
            is not None
            else 0
        ) > 1
        if is_new or has_policy:
            return "new-password"
        else:
            return "current-password"

    @handler("_selection", "view: PageView", "field: FormField", "choices: List<FormChoice>")
    def _selection(self, view: PageView, field: FormField, choices: list[FormChoice]) -> Value:
        """on _selection(view: PageView, field: FormField, choices: List<FormChoice>) — ui.cell"""
        label = self._label(view, field)
        offered: list[Value] = [choice["value"] for choice in preempt.paced(choices)]
        others: list[Value] = [
            {"value": text, "label": text}
            for text in preempt.paced(
                [
                    text
                    for text in preempt.paced(std.distinct(field["texts"]))
                    if ops.ne(text, "") and not std.contains(offered, text)
                ]
            )
        ]
        all_: list[Value] = choices + others + []
        if field["multiple"]:
            texts: list[Value] = [
                text for text in preempt.paced(field["texts"]) if ops.ne(text, "")
            ]
            sent: list[Value] = [
                value
                for value in preempt.paced([choice["value"] for choice in preempt.paced(all_)])
                if std.contains(texts, value)
            ]
            _chosen: Value
            if ops.eq(sent, texts):
                _chosen = all_
            else:
                chosen: list[Value] = std.flatten(
                    std.map(
                        texts,
                        Lambda(
                            "text",
                            lambda text: [
                                choice
                                for choice in preempt.paced(all_)
                                if ops.eq(choice["value"], text)
                            ],
                        ),
                    )
                )
                _chosen = chosen + [
                    choice
                    for choice in preempt.paced(all_)
                    if not std.contains(texts, choice["value"])
                ]
            ordered: list[Value] = _chosen

            def _step(choice: Value) -> Value:
                is_chosen: bool = std.contains(field["texts"], choice["value"])
                return self._box(
                    field["name"],
                    ops.typed(choice["value"]),
                    is_chosen,
                    ops.typed(choice["label"]),
                    self._error_id(field),
                )

            boxes: list[Value] = std.map(ordered, Lambda("choice", _step))
            return self._field(view, field, self._fieldset(label, boxes))

        def _step_2(choice: Value) -> Value:
            is_chosen: bool = ops.eq(choice["value"], field["text"])
            return std.markup(
                "".join(
                    [
                        "<option value='",
                        std.in_attribute(choice["value"]),
                        "'",
                        std.boolean_attribute(" selected='", is_chosen),
                        ">",
                        std.in_text(choice["label"]),
                        "</option>",
                    ]
                )
            )

        options: list[Value] = std.map(all_, Lambda("choice", _step_2))
        may_be_blank: bool = field["optional"] or ops.eq(field["text"], "")
        blank: Value = std.markup("<option value=''></option>") if may_be_blank else None
        select: Value = std.markup(
            "".join(
                [
                    "<label><span>",
                    std.in_text(label),
                    "</span><select",
                    std.optional_attribute(" name='", std.in_attribute, field["name"]),
                    std.boolean_attribute(" required='", field["required"]),
                    "\n",
                    std.optional_attribute(
                        "aria-invalid='", std.in_attribute, self._invalid(field)
                    ),
                    std.optional_attribute(
                        " aria-describedby='", std.in_attribute, self._error_id(field)
                    ),
                    ">",
                    std.in_text(blank),
                    "\n",
                    std.in_text(options),
                    "</select></label>",
                ]
            )
        )
        return self._field(view, field, select)

    @handler(
        "lookup",
        "view: PageView",
        "field: FormField",
        "choices: List<FormChoice>",
        "chosen: List<FormChoice>",
        "source: String",
    )
    def lookup(
        self,
        view: PageView,
        field: Value,
        choices: list[FormChoice],
        chosen: list[FormChoice],
        source: str,
    ) -> Value:
        """on lookup(view: PageView, field: FormField, choices: List<FormChoice>, chosen: List<FormChoice>, source: String) — ui.cell"""
        known: list[Value] = chosen + choices + []
        field = self._with_labelled_conflict(field, ops.typed(known))
        picked: list[Value] = std.map(
            [text for text in preempt.paced(field["texts"]) if ops.ne(text, "")],
            Lambda(
                "text",
                lambda text: (
                    _known
                    if (
                        _known := next(
                            (
                                choice
                                for choice in preempt.paced(known)
                                if ops.eq(choice["value"], text)
                            ),
                            None,
                        )
                    )
                    is not None
                    else {"value": text, "label": text}
                ),
            ),
        )
        if len(choices) <= 20:
            offered: list[Value] = [choice["value"] for choice in preempt.paced(choices)]
            others: list[Value] = [
                choice
                for choice in preempt.paced(std.distinct(picked))
                if not std.contains(offered, choice["value"])
            ]
            return self._selection(view, field, ops.typed(choices + others + []))
        values: Value = (
            [
                self._box(
                    field["name"], ops.typed(choice["value"]), True, ops.typed(choice["label"])
                )
                for choice in preempt.paced(picked)
            ]
            if field["multiple"]
            else std.markup(
                "".join(
                    [
                        "<input type='hidden'",
                        std.optional_attribute(" name='", std.in_attribute, field["name"]),
                        " value='",
                        std.in_attribute(field["text"]),
                        "' autocomplete='off'>",
                    ]
                )
            )
        )
        _chosen: Value
        if field["multiple"]:
            _chosen = ""
        else:
            _label: Value
            _picked: Value = std.last(picked)
            if _picked is None:
                _label = None
            else:
                _label = _picked["label"]
            _chosen = _label if _label is not None else ""
        shown: Value = _chosen
        search: Value = std.markup(
            "".join(
                [
                    "<div class='ui-lookup'",
                    std.optional_attribute(" data-source='", std.in_attribute, source),
                    std.optional_attribute(" data-name='", std.in_attribute, field["name"]),
                    "\n",
                    std.optional_attribute(
                        "data-none='", std.in_attribute, self.word(view, "Nothing matches.")
                    ),
                    std.optional_attribute(
                        " data-failed='",
                        std.in_attribute,
                        self.word(view, "The search has failed."),
                    ),
                    "\n",
                    std.optional_attribute(
                        "data-unchosen='",
                        std.in_attribute,
                        self.word(view, "Choose one of the options."),
                    ),
                    "><label><span>",
                    std.in_text(self._label(view, field)),
                    "</span>\n<input type='text' role='combobox' aria-expanded='false' aria-autocomplete='list' autocomplete='off'\nvalue='",
                    std.in_attribute(shown),
                    "'",
                    std.optional_attribute(
                        " placeholder='", std.in_attribute, self.word(view, "Search")
                    ),
                    std.boolean_attribute(
                        " required='", field["required"] and not field["multiple"]
                    ),
                    "\n",
                    std.optional_attribute(
                        "aria-invalid='", std.in_attribute, self._invalid(field)
                    ),
                    std.optional_attribute(
                        " aria-describedby='", std.in_attribute, self._error_id(field)
                    ),
                    "></label>",
                    std.in_text(values),
                    "</div>",
                ]
            )
        )
        return self._field(view, field, search)

    @handler("search_words", "view: PageView", returns="String")
    def search_words(self, view: PageView) -> str:
        """on search_words(view: PageView) — ui.cell"""
        return ops.typed(
            std.slice(
                std.to_string(_q if (_q := ops.index(view["query"], "q")) is not None else ""),
                0,
                100,
            )
        )

    @handler("keys_in", "field: FormField", returns="List<String>")
    def keys_in(self, field: FormField) -> list[str]:
        """on keys_in(field: FormField) — ui.cell"""
        return ops.typed(field["texts"] + self._their_keys(field))

    @handler("_their_keys", "field: FormField", returns="List<String>")
    def _their_keys(self, field: FormField) -> list[str]:
        """on _their_keys(field: FormField) — ui.cell"""
        parts: list[Value] = std.split_limited(
            _error if (_error := ops.entry(field, "error")) is not None else "", ": ", 2
        )
        if ops.eq(ops.entry(field, "code"), "conflict") and len(parts) == 2:
            return ops.typed(std.split(ops.index(parts, 1), ", "))
        else:
            return ops.typed([])

    @handler(
        "_with_labelled_conflict",
        "field: FormField",
        "known: List<FormChoice>",
        returns="FormField",
    )
    def _with_labelled_conflict(self, field: FormField, known: list[FormChoice]) -> FormField:
        """on _with_labelled_conflict(field: FormField, known: List<FormChoice>) — ui.cell"""
        _their_keys: Value = self._their_keys(field)

        def _step(value: Value) -> Value:
            _label: Value
            _known: Value = next(
                (choice for choice in preempt.paced(known) if ops.eq(choice["value"], value)), None
            )
            if _known is None:
                _label = None
            else:
                _label = _known["label"]
            return _label if _label is not None else value

        labels: list[Value] = std.map(_their_keys, Lambda("value", _step))
        if len(labels) == 0:
            return field
        return ops.typed(
            std.with_(
                field,
                "error",
                "".join(
                    [
                        ops.text(
                            ops.index(
                                std.split(
                                    (
                                        _error
                                        if (_error := ops.entry(field, "error")) is not None
                                        else ""
                                    ),
                                    ": ",
                                ),
                                0,
                            )
                        ),
                        ": ",
                        ops.text(std.join(labels, ", ")),
                    ]
                ),
            )
        )

    @handler("group", "view: PageView", "label: String", "controls: List<Any>")
    def group(self, view: PageView, label: str, controls: list[Value]) -> Value:
        """on group(view: PageView, label: String, controls: List<Any>) — ui.cell"""
        return std.markup(
            "".join(
                [
                    "<div class='ui-group'>",
                    std.in_text(
                        self._fieldset(
                            ops.typed(
                                _word
                                if (_word := ops.index(view["words"], label)) is not None
                                else label
                            ),
                            controls,
                        )
                    ),
                    "</div>",
                ]
            )
        )

    @handler(
        "rows",
        "view: PageView",
        "name: String",
        "label: String",
        "rows: List<Any>",
        "blank: List<Any>",
    )
    def rows(
        self, view: PageView, name: str, label: str, rows: list[Value], blank: list[Value]
    ) -> Value:
        """on rows(view: PageView, name: String, label: String, rows: List<Any>, blank: List<Any>) — ui.cell"""
        remove: Value = std.markup(
            f"<button type='button' data-ui='remove'>{std.in_text(self.word(view, 'Remove'))}</button>"
        )
        drawn: list[Value] = [
            std.markup(f"<div class='ui-row'>{std.in_text(row)}{std.in_text(remove)}</div>")
            for row in preempt.paced(rows)
        ]
        return std.markup(
            "".join(
                [
                    "<fieldset class='ui-rows'",
                    std.optional_attribute(" data-name='", std.in_attribute, name),
                    ">\n<legend>",
                    std.in_text(
                        _word if (_word := ops.index(view["words"], label)) is not None else label
                    ),
                    "</legend>\n",
                    std.in_text(drawn),
                    "<template><div class='ui-row'>",
                    std.in_text(blank),
                    std.in_text(remove),
                    "</div></template>\n<button type='button' data-ui='add'>",
                    std.in_text(self.word(view, "Add")),
                    "</button></fieldset>",
                ]
            )
        )

    @handler(
        "form",
        "view: PageView",
        "errors: List<String>",
        "hidden: Any",
        "controls: List<Any>",
        "submit: String",
        "action: String? = null",
        "cancel: String? = null",
        "is_dangerous: Bool = false",
        "fragment: List<String> = []",
    )
    def form(
        self,
        view: PageView,
        errors: list[str],
        hidden: Value,
        controls: list[Value],
        submit: str,
        action: str | None = None,
        cancel: str | None = None,
        is_dangerous: bool = False,
        fragment: list[str] = [],
    ) -> Value:
        """on form(view: PageView, errors: List<String>, hidden: Any, controls: List<Any>, submit: String, action: String? = (), cancel: String? = (), is_dangerous: Bool = false, fragment: List<String> = []) — ui.cell"""
        drawn: Value = std.markup(f"{std.in_text(controls)}")
        has_files: bool = std.regex_test(std.to_string(drawn), "<input[^>]*type=.?file")
        encoding: Value = "multipart/form-data" if has_files else None
        to: Value = self._address(ops.typed(action), view["back"]) if action is not None else None
        mailed: Value = std.to_json(fragment) if len(fragment) > 0 else None
        warning: Value = (
            std.markup(f"<p>{std.in_text(self.word(view, 'This cannot be undone.'))}</p>")
            if is_dangerous
            else None
        )
        style: str = "ui-danger" if is_dangerous else "ui-primary"
        way_out = self.word(view, "Back" if ops.eq(submit, "Cancel") else "Cancel")
        leave: Value = self.link(way_out, ops.typed(cancel)) if cancel is not None else None
        return std.markup(
            "".join(
                [
                    "<form class='ui-form' method='post'",
                    std.optional_attribute(" action='", std.in_address, to),
                    std.optional_attribute(" enctype='", std.in_attribute, encoding),
                    "\n",
                    std.optional_attribute("data-fragment='", std.in_attribute, mailed),
                    std.optional_attribute(
                        " data-unsaved='",
                        std.in_attribute,
                        self.word(view, "Discard what you have typed?"),
                    ),
                    ">\n",
                    std.in_text(self._errors(view, errors)),
                    std.in_text(hidden),
                    std.in_text(drawn),
                    std.in_text(warning),
                    "\n<div class='ui-submit'><button",
                    " class='",
                    std.in_attribute(style),
                    "'",
                    ">",
                    std.in_text(
                        _word if (_word := ops.index(view["words"], submit)) is not None else submit
                    ),
                    "</button>\n",
                    std.in_text(leave),
                    "</div></form>",
                ]
            )
        )

    @handler("fragment_check", "address: String")
    def fragment_check(self, address: str) -> Value:
        """on fragment_check(address: String) — ui.cell"""
        return std.markup(
            "".join(
                [
                    "<div class='ui-errors' role='alert'",
                    std.optional_attribute(" data-check='", std.in_attribute, address),
                    " hidden></div>",
                ]
            )
        )

    @handler(
        "button",
        "view: PageView",
        "text: String",
        "address: String",
        "key: Map = {}",
        "obstacle: String? = null",
    )
    def button(
        self,
        view: PageView,
        text: str,
        address: str,
        key: dict[str, Value] = {},
        obstacle: str | None = None,
    ) -> Value:
        """on button(view: PageView, text: String, address: String, key: Map = {}, obstacle: String? = ()) — ui.cell"""
        label: Value = _word if (_word := ops.index(view["words"], text)) is not None else text
        if obstacle is not None:
            return self._disabled(label, self.word(view, ops.typed(obstacle)))
        return std.markup(
            "".join(
                [
                    "<a class='ui-button'",
                    std.optional_attribute(
                        " href='", std.in_address, self._target(address, key, view["back"])
                    ),
                    ">",
                    std.in_text(label),
                    "</a>",
                ]
            )
        )

    @handler(
        "post_button",
        "view: PageView",
        "text: String",
        "address: String",
        "key: Map = {}",
        "obstacle: String? = null",
    )
    def post_button(
        self,
        view: PageView,
        text: str,
        address: str,
        key: dict[str, Value] = {},
        obstacle: str | None = None,
    ) -> Value:
        """on post_button(view: PageView, text: String, address: String, key: Map = {}, obstacle: String? = ()) — ui.cell"""
        label: Value = _word if (_word := ops.index(view["words"], text)) is not None else text
        if obstacle is not None:
            return self._disabled(label, self.word(view, ops.typed(obstacle)))
        to = self._target(address, key, view["back"])
        content: Value = std.markup(
            f"{std.in_text(std.hidden_fields())}<button>{std.in_text(label)}</button>"
        )
        return std.markup(
            "".join(
                [
                    "<form class='ui-post' method='post'",
                    std.optional_attribute(" action='", std.in_address, to),
                    ">",
                    std.in_text(content),
                    "</form>",
                ]
            )
        )

    @handler("digest", "arguments: List<Any>", returns="String")
    def digest(self, arguments: list[Value]) -> str:
        """on digest(arguments: List<Any>) — ui.cell"""
        return ops.typed(std.slice(std.sha256(std.to_string(arguments)), 0, 12))

    @handler("shown_digest", "req: Request", "current: String?", returns="Any")
    def shown_digest(self, req: Value, current: str | None = None) -> Value:
        """on shown_digest(req: Request, current: String?) — ui.cell"""
        if ops.eq(ops.entry(req, "method"), "GET"):
            return (
                _args
                if (_args := ops.index(ops.entry(req, "query"), "_args")) is not None
                else current
            )
        else:
            return current

    @handler("has_changed", "req: Request", "current: String?", returns="Bool")
    def has_changed(self, req: Value, current: str | None = None) -> bool:
        """on has_changed(req: Request, current: String?) — ui.cell"""
        return ops.typed(
            ops.ne(
                (
                    _args
                    if (_args := ops.index(ops.entry(req, "query"), "_args")) is not None
                    else current
                ),
                current,
            )
        )

    @handler("_disabled", "label: String", "reason: String")
    def _disabled(self, label: str, reason: str) -> Value:
        """on _disabled(label: String, reason: String) — ui.cell"""
        return std.markup(
            f"<span class='ui-blocked'><button disabled>{std.in_text(label)}</button>\n<small>{std.in_text(reason)}</small></span>"
        )

    @handler("_target", "path: String", "key: Map", "back: String", returns="String")
    def _target(self, path: str, key: dict[str, Value], back: str) -> str:
        """on _target(path: String, key: Map, back: String) — ui.cell"""
        return self._address(self.address(path, key), back)

    @handler("address", "path: String", "query: Map", returns="String")
    def address(self, path: str, query: dict[str, Value]) -> str:
        """on address(path: String, query: Map) — ui.cell"""
        if std.len(query) == 0:
            return path
        else:
            return self._address(path, std.url_encode(query))

    @handler("_address", "address: String", "query: String", returns="String")
    def _address(self, address: str, query: str) -> str:
        """on _address(address: String, query: String) — ui.cell"""
        if ops.eq(query, ""):
            return address
        if std.contains(address, "?"):
            return f"{ops.text(address)}&{ops.text(query)}"
        else:
            return f"{ops.text(address)}?{ops.text(query)}"

    @handler("link", "text: Any", "address: String")
    def link(self, text: Value, address: str) -> Value:
        """on link(text: Any, address: String) — ui.cell"""
        return std.markup(
            "".join(
                [
                    "<a",
                    std.optional_attribute(" href='", std.in_address, address),
                    ">",
                    std.in_text(text),
                    "</a>",
                ]
            )
        )

    @handler("place", "view: PageView", "address: String", 'anchor: String = ""', returns="String")
    def place(self, view: PageView, address: str, anchor: str = "") -> str:
        """on place(view: PageView, address: String, anchor: String = "") — ui.cell"""
        return self._anchored(
            self._address(address, std.url_decode(std.slice(view["back"], len("_back=")))), anchor
        )

    @handler("back", "req: Request", "address: String", 'anchor: String = ""', 'done: String = ""')
    def back(self, req: Value, address: str, anchor: str = "", done: str = "") -> Value:
        """on back(req: Request, address: String, anchor: String = "", done: String = "") — ui.cell"""
        mark: str = "" if ops.eq(done, "") else std.url_encode({"_done": done})
        return std.redirect(
            self._anchored(self._address(self._address(address, self._carried(req)), mark), anchor),
            "/",
            303,
        )

    @handler("_carried", "req: Request", returns="String")
    def _carried(self, req: Value) -> str:
        """on _carried(req: Request) — ui.cell"""
        query: str = std.to_string(
            _back if (_back := ops.index(ops.entry(req, "query"), "_back")) is not None else ""
        )
        if std.regex_test(query, "^[\\w%&=.~+-]*$"):
            return query
        else:
            return ""

    @handler("_anchored", "address: String", "anchor: String", returns="String")
    def _anchored(self, address: str, anchor: str) -> str:
        """on _anchored(address: String, anchor: String) — ui.cell"""
        if ops.eq(anchor, ""):
            return address
        else:
            return f"{ops.text(address)}#{std.url_encode(anchor)}"
