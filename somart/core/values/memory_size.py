"""An estimate of the memory that a value occupies."""

from .value_types import Value, Variant

_OBJECT_BYTES = 64
_SAMPLE_ITEMS = 32


def memory_size(value: Value, overhead: int = _OBJECT_BYTES) -> int:
    """Return the length of a value's Strings and Bytes, plus `overhead` for each of its parts.

    A long List or Map is judged by a sample.
    """
    if isinstance(value, str | bytes):
        return overhead + len(value)
    if type(value) is Variant:
        return overhead + memory_size(value.payload, overhead)
    if type(value) is dict:
        value = list(value.values())
    if not isinstance(value, list | tuple) or not value:
        return overhead
    sample = value[:: 1 + len(value) // _SAMPLE_ITEMS]
    sampled = sum([memory_size(item, overhead) for item in sample])
    return overhead + sampled * len(value) // len(sample)
