"""States, and the calls, timers and jobs that lead from one to the next.

Read `program_state` first, then `actions`, `properties` and `trace_runner`.
"""
