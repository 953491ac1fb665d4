"""The limits of the runtime core, each with its rationale."""

OPTIMISTIC_RUNS = 5
"""Optimistic runs of an interleaved handler before it runs exclusively: enough for bursts, and few
enough to prevent starvation.
"""

COMMIT_RUNS = 100
"""Runs of a handler that conflicts with other nodes before the client is told to retry."""

CONFLICT_PAUSE_SECONDS = 0.05
"""Maximum backoff before such a run: a few consensus rounds, and short for a waiting client."""

CAUGHT_TRACEBACKS = 100
"""The errors caught by `try` whose tracebacks a transaction keeps, as each holds its frames."""

FETCH_RESTARTS = 1_000
"""Restarts of a run that needs remote data in code that cannot wait, one for each read."""

OVERTAKING_RERUNS = 8
"""The reruns that get a cell's lock in a row, before a waiting call gets it for its first run."""

READ_BATCH_ITEMS = 1_000
"""The lookups of batched lambdas, or the iterations of a loop, that share a round trip."""

FIRST_READ_BATCHES = (16, 128)
"""The sizes of the first batches of a search, which may not need the later items."""

RANGE_READ_WEIGHT = 10
"""The lookups that a long range, or a read that needs its own request, counts as in a batch."""

READ_AHEAD_ROWS = 10_000
"""The most rows that one round trip fetches before they are needed."""

REHEARSAL_SECONDS = 0.1
"""The CPU time that the rehearsals of a handler's loops may take before one round trip."""

REHEARSED_VALUE_ITEMS = 100
"""The longest List or Map that the rehearsal of one item copies or checks."""

REPEATED_REHEARSALS = 3
"""How often a loop's rehearsals start over, because it has read something else than they did."""

IDLE_REHEARSALS = 16
"""The rehearsals in a row that may lack no data, before the rest of a loop is taken as cached."""

READ_AHEAD_KEY_CHARS = 512
"""A longer key is not fetched ahead of time, because the handler has not validated it yet."""

GROUP_ROWS = 4_000
GROUP_BYTES = 1024 * 1024
"""Maximum keys, and bytes, that the transactions of one merged proposal read and write."""

TURNS_MS = 5_000
"""How long nodes take turns at a table after a conflict, before they try without turns again."""

TURN_MS = 1_000
"""How long a node may keep its turn while others wait. The next one then takes it."""

SNAPSHOT_ROWS = 100_000
"""Maximum rows that may change while a read-only handler reads a snapshot. With more, it reruns."""

NESTED_RUNS = 100
"""Runs of a handler under its caller's cell lock, where it cannot run exclusively. Each rerun means
that another transaction committed.
"""

BUFFERED_BYTES = 256 * 1024 * 1024
BUFFERED_SHARE = 4
"""The default budget for what a node holds for its clients, which is at most one part in so many of
its memory.
"""

LIGHT_BYTES = 64 * 1024
"""What one request or stream may hold when that budget is used up, so light clients are served."""

DOWNLOAD_PAGE_BYTES = 256 * 1024
DOWNLOAD_PROBE_ROWS = 8
"""The approximate size of a download's page, and the first rows, which show how many will fit."""

EVENT_QUEUE = 100_000
"""Unread events at which a subscriber is dropped. Subscribers share the event objects."""

EVENT_BACKLOG = 256
EVENT_BACKLOG_SECONDS = 30.0
"""A subscriber that has more than `EVENT_BACKLOG` unread events for this long is also dropped."""

EVENT_CATCH_UP_SECONDS = 3.0
"""How long a new subscriber waits for its node to read the events that other nodes committed."""

REPLAY_CHECKED_ROWS = 1_000
"""The protected rows whose keys are stored with an idempotent response, to check its replay."""

POLICY_STEPS = 10_000
"""The recursive calls and `while` iterations of one policy condition. Its data may be cyclic."""

POLICY_LOG_LINES = 20
"""The denials of one kind that are logged per policy and second, and that a failed test shows."""

EVENT_SOURCE_ROWS = 1_000
"""The protected rows that are checked for each listener. An event with more reaches no client."""

EVENT_CHANNELS = 10_000
"""The channels of one event. Every node receives their names, and retains them for replays."""

EVENT_LATE_SECONDS = 10.0
"""An event that has waited this long for a listener is checked like a replayed one. Otherwise a
client could stop reading until it has been given access.
"""

EVENT_STAMPED_ROWS = 20
"""An event without an audience identifies its rows, so that it can be replayed, if its transaction
has used at most this many of their slot. Rows without an identity share one check per listener.
"""

EVENT_HISTORY = 1_000
EVENT_HISTORY_BYTES = 16 * 1024 * 1024
"""Recent events retained for clients that reconnect, and their total size."""

PROGRESS_EVENTS = 10_000
PROGRESS_MS = 24 * 60 * 60 * 1000
"""Events that a progress stream retains, and how long it retains each."""

PROGRESS_VALUE_BYTES = 64 * 1024
"""Maximum size of a progress value as JSON."""

PROGRESS_PAGE = 256
PROGRESS_BUFFER_BYTES = 512 * 1024
"""Unstored events, or their size, at which `progress` waits. A follower reads as many events."""

PROGRESS_BATCH = 48
"""Events per commit. Each may also delete one."""

PROGRESS_PAUSE_SECONDS = 0.02
"""The pause after a batch of progress, so that a fast job does not commit each token by itself."""

PROGRESS_RETRY_SECONDS = 0.2
PROGRESS_FLUSH_SECONDS = 5.0
"""The pause after a store error, and how long a finished handler waits for its progress to be
stored: longer than a failover.
"""

HTTP_TIMEOUT_MS = 30_000
"""Default timeout of `http_request` for the whole response, so that a handler cannot hang on a peer
that never responds. In an `[outside]` job, the attempt's deadline applies instead.
"""

HTTP_BODY = 10 * 1024 * 1024
"""Maximum bytes of a response that is read into memory."""

HTTP_FILE = 1024 * 1024 * 1024
"""Maximum bytes of a response that is saved to a file."""

HTTP_STREAM = 100 * 1024 * 1024
"""Maximum bytes of a streamed response. An LLM sends some hundred bytes for each token."""

HTTP_ADDRESS_SECONDS = 3
"""How long a request with an untrusted URL waits for one address of its host, before it tries the
next. It allows for one lost packet."""

HTTP_REDIRECTS = 5

HTTP_CONNECTIONS = 1_000
"""Maximum concurrent outgoing HTTP connections: more than jobs can use. Further requests wait."""

HTTP_HOST_CONNECTIONS = 200
"""Maximum concurrent connections to one host and port. It is below the jobs that one handler may
run, so a host that hangs leaves room for that handler's requests to others.
"""

