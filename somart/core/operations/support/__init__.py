"""The rows of slots as operators search and edit them (design/serving.md).

Read `row_search` first, then `row_form` and `row_editor`.
"""
