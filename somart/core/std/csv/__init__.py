"""Reads and writes CSV.

Read `csv_format` first, then `csv_reader` and `csv_writer`.
"""