HTTP_BODIES_NOTED = 64
"""Recent response bodies with an `error` key that an attempt recognizes as data."""

HTTP_IDLE_CONNECTIONS = 100
"""Connections kept open for reuse. The pool's work per request grows with their number."""

HTTP_KEEPALIVE_SECONDS = 15
"""How long an idle connection stays open; servers close theirs soon after."""

TOKEN_LEEWAY_SECONDS = 30
"""The clock difference to an identity provider that the times in its tokens may have."""

STREAM_ACCESS_SECONDS = 2.0
"""How long a stream relies on one run of its handler, which each busy listener repeats."""

STREAM_OUTAGE_SECONDS = 15.0
"""How long a stream holds its events back while its access cannot be checked, before it ends."""

TOKENS_CACHED = 4_096
"""How many of a program's own tokens a node remembers; verifying one costs as much as a request."""

LOGIN_SECONDS = 900
"""How long a user may take on a provider's login pages."""

LOGIN_FETCH_SECONDS = 10.0
"""The time for redeeming a login's code, and likewise for fetching the user's claims."""

LOGINS_PENDING = 3
LOGIN_NEXT_BYTES = 512
"""A browser's unfinished logins, and the address in each. Proxies limit cookies to about 8 KiB."""

JWKS_FRESH_SECONDS = 600
JWKS_STALE_SECONDS = 6 * 3_600
"""How long a provider's keys are cached, and how long they are used while it is unavailable."""

JWKS_REFETCH_SECONDS = 5
"""The least interval between fetches for unknown keys or signatures, and after a failed fetch."""

JWKS_FETCH_SECONDS = 5.0
JWKS_BYTES = 1024 * 1024
JWKS_KEYS = 100
"""The time for discovery and the key set together, the size of each, and the keys that are read."""

HISTORY_KEEP = 1_000
"""Transitions retained per entity. They are all displayed at once, and sent to a new node in one
message.
"""

TIMER_RETRY_MS = 500
"""Delay before rechecking a timer that another node may still have to run."""

RECOVERY_IDLE_MS = 5_000
"""How often a database is searched for interrupted runs while it has no run at all."""

CLOCK_SKEW_MS = 900_000
"""The largest difference between clocks that strong timers wait out. A due time that was served
further in the future than this came from a wrong clock, and does not hold the timer back.
"""

RUN_STATE_CHARS = 64_000_000
"""Maximum size, as JSON, of the items and variables of an `each` that a timer can resume."""

RUN_PART_CHARS = 200_000
RUN_PARTS_DELETED = 16
"""The size of the parts in which that state is stored, one per transaction, and the number of parts
deleted per transaction.
"""

RUNS_AT_ONCE = 100
"""Maximum interrupted timer runs of one cell that are looked up at a time."""

CLOCK_LOOK_MS = 60_000
"""How often a calendar timer rechecks the clock, in case it was set or the machine was suspended.
"""

PERSISTED_INTERVAL_MS = 5_000
"""An `every` with at least this interval stores its next due time after each run, even if the block
wrote nothing. For shorter intervals that would keep the disk needlessly busy.
"""

STATE_TIMEOUT_RETRIES = 10_000
"""Retries that a state timeout keeps in memory. It finds further ones by walking its index again.
"""

ARRIVALS_PER_BACKFILL = 100
"""Entities whose arrival in a state is recorded per transaction."""

STAY_CHANGES = 50_000
"""Changed entities that a state timeout remembers between two runs, before it walks its index
again.
"""

STAY_RETRY_MS = 1_000
"""Delay before a failed state timeout is retried. It doubles with each retry, up to
`STAY_RETRY_MOST_MS`.
"""

STAY_RETRY_MOST_MS = 3_600_000

ADOPT_MS = 3_600_000
"""When `eventual` and `causal` cells repeat the backfill of a new state timeout. They have no
deploy whose completion would say that the nodes without that timeout are gone.
"""

BATCH_TRANSACTIONS = 1024
"""Maximum transactions per group commit, which bounds the duration of one SQLite transaction."""

JOIN_TURNS = 4
"""Event loop iterations for which a growing group waits for more commits."""

SPANS = 64
SPAN_KEYS = 1_000
"""Maximum ranges of strong tables, and total rows in them, that a proposal lists as read. A
transaction that reads more counts as having read whole tables, which keeps proposals small.
"""

CASCADE_SPAN_BYTES = 5 * 1024 * 1024
"""The room for further ranges in a transaction with a cascade: half of `STRONG_BYTES`."""

SPAN_CHANGES = 2_000
"""Maximum rows written while a proposal was in flight that each replica checks against its ranges.
With more, the transaction runs again. The value must be the same on all replicas.
"""

STRONG_ROWS = 25_000
"""Maximum keys of strong memory that one transaction may write. Each node applies them in one step
and serves nothing else meanwhile; this many take about half a second. The rows that a cascade
deletes do not count, because a program cannot delete fewer.
"""

STRONG_BYTES = 10 * 1024 * 1024
"""Maximum size of a strong transaction in the log, including its reads: the largest request body
plus some headroom. Each node copies and stores it several times.
"""

STRONG_BYTES_WITH_HISTORY = 48 * 1024 * 1024
"""The same with its versions and deletions. A message has at most 64 MiB."""

REPLICATED_BYTES = 48 * 1024 * 1024
"""Maximum bytes that a transaction on eventual or causal memory may replicate. It travels in one
message of at most 64 MiB.
"""

SMALLER_STEPS = "write it in steps, by `each 1000 item in items { … }`"
"""The advice appended to the error for a transaction that is too large."""

INLINE_COMMIT_ROWS = 10_000
"""A larger commit is stored by a thread, however fast the disk is, and reads continue meanwhile."""

WRITE_STEP_ROWS = 250
"""Rows or index entries that such a commit stores before the next read may run."""

INLINE_COMMIT_SECONDS = 0.001
"""Commits faster than this run on the event loop, which is cheaper than a thread contending for the
GIL. Slower commits run in a thread.
"""

NEAR_RUNS = 32
"""After this many runs without a remote read, a handler on sharded memory runs inline where its
request is read. If it then needs another node, it restarts in a task and runs in tasks from then
on.
"""

LONE_REQUESTS = 4
"""After this many consecutive requests from one connection, it counts as the node's only client."""

LONE_COMMIT_SECONDS = 0.01
"""The commits of an only client run inline while they are faster than this. A thread would free the
event loop for no one, and the next client waits at most this long.
"""

INLINE_PROBE = 32
"""One group in this many may take ten times as long on the event loop, to probe whether commits are
fast again. A rare short pause is better than staying slow forever.
"""

