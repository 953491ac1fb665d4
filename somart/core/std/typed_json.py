"""The builtin `from_json(text, T)`."""

from ..base.text_decoding import TextDecodingError, decode_text
from ..errors import invalid_value
from ..validation.codecs import current_codecs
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
        raise invalid_value(f"from_json: not valid JSON: {error}") from None
    except TypeMismatch as error:
        if type(source) is dict and list(source) == ["error"]:  # from `read_file`
            raise invalid_value(f"from_json: expected JSON, got {excerpt(source)}") from None
        raise invalid_value(f"from_json: {error}") from None
