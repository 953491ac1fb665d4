"""Declares the records that `Form<T>` stands for (design/web-pages.md).

Form<Post>      →   FormOfPost { value: Post?, fields: FormFieldsOfPost, errors: List<String> }
                    FormFieldsOfPost { title: FormField, author: FormFieldsOfAuthor }
"""

from collections.abc import Callable
from dataclasses import replace

from somart.core.model.stored_types import HIDDEN, SUBMISSION

from .. import nodes as n
from ..program import Program
from ..source import Span
from .wire_notes import OMIT_NULL, note_of

FORM, FORM_FIELD, FORM_CHOICE = "Form", "FormField", "FormChoice"
NEW_FORM, BIND_FORM = "new_form", "bind_form"
FORM_ROUTE = "form"
"""The annotation of a route whose body OpenAPI describes as a form. A `Form<T>` implies it."""
BUILT_IN_FORM = "the Form"
"""The `Form` of `new_form`, which a program's own type cannot hide. No program can write it."""
_SUBMITTED = "submitted"
"""The note of the field `value`, which marks its record as a form."""
_FOR_DRAWING = "for_drawing"
"""The note of a member that only says how a form looks. Access files ignore it."""

Members = tuple[n.Param, ...]


class RecursiveForm(Exception):
    """A record contains itself, so its empty form would have no end."""


def form_record(program: Program, declared: n.TypeRef) -> n.TypeRef | None:
    """Return the `T` of a `Form<T>`, or None for any other type."""
    record = program.records.get(declared.name)
    if not (record and record.fields) or note_of(record.fields[0].type, _SUBMITTED) is None:
        return None
    return n.TypeRef(record.fields[0].type.name, span=declared.span)


def data_fields(record: n.RecordFields) -> Members:
    """Return the fields of a record, without those that only say how a form looks."""
    return tuple(part for part in record.fields if note_of(part.type, _FOR_DRAWING) is None)


def takes_form(program: Program, handler: n.Handler) -> bool:
    return any(form_record(program, param.type) for param in handler.params)


