"""Describes types to people who do not read Soma: `Int [ge(1)]` is "whole number, at least 1"."""

from ...model.stored_types import TypeName

_NOUNS = {
    "String": "text",
    "Int": "whole number",
    "BigInt": "whole number",
    "Float": "number",
    "Decimal": "decimal number",
    "Bool": "true or false",
    "Date": "date",
    "DateTime": "date and time",
    "Bytes": "binary data",
    "File": "file",
    "Any": "any value",
}
_COLLECTIONS = {"List": "list", "Map": "named values"}
_CONSTRAINTS = {
    "ge": "at least {argument}",
    "gt": "more than {argument}",
    "le": "at most {argument}",
    "lt": "less than {argument}",
    "min_length": "at least {argument} {unit}",
    "max_length": "at most {argument} {unit}",
    "places": "at most {argument} decimal places",
    "email": "an e-mail address",
    "url": "a URL",
    "pattern": "matching {argument}",
}


def type_label(declared: TypeName) -> str:
    """Return a type and its constraints in words. The program's own types keep their names."""
    phrases = [_NOUNS.get(declared.name, declared.name)]
    if collection := _COLLECTIONS.get(declared.name):
        phrases = [f"{collection} ({type_label(declared.item)})"]
    for name, argument in declared.constraints:
        unit = {"String": "character", "Bytes": "byte"}.get(declared.name, "item")
        phrase = _CONSTRAINTS.get(name, name.replace("_", " ") + " {argument}")
        phrases.append(
            phrase.format(argument=argument, unit=unit if argument == "1" else f"{unit}s")
        )
    return ", ".join(map(str.strip, phrases))
