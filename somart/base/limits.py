"""Every limit of the runtime core, each with its reason."""

from __future__ import annotations

OPTIMISTIC_RUNS = 5
"""Runs of an interleaved handler before it runs alone: enough for bursts, too few to starve."""

COMMIT_RUNS = 100
"""Times that a handler runs because other nodes were first; then its client may try again."""

CONFLICT_PAUSE_SECONDS = 0.05
"""The longest pause before such a run: some rounds of consensus, and little of a client's time."""

NESTED_RUNS = 100
"""Runs of a handler on its caller's turn, which cannot run alone; somebody else has won each."""

EVENT_QUEUE = 100_000
"""Unread events at which a subscriber is dropped. Subscribers share the events themselves."""

EVENT_BACKLOG = 256
EVENT_BACKLOG_SECONDS = 30.0
"""A subscriber that has more unread events than that for this long is dropped, too."""

EVENT_HISTORY = 1_000
"""The last events, kept for clients that lost their connection and come back."""

HTTP_TIMEOUT_MS = 30_000
"""How long `http_request` waits for a whole answer, unless the program says otherwise: a handler
must not hang on a peer that never answers."""

HTTP_BODY = 10 * 1024 * 1024
"""Bytes of an answer that becomes a value in memory."""

HTTP_FILE = 1024 * 1024 * 1024
"""Bytes of an answer that goes into a file."""

HTTP_REDIRECTS = 5

HTTP_CONNECTIONS = 100
"""Outgoing HTTP connections at a time; further requests wait for one."""

HTTP_KEPT_SECONDS = 15
"""How long a connection is kept that nobody uses; servers close theirs soon after."""

HISTORY_KEEP = 1_000
"""Transitions that are kept for one entity. All are shown at once, and are sent to a new node in
one message."""

TIMER_RETRY_MS = 500
"""How soon a timer that another node may yet have to run is looked at again."""

CLOCK_LOOK_MS = 60_000
"""How often a timer that waits for a time of the calendar looks at the clock, which may have been
set, or the machine asleep."""

KEPT_INTERVAL_MS = 5_000
"""From this interval on each run of an `every` stores its next due time, also when the block has
written nothing: a block that polls more often would else keep the disk busy for nothing."""

STAYS_AT_ONCE = 1_000
"""Entities that an `after` of a state looks up or notes together: a bound on one transaction."""

STAY_RETRY_MS = 1_000
"""When an `after` of a state that has failed is tried again; each further time takes twice as long,
up to `STAY_RETRY_MOST_MS`."""

STAY_RETRY_MOST_MS = 3_600_000

ADOPT_MS = 3_600_000
"""How often entities are looked for whose coming into a state nobody has noted, as nodes with an
older program do not."""

BATCH_TRANSACTIONS = 1024
"""Transactions in one group commit: bounds the time of one SQLite transaction."""

JOIN_TURNS = 4
"""Turns of the event loop for which a group that grows waits for more commits to join it."""

SPANS = 64
SPAN_KEYS = 1_000
"""How many parts of strong tables, with how many rows in all, a transaction tells the log that it
has read. Who reads more counts as having read whole tables: proposals stay small."""

SPAN_CHANGES = 2_000
"""With so many rows that were written while a proposal was under way its spans are compared, by
each replica. If there are more it runs again. All replicas must have the same number."""

STRONG_ROWS = 25_000
"""Keys of strong memory that one transaction may write: each node applies it at once, and serves
nobody else meanwhile. This many take about half a second."""

STRONG_BYTES = 10 * 1024 * 1024
"""What a transaction on strong memory may have in the log, what it has read included: the longest
request body, and some room. Each node copies and stores it several times on its way."""

REPLICATED_BYTES = 48 * 1024 * 1024
"""What a transaction on eventual or causal memory may send: it travels in one message of at most
64 MiB, and older versions know no other way."""

SMALLER_STEPS = "write it in steps, by `each 1000 item in items { … }`"
"""What to do about a transaction that is too large: said at the end of the error."""

INLINE_COMMIT_SECONDS = 0.001
"""Commits run on the event loop while they are faster than this, which costs less than a thread
and its fight for the interpreter's lock; else in a thread."""

NEAR_RUNS = 32
"""A handler of sharded memory that has run so often, and never asked another node, is run where its
request is read. If it has to ask after all, it begins anew in a task, and stays there."""

LONE_REQUESTS = 4
"""A connection that has sent so many requests with none of others between has a node for itself."""

LONE_COMMIT_SECONDS = 0.01
"""Its commits run where its requests are read while they are faster than this: a thread would keep
the event loop free for nobody, and whoever comes next waits no longer than this."""

