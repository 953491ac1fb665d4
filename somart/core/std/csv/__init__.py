"""Reads and writes CSV. `soma import` uses the same modules.

Read `csv_format` first, then `csv_writer`, `csv_records`, `csv_sheet` and `csv_reader`. For rows
with a type, `csv_typed_rows` has `column_formats` choose among the `cell_readings`.
"""
