"""Joins parsed files into the program that later phases see.

Read `desugar` first, then `module_names` and `import_paths`.
"""