INLINE_PROBE = 32
"""Every so many groups, one may take ten times as long on the event loop, to see whether commits
are quick again: a rare short pause, against staying slow for ever."""

VERSIONS_PER_SLOT = 10_000
"""Previous values kept for a [versioned] slot; the oldest go first."""

VERSIONS_TRIMMED = 100
"""In a cluster so many previous values go at once, as each time all keys are looked at."""

COLLECT_AFTER = (10_000, 4, 100)
"""A server's thresholds for the collection of cyclic garbage (objects, collections, collections):
more than requests under way hold at a time; all objects are looked at once in four million.
The second kind goes through what has stayed of the first: more of it would be a long pause."""

COLLECT_ROWS = 40_000
"""Beside tables on disk, young objects are looked at after so many written rows: as many as the
second kind of collection goes through otherwise."""

FAILED_RANGES = 64
"""Failed commits remembered for transactions that had read their effects."""

LOCK_WAIT_MS = 2_000
"""How long to wait for another process to leave the data directory: covers a quick restart."""

SWEEP_SECONDS = 30.0
"""Pause between two sweeps of expired entries; reads never see them in any case."""

PROPERTY_CASES = 1_000
"""A range with no more values is tried whole, however few samples were asked for: that takes well
under a second, and what holds then holds."""

PROPERTY_SAMPLES = 1_000_000
"""Samples of one property test: a mistyped count must not run for days."""

ROWS_PER_TURN = 2_000
"""Rows that a node which starts reads before it looks after its connections: some milliseconds."""

STATES_BESIDE_DISK = 30_000
"""A node with a table on disk leaves the states of a lifecycle there, too, if there are more at its
start: so many are read in a fifth of a second."""

ROWS_PER_PAGE = 1_000
"""Rows that are read at once of a table that lies on disk."""

PAGE_BYTES = 256 * 1024
"""About so much is read at once by who goes through all rows of such a table: fewer rows where
they are large."""

CLEARED_BYTES = 512 * 1024
"""Rows of about so many bytes are deleted at once of a table that a snapshot has replaced: the node
does nothing else meanwhile."""

KEYS_AT_ONCE = 32
"""Keys whose rows one statement reads. Each number of them is a statement to be kept prepared."""

READ_WAIT_SECONDS = 0.05
"""For so long a read waits for a write of the database before it looks after something else."""

CACHE_BYTES = 256 * 1024 * 1024
"""What stored tables take in memory, unless `[storage] cache` says otherwise."""

DATABASE_CACHE_KIB = 16 * 1024
"""Pages of the database that are kept in memory: the ways to ten million rows take half of it."""

CACHE_PARTS = 16
"""The rows that a table on disk has in memory lie in so many dicts. Python builds a dict anew when
many keys have come and gone, which takes 60 ms for one with all of them."""

ADMITTED_EVERY = 7
"""A full cache takes the rows of one in so many reads by index, so that those get in which are
asked for again and again. A prime: questions that take turns all have their chance."""

CACHE_LEAST = 1024 * 1024
"""The smallest bound that one can ask for."""

ENDS_INDEXED_ROWS = 30_000
"""From so many rows on a table whose entries end gets the index that it will need on disk: to make
it later, at once, would hold the node up."""

ENDED_AT_ONCE = 200
"""Entries of a table on disk that one write deletes when their time is over, in up to 20 ms; others
wait unseen."""

STORED_DEPTH = 200
"""Nesting of a value in a persistent slot: what is written can be read with any stack."""

DELEGATE_PREFIXES = 512
"""Repetitions of `delegate error: ` in a message: endless delegation must not grow it for ever."""

WORKERS = 2
"""Passwords that are hashed at once: each takes a processor, and 16 MiB."""

PYTHON_MS = 60_000
"""A call of a function of Python, unless its handler names another limit."""

PYTHON_LOAD_SECONDS = 60.0
"""Loading its module the first time, with all that this imports."""

PYTHON_THREADS = 64
"""Functions of Python that run in threads at once: most of them wait. One that never ends keeps its
thread for ever."""

STORED_CALLS = 1_000_000
"""Calls that wait in the outbox of a cell: about a gigabyte. Who stores more than are carried out
has to hear of it."""

STORED_ERROR = 1_000
"""Characters of an error that a stored call keeps, for a person to read."""

CALLS_AT_ONCE = 256
"""Stored calls that run at once on a node: each may have a connection, and a process has 1024."""

CALL_RETRY_SECONDS = 1.0
"""Until a stored call looks again whether the node can commit: that is no failure of the call."""

