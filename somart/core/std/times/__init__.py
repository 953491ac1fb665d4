"""The clock, dates, and their formats.

Read `clock` first, then `dates` and `time_format`.
"""
