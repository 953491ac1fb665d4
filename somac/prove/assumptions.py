"""What a proof takes for granted, in the words of the report."""

OWN_WRITES = "only this version's public handlers, timers and jobs have written the data"
MIGRATED = "each migration has finished, and left data that this version could have written"
START_HOOK = "`{hook}` succeeds before the first call"
REENTRANT = "no transaction sends an HTTP request to its own server"
COUNTERS = "counters stay within 63 bits"
WHOLE_TRANSACTIONS = "each transaction is replicated as a whole"