class FormRecords:
    """The form records of one program, each declared on its first use.

    `fields_of` returns the fields of a record that has controls, and None for any other type.
    `declare` adds a record, and returns the name that it has got.
    """

    def __init__(
        self,
        fields_of: Callable[[n.TypeRef], Members | None],
        declare: Callable[[str, Members, Span], str],
    ) -> None:
        self._fields_of, self._declare = fields_of, declare
        self._names: dict[str, str] = {}
        self._forms: set[str] = set()
        self._open: set[str] = set()

    def form(self, record: n.TypeRef, span: Span) -> str | None:
        """Return the name of a record's form, or None for another type. Raises RecursiveForm."""
        if (fields := self._controls(record, span)) is None:
            return None
        value = n.TypeRef(record.name, optional=True, notes=((_SUBMITTED, ""),), span=span)
        submission = n.TypeRef("Map", optional=True, notes=((OMIT_NULL, ""),), span=span)
        members = (
            *_members(span, value=value, fields=_type(fields, span), errors=_strings(span)),
            *_members(span, code=_optional("String", span), **{SUBMISSION: submission}),
            _defaulted(
                "error_segments", _for_drawing(_list("Any", span)), n.ListLit((), span=span)
            ),
            _defaulted(HIDDEN, _list("Any", span), n.ListLit((), span=span)),
        )
        self._forms.add(name := self._declared(f"{FORM}Of{record.name}", members, span))
        return name

    def has_form(self, handler: n.Handler) -> bool:
        """Return whether a handler whose types are expanded has a `Form<T>` parameter."""
        return any(param.type.name in self._forms for param in handler.params)

    def field(self, span: Span) -> str:
        """Return the name of the record `FormField`.

        The members after `error` may be omitted, since a stored form may predate them.
        """
        members = _members(
            span,
            name=_type("String", span),
            text=_type("String", span),
            texts=_strings(span),
            checked=_type("Bool", span),
            error=_optional("String", span),
            code=_optional("String", span),
            limit=_optional("Int", span),
            minimum=_optional("String", span),
            maximum=_optional("String", span),
            step=_optional("String", span),
            notation=_for_drawing(_optional("String", span)),
            currency=_for_drawing(_optional("String", span)),
            currency_sign=_for_drawing(_optional("String", span)),
            zone=_for_drawing(_optional("String", span)),
            help=_for_drawing(_optional("String", span)),
            group=_for_drawing(_optional("String", span)),
            accept=_for_drawing(_optional("String", span)),
        )
        members += (
            _defaulted("files", _list(self._file(span), span), n.ListLit((), span=span)),
            _defaulted("label", _type("String", span), n.Str("", span=span)),
            _defaulted("kind", _type("String", span), n.Str("text", ("text",), span=span)),
            _defaulted("required", _type("Bool", span), n.Bool(False, span=span)),
            _defaulted("optional", _type("Bool", span), n.Bool(False, span=span)),
            _defaulted("multiple", _type("Bool", span), n.Bool(False, span=span)),
            _defaulted("secret", _for_drawing(_type("Bool", span)), n.Bool(False, span=span)),
            _defaulted("left_out", _for_drawing(_type("Bool", span)), n.Bool(False, span=span)),
            _defaulted(
                "error_segments", _for_drawing(_list("Any", span)), n.ListLit((), span=span)
            ),
            _defaulted("choices", _list(self.choice(span), span), n.ListLit((), span=span)),
            _defaulted("parts", _list("Any", span), n.ListLit((), span=span)),
        )
        return self._declared(FORM_FIELD, members, span)

    def choice(self, span: Span) -> str:
        """Return the name of the record `FormChoice`."""
        members = _members(span, value=_type("String", span), label=_type("String", span))
        return self._declared(FORM_CHOICE, members, span)

    def _file(self, span: Span) -> str:
        """Return the name of the record that describes a stored file to a page."""
        types = {"name": "String", "control": "String", "removed": "Bool"}
        members = _members(span, **{name: _type(kind, span) for name, kind in types.items()})
        members += _members(span, image=_for_drawing(_optional("String", span)))
        return self._declared(f"{FORM}File", members, span)

    def _controls(self, record: n.TypeRef, span: Span) -> str | None:
        """Return the name of the record that has a control for each field of `record`."""
        name = f"{FORM}FieldsOf{record.name}"
        if name in self._open:
            raise RecursiveForm(record.name)
        if name in self._names or (fields := self._fields_of(record)) is None:
            return self._names.get(name)
        self._open.add(name)
        # Each keeps the span of its declaration, by which the editor renames both together.
        members = [n.Param(f.name, self._control(f.type, span), span=f.span) for f in fields]
        self._open.remove(name)
        return self._declared(name, tuple(members), span)

    def _control(self, declared: n.TypeRef, span: Span) -> n.TypeRef:
        is_list = declared.name == "List" and bool(declared.args)
        nested = self._controls(declared.args[0] if is_list else declared, span)
        if nested is None:
            return _type(self.field(span), span)
        inner = _type(nested, span)
        return replace(inner, name="List", args=(inner,)) if is_list else inner

    def _declared(self, name: str, members: Members, span: Span) -> str:
        if name not in self._names:
            self._names[name] = self._declare(name.replace(".", ""), members, span)
        return self._names[name]


def _for_drawing(declared: n.TypeRef) -> n.TypeRef:
    return replace(declared, notes=((_FOR_DRAWING, ""),))


def _type(name: str, span: Span) -> n.TypeRef:
    return n.TypeRef(name, span=span)


def _optional(name: str, span: Span) -> n.TypeRef:
    return n.TypeRef(name, optional=True, span=span)


def _list(item: str, span: Span) -> n.TypeRef:
    return n.TypeRef("List", (_type(item, span),), span=span)


def _strings(span: Span) -> n.TypeRef:
    return _list("String", span)


def _defaulted(name: str, declared: n.TypeRef, default: n.Expr) -> n.Param:
    return n.Param(name, declared, default, span=declared.span)


def _members(span: Span, **types: n.TypeRef) -> Members:
    return tuple(n.Param(name, declared, span=span) for name, declared in types.items())