VERSIONS_PER_ROW = 10_000
"""Previous values retained for a row of a [versioned] slot; the oldest are dropped first."""
HISTORY_CHANGES = 100
"""The changes that `slot.history(key)` returns without a limit."""
HISTORY_REORDERED = 10
HISTORY_SKEW_MS = 60_000
"""By how many records, and how much time, the nodes' clocks may misplace a change of a row."""
VERSIONS_PER_LOG = 10_000
"""How many Soma 0.6 retained for a whole slot. A log of this length may have lost some."""
VERSIONED_KEY_BYTES = 900
"""A longer key is hashed in the keys of its versions, which must fit `POSTGRES_KEY_BYTES`."""
GROWN_ROWS = 10_000
"""The rows of a slot that may wait to have their versions counted. Others are sampled again."""
VERSION_STEP_ROWS = 40
VERSION_STEP_BYTES = 256 * 1024
"""The versions that one transaction moves or removes."""
VERSION_EXPIRY_MS = 86_400_000
VERSION_SCAN_KEYS = 1_000
VERSION_PAUSE_SECONDS = 0.1
"""The interval between scans for expired versions, their page, and the pause after each page."""

COLLECT_AFTER = (10_000, 4, 100)
"""A server's garbage collection thresholds (objects, collections, collections).

The first exceeds what in-flight requests hold at a time, and a full collection happens once in four
million objects. The second generation scans the survivors of the first, so a higher second
threshold would mean a long pause.
"""

COLLECT_ROWS = 40_000
"""With tables on disk, young objects are collected after this many written rows: as many as a
second-generation collection normally scans.
"""

FAILED_RANGES = 64
"""Failed commits remembered for transactions that read their effects."""

LOCK_WAIT_MS = 2_000
"""How long to wait for another process to release the data directory; covers a quick restart."""

WORKER_HANDOVER_SECONDS = 600
"""How long a new worker of an ASGI server waits for the data of one that is stopping."""

EVAL_SECONDS = 10.0
EVAL_COMPILE_SECONDS = 60.0
EVAL_ROWS = 10_000
"""How long the code of `soma eval` may run and take to compile, and the rows that it may write."""

EVAL_CODE_CHARS = 64 * 1024
EVAL_RESULT_CHARS = 1024 * 1024
"""The maximum size of that code, and of its result together with the variables of a REPL."""

PURGE_NAMES_SHOWN = 10
"""How many cells or slots a purge names, of those whose data it cannot erase."""

PURGE_SECONDS = 600.0
"""How long a purge waits for the other members, beyond the minimum age of a tombstone."""

PURGE_STEP_SECONDS = 0.05
"""The interval at which a purge checks whether a step has finished."""

STOP_PURGE_BYTES = 64 * 1024 * 1024
STOP_PURGE_SECONDS = 1.5
"""The largest database that an orderly stop rewrites, and how long the stop waits for a quorum."""

LOOP_FAILURES = 3
LOOP_FAILING_SECONDS = 3.0
"""A background loop is reported after this many consecutive failures, over at least this long."""

LOOP_QUIET_SECONDS = 15.0
"""A loop's failures expire after this: an unready node gets no request that could succeed."""

JOB_COMMIT_ATTEMPTS = 30
"""How often a job's rejected commit is retried before it counts as a failed attempt."""

SWEEP_SECONDS = 30.0
"""Interval between sweeps of expired entries. Reads never return expired entries in any case."""

PROPERTY_CASES = 1_000
"""A range of at most this many values is tested exhaustively, however few samples were requested.
That takes well under a second and makes the result conclusive.
"""

PROPERTY_SAMPLES = 1_000_000
"""Maximum samples per property test, so that a mistyped count does not run for days."""

ROWS_PER_TURN = 2_000
"""Rows that a starting node reads before it yields to its connections: a few milliseconds."""

STATES_BESIDE_DISK = 30_000
"""A node with a table on disk also leaves a state machine's states on disk if there are more than
this at startup. This many load in a fifth of a second.
"""

ROWS_PER_PAGE = 1_000
"""Rows per read from a table on disk."""

PAGE_BYTES = 256 * 1024
"""Approximate bytes per read in a full scan of a table on disk, so large rows make shorter pages.
"""

CLEARED_BYTES = 512 * 1024
"""Approximate bytes of rows deleted per batch from a table that a snapshot replaced. The node does
nothing else meanwhile.
"""

KEYS_AT_ONCE = 32
"""Maximum keys read by one statement. Each key count needs its own prepared statement."""

READ_WAIT_SECONDS = 0.05
"""How long a read waits for a database write before it yields to other work."""

TRANSIENT_CACHE_SHARE = 8
"""The jobs of a cell get this fraction of the cache, so that a backlog does not displace slots."""

CACHE_BYTES = 256 * 1024 * 1024
"""Memory for stored tables, unless `[storage] cache` overrides it."""

DATABASE_CACHE_KIB = 16 * 1024
"""Size of the database's page cache. The interior pages for ten million rows take half of it."""

CACHE_PARTS = 16
"""Number of dicts across which the cached rows of a table on disk are split. Python rebuilds a dict
after many insertions and deletions, which would take 60 ms for a single dict.
"""

ADMITTED_EVERY = 7
"""A full cache admits the rows of one in this many index reads, so that frequently read rows get
in. The number is prime so that alternating queries all get a chance.
"""

CACHE_LEAST = 1024 * 1024
"""The smallest cache size that can be configured."""

ENDS_INDEXED_ROWS = 30_000
"""Row count at which a table with expiring entries gets the index that it will need on disk.
Building it later in one step would stall the node.
"""

ENDED_AT_ONCE = 200
"""Expired entries that one write deletes from a table on disk, in up to 20 ms. The rest remain
invisible until they are deleted.
"""

DECIMAL_DIGITS = 1_000
"""The most digits of a Decimal before its point, and after it."""

PADDED_CHARS = 1_000_000
"""The largest width of `pad_start` and `pad_end`, since a client may choose it."""

REGEX_PATTERN_CHARS = 10_000
REGEX_CACHED = 64
"""The longest regular expression, and how many compiled ones are cached."""

REGEX_STEPS = 500_000_000
"""The size of a compiled pattern times the bytes of the subject, which bounds one search."""

REGEX_SECONDS = 2
"""The CPU time for finding all matches in one String."""

STORED_DEPTH = 200
"""Maximum nesting of a value in a persistent slot, so that it can be read with any stack size."""

DELEGATE_PREFIXES = 512
"""Maximum repetitions of `delegate error: ` in a message, which bounds it in endless delegation."""

WORKERS = 2
"""Passwords hashed concurrently; each takes a CPU core and 16 MiB."""

