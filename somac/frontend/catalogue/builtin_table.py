"""The declarations of the builtins, which the checker, the manual and the editor all read.

An entry is one or more signatures, followed by an indented row of properties:

    slice(items: List | String | Bytes, start: Int, end: Int?) -> List | String | Bytes
        some  EIC-- --- late

`builtin_signatures.py` describes the signatures. The properties are three columns, which every row
must have, and then notes. The columns are the items, the places and the laws. A `-` promises
nothing. `tests/runtime/std/test_builtin_rows.py` checks the columns against the runtime.

The items say what the result has of a List that is the first argument:

* `some`: a List of some of its items, unchanged and each at most once, in any order.
* `some*`: the same if there is no other argument, and otherwise `each`.
* `one`: one of its items, or `()`.
* `each`: a List or Map with at most one new entry for each item.

The places say where the builtin may run besides its handler:

* `E`: early, to find the rows that a request will read. The handler has not checked its arguments
  yet, so the cost must be linear. A clock must be so coarse that the handler nearly always gets
  the same reading.
* `I`: in an index, which stores scalars and Lists of them.
* `C`: in the compiler, for a default.
* `R`: in the lemmas of a rule's proof, which a node checks on its stored rows. An enforced rule is
  compiled like a handler, and does not need this.
* `S`: in SQL, on the values of rows, to find the further rows that a request will read.

The laws hold for all Strings. The prover relies on `T` and `N`, so a wrong one gives false proofs:

* `T`: total. It never fails if it gets a String for each required parameter, and no more.
* `N`: normalizes. Applied to its own result, it changes nothing.
* `K`: keeps the text of its only argument, except for case and surrounding white space.

The notes are the `Effect`s in capitals, words for the other members of `Builtin`, and the words of
`Trait`, which `builtin_traits.py` explains. A new builtin is `late`. Two notes replace what would
otherwise follow from the signatures:

* `min_args=0`: released versions resolve a call with too few arguments to the builtin.
* `returns=Any`: the compiler must not rely on the documented result, as it has exceptions.
"""

