"""The record of operators' writes, which commits in the same transaction as they do.

Read `operator_writes` first, then `edit_log` and `slot_view`.
"""
