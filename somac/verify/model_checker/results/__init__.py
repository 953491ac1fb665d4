"""The results as data, as text and as JSON.

Read `report` first, then `findings` and `text_report`.
"""
