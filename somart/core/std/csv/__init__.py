"""Reads and writes CSV, and reads the rows of workbooks. `soma import` uses the same modules.

Read `csv_format` first, then `csv_writer`, `csv_records`, `file_rows`, `csv_sheet` and
`csv_reader`. For rows with a type, `csv_typed_rows` has `column_formats` choose among the
`cell_readings`, unless they are `workbook_cells`.
"""
