"""The limits of the frontend. Exceeding one produces a diagnostic that names it."""

FILE_CHARACTERS = 2 * 1024 * 1024  # sources are handwritten; more is a mistake or an attack
BRACKET_DEPTH = 120  # open brackets of any kind; Python allows 200
BLOCK_DEPTH = 48  # open braces; Python allows 100 levels of indentation in generated code
LOOP_DEPTH = 20  # loops and `try` blocks inside each other; Python compiles no more
CHAINED_OPERATIONS = 200  # on values of unknown type, each a nested call; the limit of Python
NESTED_BRANCHES = 100  # `match` arms with guards and `else if` values; each is indented further
COMMENT_DEPTH = 64  # nested block comments
PREFIX_OPERATORS = 100  # consecutive `!` and `-`
NESTING = 160  # nested expressions and types, including those without brackets (lambdas)
OPERATORS = 10_000  # in one expression without brackets
POSTFIXES = 400  # consecutive `.name`, `.name()` and `?`
SPREADS = 32  # in one record literal; each nests the generated call one level deeper
ELSE_IFS = 400  # in one chain
INTEGER_DIGITS = 4_000  # Python converts at most 4300 digits
CONSTANT_NODES = 10_000  # in a constant, with those it uses expanded; each use copies them
CONSTANT_DEPTH = 50  # constants defined through later ones; each level takes stack frames
DIAGNOSTICS = 20  # per file; later ones are mostly follow-on errors
IMPORTED_FILES = 1_000  # per program
RECURSION = 20_000  # the parser's stack frames; enough for the depths above
TYPED_DEPTH = 100  # nested nodes that the type checker follows; deeper code is dynamic
TYPE_SIZE = 500  # parts of an inferred type; sharing could otherwise make it grow exponentially
UNION_MEMBERS = 6  # a value with more possible types is dynamic
LOOP_PASSES = 4  # over a loop's body, until the types of its variables are stable
RETYPED_LOOPS = 3  # nested loops that get several passes, whose cost multiplies
SHARD_KEY_SIZE = 40  # parts of a key expression that the shard analysis compares
SHARD_KEYS_TRACKED = 64  # distinct keys in one handler; with more, it may span shards
RECORD_DEPTH = 32  # records built from others; `Tree<List<T>>` inside `Tree<T>` would never end
RECORD_EXPANSIONS = 10_000  # of `...Base`, `Page<T>` and `Patch<T>`, which can multiply
DERIVED_NAME = 100  # characters in a name such as `PageOfTicket`; each nesting can double it
QUERY_INLININGS = 200  # helpers and `let`s in one lambda of a query; the rest uses no index
QUERY_CONDITION_PARTS = 200  # of one filter that the planner reads
QUERY_SPLITS = 8  # optional conditions of one query whose combinations get a plan each
POLICY_FIXED_COLUMNS = 4  # of one policy, whose combinations get a condition each
QUERY_ALTERNATIVES = 256  # pipelines that one variable may hold; with more, they are run there
QUERY_INDEXES = 8  # for the combinations of one query's optional conditions; each slows writes
QUERY_HELPER_COPIES = 500  # calls of one body that pass or return a query; nested ones multiply
BOUND_TERMS = 200  # factors in the formula of a cost verdict
COSTED_CALLS = 5_000  # with different arguments; further calls are costed for any arguments
TABLE_ENTRIES = 16  # of a Map of fixed strings; analyses do not visit each entry of a longer one

RULE_FOLLOWED_CALLS = 32
"""The calls of handlers through which the references of a rule are followed."""

NESTED_STRING_CHARACTERS = 2000
"""The length of a string with quotes in its interpolations, which bounds the lexer's lookahead."""
