"""The builtin `from_json(text, T)`."""

from json import JSONDecodeError

from ..base.text_decoding import TextDecodingError, decode_text
from ..errors import invalid_value, unreadable_source
from ..validation.codecs import current_codecs
from ..validation.form_file_messages import NOT_JSON, WRONG_ENCODING, at_line
from ..validation.mismatch import TypeMismatch
from ..values import Value
from ..values.json_codec import InvalidJSON, keeping_digits, parse_json
from ..values.string_format import excerpt


@keeping_digits()
def typed_from_json(source: Value, declared: str, *_: Value) -> Value:
    """Read JSON, or a value parsed from it, as a request body is read. Raises SomaError."""
    kind = current_codecs().with_decimals.of(declared)
    try:
        content = decode_text(source) if type(source) is bytes else source
        if type(content) is str:
            content = content.removeprefix("\ufeff")
            return kind.decode(parse_json(content, exact=declared != "Any", may_pause=True))
        return kind.accept(content)
    except (InvalidJSON, TextDecodingError) as error:
        message = f"from_json: not valid JSON: {error}"
        raise unreadable_source(message, _sentence(error), source) from None
    except TypeMismatch as error:
        if type(source) is dict and list(source) == ["error"]:  # from `read_file`
            raise invalid_value(f"from_json: expected JSON, got {excerpt(source)}") from None
        raise unreadable_source(f"from_json: {error}", str(error), source) from None


def _sentence(error: InvalidJSON | TextDecodingError) -> str:
    if isinstance(error, TextDecodingError):
        return at_line(error.line, WRONG_ENCODING)
    if isinstance(cause := error.__cause__, JSONDecodeError):
        return at_line(cause.lineno, NOT_JSON, str(cause.colno))
    return NOT_JSON
