"""The errors in an uploaded file, in words for the person who has chosen it.

Each is a place, a colon and a sentence, which `Ui.word` translates separately.
"""

NOT_TEXT = "This is not a table. Save the spreadsheet as .xlsx or CSV."
EMPTY_FILE = "This file is empty."
WRONG_ENCODING = "This line has an invalid character. Save the file as UTF-8."
OPEN_QUOTE = "A quotation mark is not closed."
SURPLUS_CELLS = "This row has more cells than there are columns."
MISSING_COLUMN = "This column is missing."
REPEATED_COLUMN = "Several columns have this name."
CUT_OFF = "The file ends in the middle of this row. It may be cut off."
ROW_ABOVE_HEADER = "This row is above the column names. Move it below them, or delete it."
REPEATED_HEADER = "This row repeats the column names. Delete it."
TOTALS_ROW = "This row has the totals of the others. Delete it."
POSSIBLE_TOTALS = "This row looks like a total or a footer. If it is one, delete it."
CELL_ERROR = "This cell has an error"
NO_RESULT = "This formula has no result. Open the file in a spreadsheet, and save it again."
MERGED_CELL = "This cell is merged with the one above. Give each row its own value."
LOST_DIGITS = "A spreadsheet keeps only 15 digits of a number. Enter this one as text."
HAS_PASSWORD = "This file has a password. Save it without one."
DAMAGED_WORKBOOK = "This workbook is damaged or incomplete. Save it again."
# Details follow these after a colon.
OTHER_FORMAT = "Save the file as .xlsx or CSV. This format cannot be read"
LARGE_WORKBOOK = "This workbook is too large"
SEVERAL_SHEETS = "Several sheets have data. Choose one, or delete the others"
UNKNOWN_SHEET = "No sheet has this name. Choose one of these"
SEVERAL_ENCODINGS = "The encoding is not certain. Save the file as .xlsx or UTF-8, or choose one"
NOT_JSON = "This is not valid JSON."
MORE_ERRORS = "The file has further errors."

_LONGEST_COLUMN = 60


def at_line(line: int, sentence: str, column: str | None = None) -> str:
    """Return a sentence after its place. `column` is the heading or the number of one."""
    if column is None:
        return f"In line {line} of the file: {sentence}"
    heading = " ".join(column[:_LONGEST_COLUMN].replace(":", " ").split())
    return f'In line {line}, column "{heading}": {sentence}'