LOOKUP_THREADS = 300
"""Host names looked up concurrently: of the program's requests, of untrusted URLs, and of peers.
A lookup keeps its thread after a timeout, so hundreds of dead hosts delay others of their kind.
"""

SPARE_THREAD_SECONDS = 8
"""How often a node uses its spare worker thread. trio ends one that has been idle for 10 s."""

LOGIN_THREADS = 40
"""Concurrent requests to identity providers for logins, which anyone can start."""

BACKGROUND_THREADS = 16
"""Concurrent fetches of providers' keys, and as many exports of telemetry. Each source makes one
at a time, so this only bounds those that outlive their timeout.
"""

TIME_SLICE_SECONDS = 0.01
"""How long a computation runs before the event loop gets a turn. Passing the GIL to the timer and
back can double it.
"""

PREEMPT_SECONDS = 0.03
"""How long a handler computes on the event loop before it restarts in time slices."""

LONG_COMPUTATIONS = 512
"""Handlers that are paused between time slices. Each keeps its stack."""

COMPUTE_SECONDS = 3600.0
"""Computing time after which a request or a timer is taken to be in an endless loop."""

JOB_COMPUTE_SECONDS = 600.0
"""The same for a job without a timeout, or a callback. It is shorter because jobs are retried."""

PYTHON_MS = 60_000
"""Timeout for a call of a Python function, unless its handler or its job sets another."""

PYTHON_LOAD_SECONDS = 60.0
"""Timeout for the first import of a Python function's module, including its own imports."""

EXIT_HOOK_SECONDS = 4.0
"""Time for Python's threads and exit hooks at an exit, and again for the rest after one has been
interrupted. Sentry flushes for 2 s, and Docker kills a container after 10."""

PYTHON_THREADS = 64
"""Calls of one Python handler that run in threads concurrently; most of them are waiting. A
function that never returns holds its thread forever.
"""

PYTHON_WORKER_BYTES = 1 << 30
"""Resident size above which a worker process is replaced after a call, to contain leaks."""

PYTHON_YIELDS = 100_000
"""Values that are collected as the result of a Python generator without a return value."""

STORED_CALLS = 2_000_000
"""Maximum jobs in a cell's outbox: about 2 GB. A program that enqueues jobs faster than they
run must get an error.
"""

STORED_ERROR = 1_000
"""Characters of an error message that a job stores for the operator."""

LANE_WINDOW = 512
KEY_WINDOW = 64
"""Jobs of one handler and priority, or of one concurrency key, that the dispatcher reads ahead. It
holds up to twice as many, and leaves the others in the store.
"""

FAMILY_WINDOW = 10_000
FAMILY_TURN_MS = 10_000
"""Due jobs of one handler with different keys that the dispatcher holds. If more keys have jobs and
none of these can start, it moves on to the next keys after that time.
"""

PARTS_AS_JOBS = 1_000
"""Parts of an `all` step that are jobs at a time: enough to keep several nodes busy."""

PART_JOB_BYTES = 4 * 1024 * 1024
"""The size of their arguments. Large parts get a smaller window, which one commit can hold."""

PARTS_PER_PAGE = 250
"""Waiting parts that share a row, and that one transaction turns into jobs."""

PART_PAGE_BYTES = 65_536
"""The size at which such a row is full, so that large arguments make no huge rows."""

OUTCOME_PAGE_BYTES = 4_096
"""The size at which a row of outcomes is full. Each part rewrites the newest one."""

WAKE_BATCH = 16
"""Changed rows, and waiting runs of each, that one transaction wakes. Jobs wake the others."""

WATCHES_PER_RUN = 100
"""Rows that a waiting run watches one by one. With more, it watches their whole slots."""

WAIT_POLL_MS = 30_000
"""The interval at which a wait is evaluated while a change could pass its watches."""

STATE_SWEEP_SECONDS = 60, 3600
"""The bounds of the interval between two scans for the states of expired rows. It is the `ttl`."""

FAILED_ITEMS_SHOWN = 10
"""How many failed items of a timer's `each` the log names by their numbers."""

RUN_FAILURES = 10
"""Failures that a run keeps for its timeline. An endless run must not grow."""

RUN_KEY_CHARS = 100
"""The longest id that the runtime's keys for a run repeat. A longer one becomes a digest."""

JOBS_PER_TURN = 16
"""Attempts that the dispatcher starts or recovers before it lets requests run."""

REQUEST_STEPS = 12
"""Turns of the event loop that a request on a new connection takes, with a margin."""

HINTS_PER_TURN = 64
"""Rows that background work reads before it lets other tasks run: a few milliseconds."""

SEARCH_PAGES = 64
"""Such pages that the dispatcher searches for jobs before it starts those found so far."""

FAILED_JOBS_COUNTED = 1_000
"""Maximum dead-lettered jobs, and jobs being retried, that the dashboard and metrics count per
cell.
"""

CALLS_AT_ONCE = 384
"""Maximum concurrent jobs per node. Each may hold a connection, and a process has 1024 descriptors.
One handler gets at most two thirds of what the others leave.
"""

JOBS_PER_KEY = 192
"""Maximum concurrent jobs of one concurrency key per node, so that other keys get their turn."""

IDLE_JOBS = 512
"""Jobs that may wait for a connection to a busy host without counting towards those limits."""

TIMER_REPORT_MS = 600_000
"""How often error trackers are told of a timer that keeps failing at one line."""

DUE_JOBS_COUNTED = 1_000
"""Maximum due jobs that the dashboard and metrics count per cell."""

JOB_LATE_SECONDS, JOB_BACKLOG_SECONDS = 60, 300
"""How long a job is due before the dashboard shows it, and before that is a problem even though
other jobs of its handler run."""

BLOCKING_SHOWN_SECONDS, BLOCKING_SECONDS = 1, 10
"""How long a call blocks a cell before the dashboard names it, and before that is a problem."""

LONG_CALL_SECONDS = 60
"""How long a client's call runs before the dashboard reports it."""

SHEDDING_SHOWN_MS = 60_000
"""How long the dashboard reports an overload after the last rejected request."""

STRANDED_MS = 60_000
"""How long a job that a node cannot run is overdue before the dashboard reports it."""

JOB_CRASHES = 5
"""Crashes of its node in a row after which a job is given up, however many attempts it has left."""

ISOLATION_SECONDS = 2.0
"""How long a job that was running at a crash keeps other such jobs waiting. Each further crash
quadruples it.
"""

RETRY_DELAY_MS = 86_400_000
"""The longest backoff that a handler or a `Retry-After` header can demand."""

STEAL_MS = 500
STEAL_STEPS = 4
"""How long a due job is left to each node that is offered it earlier, and for how many of them. It
exceeds the time in which an idle node on PostgreSQL hears of the job.
"""