ROWS = """
[core]
to_string(value: Any) -> String
    -     EIC-- --K borrows polls-on-items prints
to_int(value: Any) -> Int?
    -     EIC-S --- escapes pathless
to_float(value: Any) -> Float?
    -     EIC-- --- escapes
to_json(value: Any) -> String
    -     --C-- --- borrows orders polls-on-items sends serializes
from_json(text: as String) -> Any
from_json(text: maybe PlainString | Bytes, type: Type) -> Any
also from_json(parsed: maybe Number | Bool | List | Map | Variant | Lambda | (), type: Type)
    -     --C-- --- validates polls picks
type_of(value: Any) -> String
    -     --C-- --- borrows pathless
decimal(value: Number | PlainString, places: Int?, rounding: PlainString? = "half_up") -> Decimal
    -     -IC-- --- late validates
print(value: Any…) -> Unit
    -     ----- T-- PRINT borrows prints polls-on-items
next_id() -> Int
    -     ----- --- NEXT_ID context unique

[numbers]
abs(number: Number) -> Number
    -     EIC-- --- returns=Any
round(number: Number) -> Int
    -     -IC-- ---
floor(number: Number) -> Int
    -     EIC-- ---
ceil(number: Number) -> Int
    -     EIC-- ---
sqrt(number: Int | Float [Decimal]) -> Float
    -     -IC-- ---
log(number: Int | Float [Decimal]) -> Float
    -     -IC-- ---
log10(number: Int | Float [Decimal]) -> Float
    -     -IC-- ---
exp(number: Int | Float [Decimal]) -> Float
    -     -IC-- ---
pow(base: Int | Float [Decimal], exponent: Int | Float [Decimal]) -> Float
also pow(base: Number)
    -     -IC-- --- min_args=0
min(a: Number, b: Number) -> Number
min(a: Date | DateTime, b: Date | DateTime) -> Date | DateTime
also min(a: Number)
    -     EIC-- --- returns=Any orders polls-on-items
max(a: Number, b: Number) -> Number
max(a: Date | DateTime, b: Date | DateTime) -> Date | DateTime
also max(a: Number)
    -     EIC-- --- returns=Any orders polls-on-items
clamp(number: Number, least: Number, most: Number) -> Number
    -     EIC-- --- min_args=0 returns=Any
idiv(a: Number, b: Number) -> Int
    -     EIC-- --- min_args=0
sum(numbers: List) -> Number
    -     -IC-- --- late returns=Any polls-on-items

[bits]
band(a: Int, b: Int) -> Int
    -     -IC-- ---
bor(a: Int, b: Int) -> Int
    -     -IC-- ---
bxor(a: Int, b: Int) -> Int
    -     -IC-- ---
bnot(a: Int) -> Int
    -     -IC-- ---
shl(a: Int, places: Int) -> Int
    -     -IC-- ---
shr(a: Int, places: Int) -> Int
    -     -IC-- ---
bit_test(a: Int, place: Int) -> Int
    -     -IC-- --- natural
bit_set(a: Int, place: Int) -> Int
    -     -IC-- ---
bit_clr(a: Int, place: Int) -> Int
    -     -IC-- ---
bit_next(a: Int, place: Int) -> Int
    -     --C-- ---
bit_len(a: Int) -> Int
    -     -IC-- --- natural
gcd(a: Int, b: Int) -> Int
    -     -IC-- --- natural
sqrt_int(number: Int) -> Int
    -     -IC-- --- natural
pow_mod(base: Int, exponent: Int, modulus: Int) -> Int
    -     --C-- ---

[strings]
len(value: List | Map | String | Bytes) -> Int
    -     EICR- --- borrows natural one-way orders passes-files
concat(a: as Text, b: as Text) -> String
also concat(a: Any)
    -     EICR- --- min_args=0 returns=Any copies-fields joins leads prints
split(text: String, separator: String) -> List
    -     EIC-- --- min_args=0 polls searches splits
replace(text: String, old: String, new: String) -> String
    -     -IC-- --- min_args=0 joins leads searches
contains(where: List | Map | String | Bytes, what: as Data) -> Bool
    -     EIC-- T-- min_args=0 affix borrows polls-on-items searches
starts_with(text: String, start: String) -> Bool
    -     EICR- T-- min_args=0 affix searches
ends_with(text: String, end: String) -> Bool
    -     EICR- T-- min_args=0 affix searches
lowercase(text: String) -> String
    -     EICRS TNK
uppercase(text: String) -> String
    -     EICRS TNK
trim(text: String) -> String
    -     EIC-- TNK
pad_start(text: String | Int, width: Int, fill: String = " ") -> String
    -     -IC-- --- late joins leads orders
pad_end(text: String | Int, width: Int, fill: String = " ") -> String
    -     -IC-- --- late joins leads orders
index_of(where: List | Map | String | Bytes, what: as Data) -> Int
    -     EIC-- T-- min_args=0 borrows orders searches polls-on-items
join(items: List, separator: as String = "") -> String
also join(left: List, right: Any, key: as String)
    -     -IC-- --- min_args=0 returns=Any borrows joins orders polls
escape_html(text: maybe String) -> String
    -     --C-- --- min_args=0 escapes
str_len(text: String) -> Int
    -     --C-- --- natural superseded
str_at(text: maybe String, index: maybe Int) -> Int
    -     --C-- --- superseded
str_eq(a: maybe String, b: maybe String) -> Bool
    -     --C-- --- superseded

[regular expressions]
regex_test(text: String, pattern: String) -> Bool
    -     EIC-- --- late
regex_find(text: String, pattern: String) -> List?
    -     EIC-- --- late returns=Any
regex_find_all(text: String, pattern: String) -> List
    -     EIC-- --- late splits polls
regex_split(text: String, pattern: String) -> List
    -     EIC-- --- late splits polls
regex_replace(text: String, pattern: String, new: String) -> String
    -     -IC-- --- late polls
regex_count(text: String, pattern: String) -> Int
    -     -IC-- --- late polls
regex_match(text: String, pattern: String) -> Int
    -     -IC-- --- late

[formatting]
format_number(number: Number, places: maybe Int, options: maybe String | Map?) -> String
    -     -IC-- --- late pathless
normalize(text: String, form: maybe PlainString? = "NFC") -> String
    -     EIC-- --- late polls
collation_key(text: String) -> String
    -     EIC-- --- late orders polls

[lists]
push(items: List, item: Any…) -> List
also push()
    -     -IC-- --- copies-fields fresh passes-files updates
range(start: Int, end: Int) -> List
    -     --C-- --- min_args=0 fresh
reverse(items: List) -> List
    some  EIC-- --- borrows orders passes-files updates
sort(items: List, order: PlainString = "asc") -> List
    some  -IC-- --- borrows orders prints sorts updates polls
flatten(items: List) -> List
    -     -IC-- --- rearranges polls-on-items
zip(left: List, right: List) -> List
    each  --C-- --- min_args=0 polls
enumerate(items: List) -> List
    each  --C-- --- orders rearranges polls
distinct(items: List) -> List
distinct(rows: List, field: as String) -> List
    some* EIC-- --- polls
take(items: List, most: Int) -> List
    some  EIC-- --- late min_args=0 returns=Any orders passes-files
drop(items: List, count: Int) -> List
    some  EIC-- --- late min_args=0 borrows orders passes-files
slice(items: List | String | Bytes, start: Int, end: Int?) -> List | String | Bytes
    some  EIC-- --- late min_args=0 returns=Any borrows leads orders searches
first(items: List) -> Any
    one   EIC-- --- late borrows orders passes-files
last(items: List) -> Any
    one   EIC-- --- late borrows orders passes-files

[maps]
without(entries: Map, key: as Key | List<Key>…) -> Map
    -     --C-- --- min_args=0 borrows copies-fields passes-files updates polls-on-items

[queries]
sort_by(rows: List, key: FieldName | Lambda, order: maybe PlainString | Lambda? = "asc",
        more: Any…) -> List
    some  --C-- --- min_args=0 orders sorts updates polls
text_search(rows: List, query: PlainString | (), field: FieldName | Lambda,
            more: FieldName | Lambda…) -> List
    some  --C-- --- late orders polls
group_by(rows: List, key: FieldName | Lambda) -> Map
    each  --C-- --- min_args=0 borrows rearranges polls
agg(rows: List, key: FieldName | Lambda, measure: maybe PlainString | Lambda,
    more: maybe PlainString | Lambda…) -> List
    each  --C-- --- min_args=0 polls picks
sum_by(rows: List, key: FieldName | Lambda) -> Number
    -     --C-- --- min_args=0 returns=Any borrows passes-files polls
avg_by(rows: List, key: FieldName | Lambda) -> Number?
    -     --C-- --- min_args=0 returns=Any borrows polls
min_by(rows: List, key: FieldName | Lambda) -> Map?
    one   --C-- --- min_args=0 returns=Any orders passes-files sorts polls
max_by(rows: List, key: FieldName | Lambda) -> Map?
    one   --C-- --- min_args=0 returns=Any orders passes-files sorts polls
select(rows: List, field: FieldName, more: as FieldName…) -> List
    each  --C-- --- min_args=0 copies-fields polls
inner_join(left: List, right: List, key: as FieldName) -> List
    -     --C-- --- min_args=0 copies-fields polls
left_join(left: List, right: List, key: as FieldName) -> List
    -     --C-- --- min_args=0 copies-fields polls

[time]
format_time(time: Int | Date | DateTime [Number], zone: PlainString?, format: String?) -> String
    -     -IC-- --- late milliseconds pathless
parse_time(text: PlainString | Date | DateTime, zone: PlainString?, format: String?) -> Int
    -     E-C-- --- late validates
now_ms() -> Int
    -     ----- T-- CLOCK natural
today() -> Date
    -     E---- T-- CLOCK
sleep(milliseconds: Number) -> Unit
also sleep()
    -     ----- --- SLEEP async

[dates]
date(year: Int [String], month: maybe Int, day: maybe Int) -> Date
date(time: Time, zone: maybe PlainString?) -> Date
    -     EIC-- --- late milliseconds validates pathless
datetime(time: Time, zone: maybe PlainString?) -> DateTime
    -     EIC-- --- late milliseconds validates pathless
date_parts(time: Time, zone: maybe PlainString?) -> Map
    -     -IC-- --- late milliseconds
add_days(time: Time, days: Int, zone: String?) -> Date | DateTime
    -     EIC-- --- late returns=String
add_months(time: Time, months: Int, zone: String?) -> Date | DateTime
    -     EIC-- --- late returns=String
days_between(start: Time, end: Time, zone: PlainString?) -> Int
    -     -IC-- --- late
utc_now() -> DateTime
    -     ----- T-- CLOCK late

[encodings]
sha256(text: String | Bytes, encoding: PlainString?) -> String
    -     EIC-- --- late one-way orders prints
sha512(text: String | Bytes, encoding: PlainString?) -> String
    -     EIC-- --- late one-way orders
sha1(text: String | Bytes, encoding: PlainString?) -> String
    -     EIC-- --- late orders pathless
md5(text: String | Bytes, encoding: PlainString?) -> String
    -     EIC-- --- late orders prints pathless
hmac(key: String | Bytes, text: String | Bytes, algorithm: PlainString?,
     encoding: PlainString?) -> String
    -     --C-- --- late one-way orders
base64_encode(text: String | Bytes, encoding: PlainString?) -> String
    -     EIC-- --- late
base64_decode(text: PlainString) -> String
    -     E-C-- --- late
bytes(text: String | Bytes, encoding: PlainString?) -> Bytes
    -     --C-- --- late returns=Any
from_csv(source: maybe String | Bytes | Upload, row_or_options: maybe Type | Map | PlainString?,
         options: maybe Map | PlainString?) -> List
    -     --C-- --- late validates polls
csv_report(source: String | Bytes | Upload, row: Type, options: Map?) -> Map
    -     ----- --- late validates polls
to_csv(rows: List<Map | String>, options: maybe Map | PlainString?) -> String
    -     --C-- --- late sends serializes polls
url_encode(value: maybe String | Number | Bool | Bytes | Variant | Map) -> String
    -     EIC-- --- late sends polls
url_decode(text: String) -> String
    -     EIC-- --- late leads polls
to_uuid(text: String) -> UUID?
    -     E-C-- --- late pathless

[responses]
response(status: Int, body: as Data?, header: as String…, value: as Text | List?…) -> Response
also response()
    -     --C-- --- serializes
html(page: as Text) -> Response
html(status: maybe Int | PlainString, page: as String) -> Response
also html()
    -     --C-- --- escapes
redirect(address: String = "/", fallback_or_status: as String | Int?, status: Int = 302) -> Response
    -     --C-- ---
redirect_after(result: Any, redirect: Map) -> Response
    -     --C-- --- late
with_notice(response: Any, text: String) -> Any
    -     --C-- --- late
notices_in(cookies: Map) -> List
    -     --C-- --- late
without_notice(page: Any, cookies: Map) -> Any
    -     --C-- --- late
sse(event: as Text…) -> Response
    -     --C-- ---
markup(page: as String) -> Any
    -     --C-- --- late escapes
trusted_html(text: String) -> Any
    -     --C-- --- late escapes
external_url(address: String) -> String
    -     --C-- --- late
stream_csv(rows: List<Map | String>, filename: String?, options: Map?) -> Response
    -     ----- --- ENVIRONMENT late serializes
stream_xlsx(rows: List<Map>, filename: String?, options: Map?) -> Response
    -     ----- --- ENVIRONMENT late serializes
stream_jsonl(rows: List, filename: String?) -> Response
    -     ----- --- ENVIRONMENT late serializes
send_file(file: maybe File) -> Response
    -     ----- --- ENVIRONMENT late passes-files
file_info(file: maybe File | ()) -> Map?
    -     --C-- --- late returns=Any passes-files
media_type(name: String) -> String
    -     --C-- --- late orders
join_files(parts: List<Map>) -> Map
    -     ----- --- WORKER async late

[forms]
new_form(record: Type, values: Map?, zone: PlainString? = "UTC") -> Map
    -     ----- --- late polls-on-items picks
bind_form(form: Map, row: Map | (), locale: Map?) -> Map
    -     ----- --- late picks
error_code(field: Map) -> String?
    -     --C-- --- late picks
with_error(form: Map, message: String, field: as Map?) -> Map
    -     --C-- --- late picks
hidden_fields(form: Map?) -> Any
    -     ----- --- RANDOM late escapes picks
display(value: Any, zone: PlainString? = "UTC", words: Map?) -> Any
display(value: Any, locale: Map) -> Any
    -     ----- --- late localizes passes-files polls-on-items
display_cell(value: Any, locale: Map) -> Any
    -     ----- --- late localizes passes-files polls-on-items
export_cell(value: Any, locale: Map) -> Any
    -     ----- --- late localizes passes-files polls-on-items
draw_chart(kind: PlainString, labels: List, rows: List<List>, shown: List<List>, locale: Map) -> Any
    -     ----- --- late localizes escapes prints polls-on-items
row_position(number: Int, key: List, values: List, query: Map) -> String
    -     --C-- --- late prints
drop_by_position(rows: List, count: Int, position: Any, fields: List, query: Map) -> List
    some  --C-- --- late orders
localize_field(field: Map, locale: Map) -> Map
    -     ----- --- late localizes picks
translate(text: String, locale: PlainString | Map | ()) -> String
translate(text: String, plural: String, count: Int, locale: PlainString | Map | ()) -> String
    -     ----- --- late localizes joins
preferred_language(header: String | (), offered: List<String>) -> String
    -     --C-- --- late polls

[templates]
render(template: maybe String, key: as Text…, value: as Data…) -> String
    -     --C-- --- rare min_args=0 joins polls-on-items
render_each(rows: maybe List<Map | String>, template: maybe String) -> String
    -     --C-- --- min_args=0 joins polls picks
load_template(path: maybe String, key: as Text…, value: as Data…) -> String
    -     ----- --- READ_FILE rare min_args=0 polls-on-items

[randomness]
random() -> Float
random(end: Int) -> Int
random(start: Int, end: Int) -> Int
    -     ----- --- RANDOM returns=Int|Float orders
shuffle(items: List) -> List
    -     ----- --- RANDOM late orders rearranges polls
uuid() -> UUID
    -     ----- T-- RANDOM late orders unique

[surroundings]
env(name: String) -> String?
    -     ----- --- ENVIRONMENT late returns=Any

[files]
read_file(path: String, encoding: maybe PlainString?) -> Any
    -     ----- --- READ_FILE min_args=0
read_csv(path: String, options: maybe Map | PlainString?) -> List
read_csv(path: String, row: Type, options: maybe Map | PlainString?) -> List
    -     ----- --- READ_FILE min_args=0 returns=Any polls
write_file(path: String, content: as Data) -> Bool
    -     ----- --- WRITE_FILE min_args=0 returns=Any polls-on-items
write_csv(path: maybe String, rows: maybe List<Map | String>) -> Bool
    -     ----- --- WRITE_FILE min_args=0 returns=Any sends serializes polls
read_files(folder: maybe String, most: maybe Int) -> List
    -     ----- --- READ_FILE min_args=0

[state machines]
transition(id: Id, state: PlainString | Variant [Number]) -> Map
    -     ----- --- TRANSITION context min_args=0
get_status(id: Id, machine: as Machine?) -> String
    -     ----- --- READ_STATE context min_args=0
valid_transitions(id: Id, machine: as Machine?) -> List
    -     ----- --- READ_STATE context min_args=0
forget(id: Id, machine: as Machine?) -> Bool
    -     ----- --- FORGET context late
hand_over(id: Id, workflow: String, user: maybe String, roles: maybe List<String> | String? = [],
          claims: maybe Map? = {}) -> Bool
    -     ----- --- ENQUEUE async late polls-on-items

[events]
publish(name: as Text, data: as Data) -> Unit
    -     ----- --- PUBLISH context min_args=0 sends serializes polls-on-items
delegate(cell: maybe PlainString | Variant, handler: maybe PlainString,
         argument: Any…) -> Any
    -     ----- --- DELEGATE context min_args=0
link(address: maybe PlainString) -> Map
    -     ----- --- NETWORK async no-pipe rare min_args=0
ws_connect(url: maybe String) -> Map
    -     ----- --- NETWORK async min_args=0
subscribe(url: maybe String) -> Map
    -     ----- --- NETWORK SUBSCRIBE async no-pipe rare min_args=0
ws_send(message: as Data) -> Unit
also ws_send()
    -     ----- --- NETWORK SEND async no-pipe sends polls-on-items

[background jobs]
job_status(key: as Data) -> Map?
    -     ----- --- READ_JOBS context late returns=Any
progress(stream: as Key, value: as Data) -> Unit
    -     ----- --- WRITE_STREAM context late sends serializes polls-on-items
sse_progress(stream: as Key) -> Response
    -     ----- --- READ_STREAM context late
call_key() -> String?
    -     ----- --- ENVIRONMENT late returns=Any

[HTTP client]
http_request(method: PlainString, url: String, options: maybe Map?) -> Map
    -     ----- --- NETWORK SEND async late sends polls-on-items

[authentication]
sign_in(user: String [Number | Variant], roles: maybe List<String> | String? = [],
        claims: maybe Map = {}) -> Unit
    -     ----- --- SIGN_IN late polls-on-items
sign_out() -> Unit
sign_out(user: maybe String) -> Unit
    -     ----- --- SIGN_OUT late
reset_rate_limit(owner: PlainString, keys: Map) -> Unit
    -     ----- --- RESET_LIMIT async late
within_tenant(key: Any) -> Unit
    -     ----- --- ENVIRONMENT late
issue_token(user: maybe String, roles: maybe List<String> | String? = [],
            claims: maybe Map = {}) -> String
    -     ----- --- CLOCK ENVIRONMENT late sends polls-on-items
hash_password(password: String) -> String
    -     ----- --- RANDOM WORKER async late one-way
check_password(password: String, hash: maybe PlainString | ()) -> Bool
    -     ----- --- WORKER async late one-way

[higher order]
filter(items: List, test: maybe Lambda) -> List
    some  ----- --- lambda min_args=0 borrows fresh passes-files
map(items: List, change: maybe Lambda) -> List
    each  ----- --- lambda min_args=0 borrows fresh passes-files
find(items: List, test: maybe Lambda) -> Any
    one   ----- --- lambda min_args=0 borrows passes-files
any(items: List, test: maybe Lambda) -> Bool
    -     ----- --- lambda min_args=0 borrows passes-files
all(items: List, test: maybe Lambda) -> Bool
    -     ----- --- lambda min_args=0 borrows passes-files
count(items: List, test: maybe Lambda) -> Int
    -     ----- --- lambda min_args=0 borrows natural passes-files
reduce(items: List, start: Any, step: maybe Lambda) -> Any
    -     ----- --- lambda min_args=0 borrows orders passes-files
"""

