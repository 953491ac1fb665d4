"""The limits of the prover. They count work and never time, so results are reproducible."""

PATH_DEPTH = 4
"""How deep inside a stored value types are inferred."""
NODES_PER_STEP = 20_000
"""The syntax nodes that one step may evaluate, including those of calls and unrolled loops."""
UNROLLED_ITEMS = 12
"""The longest List literal that a loop or a query visits item by item."""
KEYS_PER_SUM = 8
"""The keys whose summands are stated one by one."""
INSTANCES = 24
"""The keys at which one query assumes the invariant."""
WITNESSES = 24
"""The keys that one query introduces to relate sums to each other."""
FACTS = 90
"""The facts from which the lemmas for one property are built."""
CONE_TABLES = 20
"""The tables about which lemmas are guessed for one property."""
WIDE_CONE_TABLES = 64
"""The same if its own writers read that many, or if a required proof has failed with fewer."""
HELPERS = 24
"""The other properties that one attempt assumes, the closest first."""
QUERY_RESOURCES = 1_000_000
"""The `rlimit` of z3 for one query."""
STEP_RESOURCES = 3_000_000
"""The resources of one attempt at one step. Three characters of input count one."""
SEARCH_RESOURCES = 3_500_000
"""The resources of one search among guessed lemmas, over the steps that change those."""
WORKERS = 4
"""The properties that are attempted at the same time."""
PARALLEL_DUTIES = 10
"""The obligations of the smallest program for which that saves time."""
SPELLINGS = 4
"""The ways to compute one key from a row that are guessed."""
PLACES = 18
"""The most decimal places for which rounding is modelled."""
RELATED_ROUNDINGS = 16
"""The rounded numbers that one query relates to each other, those of the step and the goal first.

Each pair gets an axiom, and z3 counts little of the time that it spends on thousands of those.
"""
PRODUCT_TERMS = 32
"""The partial products into which one product of sums is multiplied out."""
FEW_FACTS = 24
"""Up to this number, all facts are assumed at each key, even about tables that are not read."""
CONSTANT_KEYS = 4
"""The literal keys of one table about which facts are guessed."""
SINGLE_FACTS = 240
"""The facts that are tried as lemmas of their own."""
RELATED_FIELDS = 7
"""The numeric fields of one slot among which relations are guessed."""
RELATIONS = 32
"""The relations about one slot that are tried together."""
COUNTER_GUESSES = 200
"""The guesses about one stored counter that are compared with the states of the search."""
COUNTER_ATTEMPTS = 64
"""The unrefuted ones among them that the solver gets."""
COUNTER_RESOURCES = 3_000_000
"""The resources after which no further guess about a counter is tried for one property."""
LOOP_NUMBERS = 4
"""The numeric variables of one loop about which invariants are guessed."""
LOOP_BOUNDS = 3
"""The numbers that a loop compares with a variable and that are guessed as its bounds."""
LIST_CHOICES = 4
"""The nested choices between Lists that are moved out of one sum."""
RULE_RESOURCES = 4_000_000
"""The resources after which a property gets no further attempt, unless its proof is required."""
REQUIRED_RESOURCES = 50_000_000
"""The resources of each required proof, which are no part of those of the run."""
RUN_RESOURCES = 15_000_000
"""The resources of a default run, which take about ten seconds."""
SEARCHES_SHARE = 0.65
"""The part of these that the searches use in a large program. They count their own work."""
LARGE_PROGRAM = 80
"""The entry points from which a program is that large."""
THOROUGH_RESOURCES = 150_000_000
"""The resources of the prover for `--strict` and `--thorough`."""
RESOURCES_PER_HANDLER = 300_000
"""The same for each entry point of a very large program."""
TRANSLATION_SHARE = 0.5
"""The part of the prover's resources that the translation may use."""
RESOURCES_PER_EVALUATION = 90
"""The resources that take as long as the translation of one syntax node."""
EVALUATIONS_PER_NODE = 12
"""How often a node of a step is usually translated, by further calls and for wider types."""
STEP_SHARE = 0.125
"""The part of the translation's budget that one step may use at a time."""
LEMMA_LIST_RESOURCES = 400_000
"""The resources with which a default run shortens the list of the lemmas of one proof."""
HINT_RESOURCES = 1_000_000
"""The resources with which a run looks for the rules from which its open ones would follow."""
LEMMAS_SHARE = 0.75
"""The part of the remaining budget that the guesses about one cone may use."""
HINTS = 8
"""The failed proofs of one run, apart from required ones, for which a hint is prepared."""
CACHED_REPLY_BYTES = 4_000_000
"""The size up to which replies of z3 are kept that the latest run, or selection, did not use."""
INNER_SUMS = 4
"""The sums inside other sums that one query compares with zero, or beyond its `WITNESSES`."""
STEP_FACTS = 40
"""The facts that are guessed about each step of a workflow."""
STATE_FACT_RESOURCES = 40_000
"""The resources of one step for each guess about a state, if that exceeds `STEP_RESOURCES`."""
WITNESS_CALLS = 12
"""The most calls that are tried to cover all the data with which an entity waits for a client."""