JOB_DEFERRAL_SECONDS = 2.0
"""How long a node leaves a job unread if at least two others are offered it earlier."""

KEY_TURN_MS = 1_000
"""How long one node starts the jobs of a concurrency key, before the next node does."""

ORDER_COUNTERS = 2_000
"""Counters of concurrency keys that one transaction writes. With more keys it writes a single one
that all keys read, so that the counters do not halve the jobs that fit into `STRONG_ROWS`.
"""

ORDER_RETENTION_MS = 600_000
"""How long a key's counter outlives its last number. Clocks must differ by less than this."""

ORDER_SCAN_ROWS = 1_000
"""Jobs that are searched for the one ahead of a job, in an outbox that has no index."""

ORDER_RECHECK_MS = 30_000
"""The longest wait behind a job that cannot start, after which it may turn out to be dropped."""

SLOT_RECHECK_MS = 50
"""The wait after finding that another node has just taken a key's last concurrency slot."""

RATE_BUCKETS = 64
"""Distinct start times that are stored for a rate limit."""

RATE_RETENTION_MS = 60_000
"""How long they are kept after their period, for nodes whose clocks are behind."""

RATE_LIMIT_ROWS = 16_384
"""The rows with the counters of one `rate_limit` annotation."""

RATE_LIMIT_ROW_KEYS = 8
"""The keys that have their own counter in such a row. Each reservation writes the whole row."""

RATE_LIMIT_BATCHES = 100
"""A node reserves at most a limit's count divided by this, which bounds what it leaves unused."""

RATE_LIMIT_CACHED_KEYS = 50_000
"""The keys whose last reservation a node remembers."""

RATE_LIMIT_LONGEST_MS = 31 * 86_400_000
"""The longest period of a `rate_limit`. Counters are not durable enough for longer quotas."""

JOB_DUTY_SECONDS = 0.25
"""How often a node checks its lease, the other nodes' leases, and which jobs it owns."""

CHALLENGE_MS = 2_000
"""The part of a lease in which a silent node can still respond to a challenge."""

IDLE_RUNNER_MS = 10_000
"""How long a node without jobs may be silent while others run jobs, before it is challenged."""

RELEASE_SECONDS = 2.0
"""How long a stopping node tries to give back its interrupted jobs, which else count as crashed."""

CANCEL_GRACE_SECONDS = 1.0
"""How long a cancelled job may still run, so that a request in flight usually gets its result."""

CALL_RETRY_SECONDS = 1.0
"""Delay before a job rechecks whether the node can commit. This is not a failure of the job."""

CLOCK_SECONDS = 60.0
"""Longest sleep before the time is checked again, since the wall clock may be set."""

CLOCK_BACK_MS = 1_000
"""If the wall clock moves back by more than this, the dispatcher rescans all jobs."""

GRACE_SECONDS = 30.0
"""How long running jobs may continue at shutdown, unless `[serve] grace` overrides it."""

JOB_STATUS_MS = 24 * 3_600_000
"""How long the outcome of a unique job is kept, and that of one that an operator has retried."""

JOB_RESULT_CHARS = 1024 * 1024
"""The largest result that `job_status` keeps. Larger ones belong in a slot."""

JOB_SWITCH_SECONDS = 0.1
"""How soon a worker notices that an operator has paused or resumed jobs through another."""

JOB_DUE_YEARS = 300
"""How far from now a job's due time may be. A more distant one comes from a wrong unit."""

CALLS_SHOWN = 1_000
"""Maximum jobs that a node lists for an operator. The rest appear once these are resolved."""

FAILING_JOBS_SHOWN = 10
OUTCOMES_PER_REQUEST = 100
"""The jobs on one page of the dashboard, and the retried ones that it can ask about at once."""

ARGUMENT_SHOWN = 80
"""Characters of each argument shown in that list."""

ERROR_GROUPS = 200
"""Distinct error locations that are tracked; beyond this, the least recently seen are dropped."""

ERROR_SHOWN = 300
"""Characters of an error message retained with its count."""

MARK_SECONDS = 10.0
RECENT_SECONDS = 300.0
"""Rates and latencies cover the last five minutes, from snapshots taken every ten seconds."""

TAKE_OVER_MS = 3_000
"""How long a node waits after taking over jobs with a concurrency limit. By then the previous owner
has noticed the change and abandoned its running jobs.
"""

STATES_COUNTED = 50_000
"""The entities of one state that are counted in PostgreSQL, where that takes an index scan."""

OVERVIEW_SECONDS = 2.0
"""How long metrics and the dashboard wait for a remote store before they leave out its data."""

HEARTBEAT_MS = 1_000
LEASE_MS = 5_000
LEASE_MARGIN_MS = 1_000
"""How often a node renews its lease on its jobs, and on PostgreSQL on the leadership, and how long
it then holds. The node stops the margin early, which is more than `JOB_DUTY_SECONDS`.
"""

PREPARED_STATEMENTS = 100
"""Prepared SQL statements cached by the database."""

INDEX_PAUSE_SECONDS = 1.0
"""Interval at which a node checks whether a table needs indexes."""

INDEX_STEP_ENTRIES = 5_000
"""The entries after which a step of an index build takes no further row."""

INDEX_STEPS_PER_SCANNED_PAGE = 4
"""The steps of a build that a query takes for each page that it reads for lack of the index."""

INDEX_POSTPONEMENT_MS = 60_000
"""How long after the last batch of an unfinished import a node builds its indexes of words."""

INDEX_SORT_BYTES = 16 * 1024 * 1024
"""The entries that the build of an index in SQLite collects, to write them in their order."""

INDEX_PROGRESS_MS = 5_000
"""The interval at which a node logs the progress of an index build."""

INDEX_SNAPSHOT_ROWS = 1_000
"""The indexes of a table with fewer rows are built in a moment, and so have no snapshots."""

INDEX_SNAPSHOT_CHANGED_SHARE = 16
INDEX_SNAPSHOT_AGE_MS = 3_600_000
"""A snapshot is renewed once one row in so many has changed, or any row and it is so old."""

INDEX_SNAPSHOT_PAUSE_MS = 5_000
INDEX_SNAPSHOT_PAUSE_FACTOR = 20
"""The least time between a table's snapshots: in all, and as a multiple of the time they took."""

INDEX_SNAPSHOT_STEP_ENTRIES = 100_000
"""The entries in one blob of a snapshot, which is written in one step."""

INDEX_KEY_BYTES = 1_280
INDEX_VALUE_BYTES = 256
"""The longest index key, and the indexed prefix of one value. The stored format has both."""

QUERY_PLANS = 512
"""Cached plans per slot. Optional conditions multiply the shapes of a query."""

SEARCH_CHARACTERS = 256
"""The length of what `text_search` looks for. Each word is tested on each row that may match."""