RECORD_ROWS = """
[maps]
literal(key: Any…, value: Any…) -> Map
    -     --C-- --- min_args=0 borrows fresh passes-files
update(entries: Map, key: as Key…, value: Any…) -> Map
    -     --C-- --- min_args=0 borrows copies-fields fresh passes-files updates
merge(first: Map, second: Map) -> Map
    -     --C-- --- min_args=0 returns=Any copies-fields passes-files updates
"""

ROUND_PLACES_ROW = """
round(number: Number, places: Int) -> Number
    -     -IC-- --- returns=Int|Float|Decimal
"""

FURTHER_FORM_ROWS = """
[core]
to_int(text: PlainString, base: Int) -> Int?
    -     E-C-- ---

[numbers]
min(items: List) -> Any
    one   E-C-- ---
max(items: List) -> Any
    one   E-C-- ---

[strings]
split(text: String, separator: String, limit: Int) -> List
    -     E-C-- ---
"""


TEST_ROWS = """
[tests]
stub(target: maybe PlainString, result: Any…) -> Unit
    -     ----- --- ENVIRONMENT
passthrough(target: maybe PlainString) -> Unit
    -     ----- --- ENVIRONMENT
calls(target: maybe PlainString) -> List
    -     ----- --- ENVIRONMENT
failure(message: as String) -> Any
    -     ----- --- ENVIRONMENT
as_user(user: maybe String | (), roles: maybe List<String>?, claims: maybe Map?) -> Unit
    -     ----- --- ENVIRONMENT
send_request(method: maybe PlainString, path: maybe PlainString, options: maybe Map?) -> Any
    -     ----- --- ENVIRONMENT sends
advance_clock(milliseconds: maybe Int) -> Unit
    -     ----- --- ENVIRONMENT
set_clock(time: maybe Date | DateTime) -> Unit
    -     ----- --- ENVIRONMENT
"""
