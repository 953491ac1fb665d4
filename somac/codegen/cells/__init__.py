"""Builds the classes and modules of a cell.

Read `cell_modules` first, then `cell_classes` and `rules`.
"""