SEARCH_RARE_ENTRIES = 256
"""With fewer entries or keys than this, a store looks each one up instead of reading a range."""

SEARCH_TESTED_ROWS = 400
"""How many rows a sorted search tests for common words, before it lists all matches instead."""

SEARCH_TEST_ENTRIES = 16
"""Listing so many entries of a word costs about as much as testing whether one row has it."""

INTERSECTED_RANGES = 32
"""The items of a List whose ranges a store intersects. The query tests rows for any others."""

QUERY_RIVAL_KEYS = 256
"""With fewer matches, a page sorts them instead of testing the entries of the index of its order.

Testing an entry costs a small fraction of reading a row, but rare matches lie far apart.
"""

QUERY_PROBE_KEYS = 32
"""The least that a query reads at a time when it cannot know how many rows it needs."""

STATE_DURATION_SAMPLES = 256
"""Number of recent exits from a state that form the baseline for the usual time in that state."""

STATE_DURATION_SAMPLES_MIN = 5
"""Minimum number of exits needed for a baseline."""

LATE_FACTOR = 10
LATE_LEAST_MS = 60_000
"""An entity is overdue after ten times the 95th percentile of the others, and at least a minute."""

LATE_COUNTED = 10_000
LATE_SHOWN = 5
"""Maximum overdue entities that are counted and listed, so that the check does not delay calls."""

BACKLOG_BYTES = 16 * 1024 * 1024
BACKLOG_MS = 86_400_000
"""History lines move from buffer pages to archive buckets once this many bytes have followed them,
or after one to two times this duration. That bounds their memory and the reads at startup.
"""

BACKLOG_PAGE_BYTES = 500
"""Overhead charged per page in addition to its lines: startup reads about this many bytes in the
time that one row takes.
"""

BACKLOG_LOOSE_BYTES = 256 * 1024
"""Bytes of pages sorted by bucket in one batch, in a few milliseconds; page by page is slower."""

BACKLOG_BUCKET_BYTES = 48 * 1024
"""Pending bytes at which a bucket is written immediately."""

BACKLOG_FEW = 8
BACKLOG_WORK_BYTES = 128 * 1024
"""A group commit flushes this many buckets, or fewer that total this many bytes, unless it adds
more itself. This keeps every write short.
"""

BACKLOG_PAGES = 32
"""Unused pages are deleted in batches of this many, since they are adjacent in the file."""

HISTORY_BUCKET_BYTES = 64 * 1024
HISTORY_BUCKET_ROWS = 16
"""A bucket with more bytes is split, and one with more rows is merged into one row, because reading
one entity's history reads the whole bucket.
"""

HISTORY_BUCKET_SWEEP_ROWS = 256
"""Bucket rows whose age one sweep checks."""

LACKING_HISTORIES = 50_000
HISTORY_GAPS = 64
"""Histories with a gap that a node tracks, and the number that it requests at once."""

RECOUNT_MS = 600_000
"""Minimum interval between scans of a state machine on disk for its longest-waiting entities."""

MIXED_MS = 5_000
"""How far out of order the entities of a state may be before they are sorted again."""

ATTENTION_MS = 900_000
"""A handler's errors are shown for this long after the most recent one."""

REFUSALS_LEAST = 5
REFUSALS_SHARE = 0.02
"""Minimum count and fraction of recent calls that must be rejected for rejections to be shown."""

LAG_SHOWN_MS = 5_000
"""Replica lag from which a node is shown as lagging; less is normal network delay."""

CHANGES_SHOWN = 40

FORM_OVERRUN_BYTES = 256 * 1024 * 1024
"""How much of a page's files is skipped beyond `max_body`, to reach the fields after them."""

IMPORT_ROWS = 500
"""The rows in one transaction of `soma import`, during which other calls of the cell wait."""

BULK_PAGE_ROWS = 2000
BULK_STEP_SECONDS = 1.0
"""The rows that a bulk load handles at once, and how often it reports its progress."""

BULK_CHECK_PASSES = 20
"""How often a bulk load checks its rows again after setting some aside, before it gives up."""

BULK_STORED_ROWS_RATIO = 20
"""The stored rows that a bulk load may copy for its checks, for each row that it loads."""

BULK_IDLE_SECONDS = 30
"""How long PostgreSQL keeps the transaction of a bulk load whose importer has disappeared."""

RECOVERY_ROWS = 5_000
RECOVERY_CHARS = 4 * 1024 * 1024
"""The size of one transaction of a recovery. With states and versions, it still fits under Raft."""
RECOVERY_UPDATES = 3
"""How many updates of a row a recovery can undo, if the deletion of its tenant has made them."""
RECOVERY_CALL_GAP_MS = 500
"""Changes by one handler and user that are at most this far apart are taken for one call."""

IMPORT_BATCH_BYTES = 512 * 1024
IMPORT_RECORD_CHARS = 16 * 1024 * 1024
"""The size of one request of `soma import`, and the longest field of CSV."""

WORKBOOK_CELLS = 2_000_000
WORKBOOK_ROWS = 500_000
WORKBOOK_BYTES = 128 * 1024 * 1024
"""The area of a sheet that is read, and the unpacked size of its file. Its rows are in memory."""

EXPORT_FIELDS = 100
"""The most undeclared fields that `soma export` gives a column each. With more, a value is JSON."""

ROWS_BROWSED = 50
"""The rows of a slot on one page of the dashboard."""

SCAN_ROWS = 50_000
SCAN_SECONDS = 2.0
SCAN_PAGE_ROWS = 100
"""What one search of the support page may read, and the rows after which it lets requests run."""

ROWS_RESTORED = 10_000
"""The rows that the support page restores with their parent, which must fit one transaction."""

DELETION_MS = 3_600_000
"""How far apart the deletions of a row and of its children can be, to be restored together."""

SORTED_BY_DEFAULT = 2_000
"""The support page lists Int keys in numeric order up to this many, since that takes a scan."""

FIELD_CHARS = 65_536
CHANGES_SHOWN = 100
"""What a row's page has at most: the characters of a field, and the entries of its history."""

EDITS_RECORDED = 1_000
EDIT_CHARS = 262_144
"""The rows and characters recorded for an operator's transaction, which must still fit a commit."""


EDIT_RETENTION_MS = 365 * 86_400_000
"""How long the record of an operator's write is kept."""

SECRET_SEARCH_VALUES = 100
"""How many of a failed call's values are searched for the secrets that its error may quote."""

SHORTEST_SECRET = 6
"""Masking shorter secrets in a message would garble unrelated words and numbers."""

DATA_SHOWN = 4_000
"""Characters of a value shown with its entity."""

