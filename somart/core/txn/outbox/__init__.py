"""The rows of the jobs that a transaction enqueues.

Read `job_outbox` first, then `job_status` and `job_order`.
"""
