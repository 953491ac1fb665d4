"""The failures and the metrics of calls.

Read `caught_failures` first, then `failure_reports` and `call_metrics`.
"""