# --- PostgreSQL -----------------------------------------------------------------------------------

POSTGRES_KEY_BYTES = 1_024
"""The longest key. A B-tree entry of about 2,700 bytes must hold it together with an index key."""

POSTGRES_CONNECTIONS = 12
POSTGRES_FEWEST_CONNECTIONS = 4
"""The default for a node's connections to one database, and the lowest setting: one each for a slow
read, a snapshot, a transaction that holds locks, and everything else.
"""

POSTGRES_SNAPSHOTS = 2
"""The snapshots that a node holds at once for calls that read much."""

POSTGRES_IDLE_SECONDS = 10.0
"""How long a connection stays open without being used."""

POSTGRES_SLOW_SECONDS = 0.02
"""The server's time from which a read that grows with the data stops sharing round trips."""

POSTGRES_SECONDS = 5.0
POSTGRES_SCAN_SECONDS = 60.0
"""How long a node waits for the server's response, and for one to a read of ranges."""

POSTGRES_ROWS_PER_SECOND = 2_000
"""A large commit gets one more second for this many rows."""

POSTGRES_CANCEL_SECONDS = 1.0
"""The time in which a server that is only busy acknowledges the cancellation of a statement."""

POSTGRES_RETRY_SECONDS = 0.2
"""The pause between attempts to reach a server that is unavailable."""

POSTGRES_LONGEST_RETRY_SECONDS = 2.0
"""The limit of that pause in a long wait, since providers ban clients after many failed logins."""

POSTGRES_FULL_SECONDS = 15.0
"""How long a command waits for a full server. By then, nodes have closed their idle connections."""

POSTGRES_START_SECONDS = 60.0
"""How long a starting node waits for a server that is full or not ready. A paused one wakes within
that time, and a pooler may reject a wrong URL in the same way for ever."""

POSTGRES_DIAGNOSIS_SECONDS = 2.0
"""How long a server may be silent during the attempt that finds out why it grants no connection."""

POSTGRES_COMMIT_ATTEMPTS = 16
"""How often a batch is sent with the same members. More attempts would only block the queue."""

POSTGRES_LARGE_COMMIT_BYTES = 128 * 1024
"""The size from which a commit has a connection of its own: about 200 short rows."""

POSTGRES_PLAIN_ROWS = 200
"""The rows from which a batch uses the procedure, which replaces many index entries faster."""

POSTGRES_TRANSACTION_BYTES = 64 * 1024 * 1024
"""The default for what one transaction may write. Its commit needs up to five times as much."""

POSTGRES_ROW_OVERHEAD = 512
POSTGRES_ENTRY_OVERHEAD = 128
"""What a row and an index entry count beyond their bytes, for the objects that track them."""

POSTGRES_BATCH_BYTES = 4 * 1024 * 1024
"""The size from which further commits wait for the next batch."""

POSTGRES_KEY_LOCKS = 512
"""Keys that a batch locks one by one; beyond that it locks tables. The server has room for 64 locks
per connection by default, shared by all.
"""

POSTGRES_TURNS = 2
POSTGRES_TURN_SECONDS = 1.5
"""How many calls of a node can keep rivals away from their rows at once, and for how long."""
POSTGRES_HOLD_SECONDS = 1.5
"""How long a run waits for a row whose queue does not move. It then reads the row anyway."""
POSTGRES_HOLD_ROUND_TRIPS = 32
"""After this many a run passes on its rows, so that quick calls do not queue behind slow ones."""
POSTGRES_HELD_ROWS = 200
"""A run that has read more rows holds no further ones, since each round trip looks at them all."""
POSTGRES_SNAPSHOT_WAIT_SECONDS = 1.5
"""How long a read-only call waits for a snapshot before it runs without one."""
POSTGRES_CACHED_PAGE_ROWS = 1_000
"""The longest range that is cached. Longer ones would displace the rows that are used often."""
POSTGRES_HINTED_PEERS = 2
"""With more peers, a node sends no hints: each peer pays for all of them, and uses ever fewer."""

POSTGRES_HINT_BYTES = 256 * 1024
"""The largest hint about a batch. The other nodes learn of larger batches by validation."""
POSTGRES_CONTENDED_SECONDS = 5.0
"""How long a handler that only reads keeps using snapshots or the commit queue, and one that has
queued for a row keeps reserving its ids.
"""

POSTGRES_UNINDEXED_ROWS = 100_000
"""The largest table that queries scan while its index is being built."""

POSTGRES_PENDING_ROWS = 1_000
"""The rows that nodes of other versions may leave unindexed before queries stop using an index."""

POSTGRES_UNUSED_INDEX_SECONDS = 3_600
"""How long an index is kept after the last node that needs it, so that a rollback finds it."""

POSTGRES_INDEX_RENEWAL_SECONDS = 120
"""The time that other nodes get, after a start or an outage, to mark their indexes as used."""

POSTGRES_SMALL_VALUE_BYTES = 128
"""A value this short is fetched even for `has`. It costs little, and saves a later `get` a trip."""

POSTGRES_BUFFERED_ROWS = 4_000
"""The rows of earlier pages that a transaction keeps for repeated reads."""

POSTGRES_SNAPSHOT_ROWS = 1_000
"""Rows from which validating a read-only handler costs more than giving it a snapshot."""

POSTGRES_POLL_SECONDS = 0.05
POSTGRES_IDLE_POLL_SECONDS = 0.5
"""Intervals at which a node reads the other nodes' events and jobs: while it has subscribers or has
just received some, and otherwise.
"""

POSTGRES_URGENT_POLL_SECONDS = 0.01
"""The interval while a client of this node follows a progress stream."""

POSTGRES_REFRESH_SECONDS = 1.0
POSTGRES_IDLE_REFRESH_SECONDS = 5.0
"""How often a node reads the tables' sizes and indexes while it writes, and otherwise."""

POSTGRES_FEED_SECONDS = 60
POSTGRES_FEED_ROWS = 10_000
"""How long events stay in the database, and the commits that one poll catches up with."""

POSTGRES_IDS = 4_096
POSTGRES_ID_SECONDS = 1.0
"""The largest block of ids, and how long a node uses one."""
POSTGRES_BUSY_IDS = 32
"""The ids within about half of that time from which a node reserves blocks."""

SHARD_CONNECTIONS = 4
"""The transactions that a node prepares in each shard at once, each on a connection."""

SHARD_LOCK_SECONDS = 1.0
"""How long a cross-shard transaction waits for a lock. It then runs again, which ends deadlocks."""

SHARD_PAUSE_SECONDS = 0.25
"""How long other commits wait at most for a snapshot
that cannot get a database's lock.
"""

SHARD_DECISION_SECONDS = 3
SHARD_RECOVERY_SECONDS = 0.5
"""When a small prepared transaction counts as abandoned, and how often a node looks for those."""

