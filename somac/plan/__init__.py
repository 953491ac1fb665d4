"""Query plans, indexes and cost verdicts (design/storage.md).

`pipelines` follows each read of a slot through variables and helpers, `program_plans` chooses the
indexes, and `costs` adds up what a handler reads. `isolated_cells` plans one cell after an edit.
"""
