"""The errors in an uploaded file, in words for the person who has chosen it.

Each is a place, a colon and a sentence, which `Ui.word` translates separately.
"""

NOT_TEXT = "This is not a text file. Save the spreadsheet as CSV."
WRONG_ENCODING = "This line has an invalid character. Save the file as UTF-8."
OPEN_QUOTE = "A quotation mark is not closed."
SURPLUS_CELLS = "This row has more cells than there are columns."
MISSING_COLUMN = "This column is missing."
REPEATED_COLUMN = "Several columns have this name."
NOT_JSON = "This is not valid JSON."
MORE_ERRORS = "The file has further errors."

_LONGEST_COLUMN = 60


def at_line(line: int, sentence: str, column: str | None = None) -> str:
    """Return a sentence after its place. `column` is the heading or the number of one."""
    if column is None:
        return f"In line {line} of the file: {sentence}"
    heading = " ".join(column[:_LONGEST_COLUMN].replace(":", " ").split())
    return f'In line {line}, column "{heading}": {sentence}'
