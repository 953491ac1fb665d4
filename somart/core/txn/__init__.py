"""Transactions and the objects that handlers use inside them: slots, state machines and events.

Reading order, from the lowest layer up:

1. `transaction` and `loop_extension`: a transaction, and what takes part in it.
2. `outcomes/`: the failures and the metrics of calls.
3. `prefetch/`: reads rows before a handler needs them, in few round trips.
4. `outbox/`: the rows of the jobs that a transaction enqueues.
5. `machines/`: state machines and their entities.
6. `slots/`: slots, with their keys, indexes and prepared queries.
7. `cell`, `program` and `host`: cells and programs.
"""
