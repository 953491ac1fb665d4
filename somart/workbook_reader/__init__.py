"""Reads .xlsx files, on openpyxl. Read `archive`, then `cells` and `sheets`."""