CLOCK_SECONDS = 60.0
"""The longest sleep before the time is looked at again: a wall clock may be set."""

CLOCK_BACK_MS = 1_000
"""A wall clock that was put back by more makes the dispatcher look at all calls again."""

GRACE_SECONDS = 30.0
"""How long stored calls that run may go on when the node stops, unless `[serve] grace` says more or
less."""

CALLS_SHOWN = 1_000
"""Stored calls that a node tells a person of at once: what lies deeper comes up when these are
mended."""

ARGUMENT_SHOWN = 80
"""Characters of an argument that are shown with them."""

DUTY_SECONDS = 0.5
"""How soon a node of a cluster sees that stored calls of others are its own now."""

ERRORS_KEPT = 200
"""Places where errors arise that are told apart; of more, those go that have been quiet longest."""

ERROR_SHOWN = 300
"""Characters of an error's text that are kept beside its count."""

MARK_SECONDS = 10.0
RECENT_SECONDS = 300.0
"""Rates and latencies are those of the last five minutes, by marks every ten seconds."""

TAKE_OVER_MS = 3_000
"""How long a node waits that comes to carry out calls of which only so many may run at a time: who
did so before has seen by then that it does no more, and has given up what it had under way."""

INDEXED_ROWS = 256
"""From so many rows on a slot keeps the indexes of its questions: fewer are read as quickly."""

PREPARED_STATEMENTS = 100
"""Statements of SQL that the database keeps prepared, and the indexes of each table."""

INDEX_CACHE_KIB = 16 * 1024
"""Memory for the indexes of one table that lies on disk."""

INDEX_PAUSE_SECONDS = 1.0
"""Until a node looks again whether a table needs indexes."""

INDEX_CHANGES = 200
"""The file of an index takes so many changes of rows at once."""

INDEX_LOG_BYTES = 1024 * 1024
"""Its log is given up beyond this size while no write succeeds."""

INDEX_SHARE = 8
"""What more than one row in so many may answer is not asked of an index: all are read."""

STAYS_KNOWN = 256
"""Entities that have left a state last: they tell how long one usually stays there."""

STAYS_LEAST = 5
"""With fewer nobody can say what is usual."""

LATE_FACTOR = 10
LATE_LEAST_MS = 60_000
"""An entity is late after ten times what 95 % of the others have taken, and a minute at least."""

LATE_COUNTED = 10_000
LATE_SHOWN = 5
"""Late entities that are counted and named: a look at them must not hold up calls."""

BACKLOG_BYTES = 16 * 1024 * 1024
BACKLOG_MS = 86_400_000
"""Lines of histories go from their pages to their shelves when so many bytes have followed them, or
after once or twice that time. That bounds their memory, and what a start has to read."""

BACKLOG_PAGE_BYTES = 500
"""What a page counts for besides its lines: a start reads about so many in the time for one row."""

BACKLOG_LOOSE_BYTES = 256 * 1024
"""So many bytes of pages are sorted by shelf at once, in some ms: page by page takes longer."""

BACKLOG_SHELF_BYTES = 48 * 1024
"""With so many bytes waiting for it, a shelf gets them at once."""

BACKLOG_FEW = 8
BACKLOG_WORK_BYTES = 128 * 1024
"""A group of commits serves so many shelves, or fewer that have so many bytes, unless it brings
more itself. So no write takes long."""

BACKLOG_PAGES = 32
"""Pages that nobody needs are deleted when there are so many: they lie side by side in the file."""

SHELF_BYTES = 64 * 1024
SHELF_ROWS = 16
"""A shelf that keeps more bytes is divided, and one with more rows is made one row: all of it is
read for the history of one entity."""

SHELF_SWEPT = 256
"""Rows of shelves whose age a sweep looks at."""

LACKING_HISTORIES = 50_000
ASKED_HISTORIES = 64
"""Histories with a gap that a node remembers, and those that it asks for at once."""

RECOUNT_MS = 600_000
"""The states of a lifecycle on disk are read for those who wait longest no more often than this."""

MIXED_MS = 5_000
"""By so much entities may be out of order before those of a state are sorted anew."""

ATTENTION_MS = 900_000
"""Errors of a handler are shown as long as the last one is no older."""

REFUSALS_LEAST = 5
REFUSALS_SHARE = 0.02
"""In the last minutes so many calls, and such a part of them, have to be refused to be shown."""

LAG_SHOWN_MS = 5_000
"""A node that is so far behind is shown; less is the usual pace of a network."""

CHANGES_SHOWN = 40

DATA_SHOWN = 4_000
"""Characters of a value that are shown with its entity."""
