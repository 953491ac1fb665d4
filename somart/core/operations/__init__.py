"""What an operator sees of a node: its log, probes, metrics and dashboard.

`site` adds them to the `ProgramSite` of the `http` package, which knows none of them. Read it
first, then `system_pages` and `dashboard`, which show what `status` and `support` compute.
"""
