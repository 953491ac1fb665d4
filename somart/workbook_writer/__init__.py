"""Writes .xlsx files, on XlsxWriter."""