SHARD_ABORT_MS = 30 * 86_400_000
"""How long an abort is recorded, in case the transaction's node was only suspended."""

SHARD_MOVE_KEYS = 2_000
SHARD_MOVE_ROWS = 200
"""The keys that resharding looks at in one step, and the rows that it moves in one transaction."""

SHARD_POSITION_UPDATES = 4
"""How often per refresh period a writing node advances the positions that reveal a stale shard."""

SHARD_JOIN_SECONDS = 15
"""How long resharding waits for all nodes to reach a database. It outlasts a dead node's lease."""

SHARD_MOVE_SECONDS = 60
SHARD_MOVE_CACHE_BYTES = 1024 * 1024
"""How long resharding retries one step, and its row cache, of which it makes no use."""

SCHEMA_HISTORY = 50
"""The earlier programs that the stored schema remembers, for rollbacks and unsettled tables."""

SCHEMA_SHAPES = 1_000
"""The shapes of rows for which a comparison of types remembers its result."""

SCHEMA_RECHECK_SECONDS = 1.0
"""How long an unchanged program waits for the rows of its warnings to be counted again."""

SCHEMA_RETRY_SECONDS = 1.0
"""The pause before the stored schema is read again, after the store has failed."""

RULE_FIRST_ROWS = 8
"""The first page of the rows that a rule checks. Each may cost a query."""

CASCADE_PAGE_KEYS = 5_000
"""The keys of a cascade that a node lists, or drops from its cache, in one step."""

RULE_PAIRED_ROWS = 32
"""The changed rows that a rule compares with each partner, before it queries their groups."""

RULE_LISTED_KEYS, RULE_SHOWN_KEYS, RULE_KEY_CHARS = 100, 10, 80
"""The violating keys that are stored and logged, those on the dashboard, and their length."""

LEMMA_ROWS = 2_000
"""The rows over which the validation of a lemma sums, since it does so for each id."""

VALIDATION_ROWS = 256
"""The rows that a step of a validation, or of a change of `ttl`, aims to read."""

VALIDATION_POLL_SECONDS = VALIDATION_BLOCKING_SECONDS = 2.0
"""The pause between searches for repairs, and the time that `soma run` spends on validation."""

MIGRATION_FEWEST_ROWS = 8
MIGRATION_FEWEST_SHARED_ROWS = 32
MIGRATION_ROWS = 500
"""The rows in one step of a migration. A replicated step costs a round trip, and is one commit."""

MIGRATION_BUSY_SECONDS = 0.0015
MIGRATION_IDLE_SECONDS = 0.01
"""The computing time of a step while the node has requests, which wait for it, and otherwise."""

MIGRATION_WRITE_SECONDS = 0.000_025
"""The estimated computing time of committing one row, which a step cannot measure."""

MIGRATION_WAIT_SHARE = 0.5
"""A step may compute for this share of its commit's latency, which requests that write have too."""

MIGRATION_POLL_SECONDS = 1.0
MIGRATION_IDLE_POLL_SECONDS = 30.0
"""How often a node reads a cell's fence during a deploy or migration, and otherwise."""

MIGRATION_RULE_CHECK_SECONDS = 10.0
"""How long a starting node checks rules on converted rows. A large slot must not delay it more."""

REHEARSAL_ROWS_IN_MEMORY = 1_000
REHEARSAL_CACHE_BYTES = 32 * 1024 * 1024
"""An offline migration is tried on a copy. With more rows, that is on disk and has this cache."""

START_HOLD_SECONDS = 2.0
START_CHECK_HOLD_SECONDS = 5.0
START_LONGEST_HOLD_SECONDS = 10.0
"""How long requests wait for `init`, indexes or a migration; for the check of the schema, which
may need an election; and for anything else. A usual start is shorter, and a proxy's timeout longer.
"""

START_POLL_SECONDS = 0.05
"""How often a request that waits for the start asks whether it should go on waiting."""

MIGRATION_FIRST_POLL_SECONDS = 8.0
"""How long a starting node tries to read the fences. A cluster may have no quorum yet."""

DEPLOY_GRACE_SECONDS = 300.0
"""The default of `[serve] complete_after`: time to notice a bad version and to roll it back."""

DEPLOY_VANISHED_SECONDS = 10.0
"""How long a version that needs downtime waits for nodes that were gone before it started."""

DEPLOY_POLL_SECONDS = 1.0
DEPLOY_IDLE_POLL_SECONDS = 5.0
"""The intervals at which a node reads the state of a deploy, during one and otherwise."""

DEPLOY_GAP_SECONDS = 4.0
"""A longer gap between two polls restarts the grace period. It is shorter than a node's lease."""

DEPLOY_RETRY_SECONDS = 30.0
"""The pause before the rows that have blocked a completion are counted again."""

MIGRATION_TAKEOVER_SECONDS = 3.0
"""How long a migration makes no progress before another node continues it."""

BACKFILL_REPORTED_ROWS = 20
"""How many rows the log names for each field when a backfill has run again after a rollback."""

MIGRATION_LOG_SECONDS = 5.0
"""The interval between two lines about a migration's progress."""

FILE_BATCH_CHUNKS = 4
"""The chunks of a streamed file in one transaction."""
FILE_DELETED_CHUNKS = 64
"""The chunks that one transaction deletes, so that other commits do not wait long."""
FILE_CACHE_BYTES = 4 * 1024 * 1024
"""The cache for chunks on an embedded node. A download seldom reads one twice."""
FILE_INLINE_BYTES = 512 * 1024
"""The largest generated file that stays in its row, and is read with it."""
PYTHON_STREAM_BYTES = 512 * 1024
"""How much of a file a Python function exchanges with its node at a time."""
FILE_LOADED_BYTES = 64 * 1024 * 1024
"""The largest streamed file whose `content` a handler can read into memory."""
FILE_REPLICATED_BYTES = 64 * 1024 * 1024
"""The largest file under Raft, whose log has a copy of it until the next compaction."""
FILE_LEASE_MS = 60_000
"""How long other nodes keep the chunks of an upload whose node has stopped."""
FILE_POLL_SECONDS = 0.5
FILE_PAGE_ROWS = 50
"""The collector of files examines so many of its rows at this interval, during a pass."""
FILE_CANDIDATES = 10_000
"""The replaced or deleted files that a node remembers, to collect them before the next pass."""
UPLOAD_STEP_BYTES = 256 * 1024
"""On a route with `max_body`, the timeout of a request starts again after so many bytes."""
STREAM_PAGE_WITNESSES = 8
STREAM_WITNESSES = 512
"""The groups of sent rows that a download checks at its end: per sampled page, and in all."""
