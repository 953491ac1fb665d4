"""Formats sizes and durations for messages and reports."""

SIZE_UNITS = (("Gi", 1024**3), ("Mi", 1024**2), ("Ki", 1024))
TIME_UNITS = (("d", 86_400_000), ("h", 3_600_000), ("min", 60_000), ("s", 1000), ("ms", 1))


def format_duration(milliseconds: int) -> str:
    """Format a duration in the largest unit in which it is at least 1: `30d`, `2556.75d`."""
    for unit, scale in TIME_UNITS:
        if milliseconds >= scale:
            return f"{milliseconds / scale:.12g}{unit}"
    return f"{milliseconds}ms"


def format_exactly(amount: int, units: tuple[tuple[str, int], ...], separator: str = "") -> str:
    """Format an amount in the largest unit that divides it, as in `90min`, or without a unit."""
    for unit, scale in units:
        if amount % scale == 0 and (amount or scale == 1):
            return f"{amount // scale}{separator}{unit}"
    return str(amount)
