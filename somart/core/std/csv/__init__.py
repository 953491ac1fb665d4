"""Reads and writes CSV. `soma import` uses the same modules.

1. `csv_format`: the builtins and their options.
2. `csv_writer`: rows to CSV, and the escaping of formulas.
3. `csv_records`, `csv_sheet`: lines to records, and the header among them.
4. `cell_readings`, `column_formats`: the notations of numbers and dates, and that of a column.
5. `csv_reader`, `csv_typed_rows`: rows without and with a row type.
"""
