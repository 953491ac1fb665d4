"""The installed documentation: the builtins, the generated pages, and the lookup in the manual.

Read `entries` and `page` for the builtins, and `manual` and then `lookup` for `soma explain`.
"""
