"""Templates that translate the methods and functions of other languages to Soma.

The placeholders are:

* `$0`: the receiver
* `$1`, `$2`: the arguments, and `$*`: all of them
* `@1`: the field that a key function selects, such as `"price"` for `x => x.price`
* `!1`: the negation of a predicate
* `&1`: an argument that must be a function
* `~1`: a negative number, without its sign

Names are compared in lowercase and without `_`, `?` and `!`, so one entry covers `to_upper`,
`ToUpper` and `toUpper`.
"""

from __future__ import annotations

import re
from functools import cache

_COLUMNS = re.compile(r"\s{2,}")

Table = dict[tuple[str, int], list[str]]
"""Templates by name and arity, in order of preference."""

LISTS = """
$0 |> filter($1)                    filter where findall keepif select
$0 |> filter(!1)                    reject filternot removeif 
$0 |> map($1)                       map collect selectof transform
$0 |> map($1)                       maptoint maptolong maptodouble maptoobj mapnotnull
$0 |> map($1) |> flatten()          flatmap selectmany flatcollect
$0 |> find($1)                      find detect firstordefault findfirst first firstornull single
$0 |> any($1)                       any some exists anymatch
$0 |> all($1)                       all every allmatch forall
!($0 |> any($1))                    none nonematch
$0 |> count(&1)                     count countby
$0 |> count(x => x == $1)           count
$0 |> sum_by(@1)                    sum sumof sumby
$0 |> map($1) |> reduce(0, s => s.acc + s.val)   sum sumof sumby
$0 |> reduce(0, s => s.acc + s.val)  sum
$0 |> avg_by(@1)                    average averageby avg mean
($0 |> reduce(0, s => s.acc + s.val)) / len($0)  average avg mean
$0 |> min_by(@1)                    min minby minof minbyornull
$0 |> max_by(@1)                    max maxby maxof maxbyornull
first(sort($0))                     min minornull minimum
last(sort($0))                      max maxornull maximum
$0 |> sort_by(@1)                   sortby orderby sortedby sort sorted thenby sortwith
$0 |> sort_by(@1, "desc")           orderbydescending sortedbydescending sortbydesc
$0 |> sort()                        sort sorted tosorted order
$0 |> sort("desc")                  sortdescending sorteddescending
$0 |> group_by(@1)                  groupby groupingby partitionby
$0 |> distinct()                    distinct uniq unique toset dedup distinctby tohashset
$0 |> distinct(@1)                  uniq distinctby uniqby
$0 |> reverse()                     reverse reversed toreversed asreversed
$0 |> join(", ")                    jointostring
$0 |> join(",")                     join
$0 |> join("")                      joining
$0 |> join($1)                      join jointostring joined joining
first($0)                           first head firstornull firstordefault shift peek findfirst
first($0)                           findany hd car
last($0)                            last lastornull lastordefault pop peeklast removelast
first($0)                           popleft popfirst removefirst dequeue poll
nth($0, $1)                         pop removeat
take($0, $1)                        first limit take head truncate
bottom($0, $1)                      last takelast tail
bottom($0, ~1)                      take
nth($0, len($0) - ~1)               at get
drop($0, $1)                        skip drop
$0.get($1) ?? $2                    get getordefault fetch getorelse
$0.get($1)                          at elementat elementatornull nth getornull fetch
contains($0, $1)                    includes contains include member has in
index_of($0, $1)                    indexof index firstindex
index_of($0 |> map($1), true)       findindex indexwhere position
push($0, $1)                        push append add pushback plus
$0 + $1                             extend concat addall union plusall
[$1] + $0                           prepend unshift
len($0)                             len length size count
len($0) == 0                        isempty empty blank isblank none
len($0) > 0                         isnotempty present any some isany
slice($0, $1, $2)                   slice sublist subarray
slice($0, $1)                       slice sublist
$0 |> flatten()                     flat flatten
zip($0, $1)                         zip
enumerate($0)                       enumerate withindex eachwithindex zipwithindex indexed
$0 |> filter(x => x != ())          compact filternotnull nonnull
$0                                  tolist toarray toa collect iter intoiter itermut stream
$0                                  assequence
$0                                  clone cloned copied copy tovec list asstream parallelstream
$0                                  lazy all boxed unmodifiablelist tounmodifiablelist
len($0)                             counting
$0                                  asenumerable asiterable entries
[]                                  clear
"""
TEXTS = """
uppercase($0)                       upper touppercase upcase toupper uppercased touppercaseinvariant
lowercase($0)                       lower tolowercase downcase tolower lowercased casefold
trim($0)                            trim strip trimmed lstrip rstrip trimstart trimend trimspace
trim($0)                            chomp
starts_with($0, $1)                 startswith startwith hasprefix
ends_with($0, $1)                   endswith endwith hassuffix
contains($0, $1)                    includes contains include has containskey
index_of($0, $1)                    indexof index find position
replace($0, $1, $2)                 replace replaceall gsub sub replacefirst
replace($0, $1, "")                 removeprefix removesuffix delete remove
split($0, $1)                       split
split($0, " ")                      split words splitwhitespace fields
split($0, "\\n")                    lines splitlines
len($0)                             len length size count
len(split($0, $1)) - 1              count
len($0) == 0                        isempty empty isblank blank isnullorempty isnullorwhitespace
len($0) > 0                         isnotempty isnotblank present
substring($0, $1, $2)               substring
slice($0, $1, $2)                   slice
slice($0, $1)                       slice substr
substring($0, $1, $1 + $2)          substr
slice($0, $1)                       substring drop removefirst
substring($0, 0, $1)                take first truncate left
substring($0, 0, 1)                 first head chr
slice($0, -1)                       last
substring($0, len($0) - $1, len($0))    last takelast right
substring($0, $1, $1 + 1)           charat at get codepointat
uppercase(substring($0, 0, 1)) + substring($0, 1, len($0))    capitalize title capitalized
join(range(0, $1) |> map(_i => $0), "")                       repeat
join(range(len($0), $1) |> map(_i => $2), "") + $0            padstart rjust padleft
join(range(len($0), $1) |> map(_i => "0"), "") + $0           zfill
join(range(len($0), $1) |> map(_i => " "), "") + $0           padstart rjust padleft
$0 + join(range(len($0), $1) |> map(_i => $2), "")            padend ljust padright
$0 + join(range(len($0), $1) |> map(_i => " "), "")           padend ljust padright
range(0, len($0)) |> map(i => substring($0, i, i + 1))        chars tochararray characters eachchar
join(reverse(range(0, len($0)) |> map(i => substring($0, i, i + 1))), "")   reverse reversed
to_int($0) != ()                    isdigit isnumeric isdecimal
$0 + $1                             concat plus
lowercase($0) == lowercase($1)      equalsignorecase casecmp eqignoreasciicase
$0                                  encode decode tostring intern asstr asbytes toowned tosym
"""
MAPS = """
$0.get($1) ?? $2                    get getordefault fetch getvalueordefault getorelse dig
$0.get($1)                          get fetch dig at item
$0 |> with($1, $2)                  set put insert store add assoc plus setdefault putifabsent
$0 |> without($1)                   delete remove pop except dissoc minus omit
$0.has($1)                          has containskey key haskey hasownproperty contains include
$0.has($1)                          includes
$0.has($1)                          member exists isset in
contains($0.values, $1)             containsvalue hasvalue value
$0.keys                             keys keyset getkeys
$0.values                           values getvalues
$0.keys |> map(k => map("key", k, "value", $0.get(k)))        entries items entryset iteritems
merge($0, $1)                       merge update assign putall addall mergewith
len($0)                             len length size count
len($0) == 0                        isempty empty
len($0) > 0                         isnotempty any present
$0                                  clone copy tomap toh dict todict
map()                               clear
"""
SLOTS = """
$0.set($1, $2)                      set put insert store add setitem save update
if !$0.has($1) { $0.set($1, $2) }   putifabsent setdefault
for key in $1.keys { $0.set(key, $1.get(key)) }   update putall
$0.delete($1)                       delete remove pop del unset
$0.has($1)                          has containskey key haskey hasownproperty contains include
$0.has($1)                          includes exists member
$0.get($1) ?? $2                    get getordefault fetch getvalueordefault getorelse
$0.get($1)                          get fetch find at dig
$0.keys                             keys keyset
$0.values                           values
"""
ANY_SLOT = """
$0.append($1)                       push append add pushback insert enqueue offer rpush
$0.len                              len length size count
$0.len == 0                         isempty empty
$0.len > 0                          isnotempty any present
to_json($0.list)                    tojson tojsonstring jsonserialize
$0.list                             tolist toarray items iter stream collect
"""
"""Methods of both Map and List slots. Other methods apply to the slot's contents as a List."""
ANY = """
to_string($0)                       tostring tos str string inspect
to_int($0)                          toint toi tointeger parseint intvalue tolong parse int
to_float($0)                        tofloat tof todouble doublevalue float
$0 == $1                            equals eq eql equalto
$0 == ()                            isnull nil isnone isnil
$0 != ()                            ispresent issome isdefined hasvalue notnull
$0 ?? $1                            unwrapor getorelse orelse unwrapordefault ordefault ifnull
$0 ?? $1                            coalesce
$0 ?? 0                             unwrapordefault
$0 ?? $1                            unwraporelse
$0                                  unwrap expect valueof tovalue await get value orelsethrow
$0                                  unwrapordie read tolist
round($0 * 100) / 100               tofixed round
round($0)                           round toint tofixed
abs($0)                             abs
min($0, $1)                         min coerceatmost
max($0, $1)                         max coerceatleast
clamp($0, $1, $2)                   clamp coercein
$0 % 2 == 0                         even iseven
$0 % 2 != 0                         odd isodd
$0 == 0                             zero iszero
$0 > 0                              positive ispositive
range(0, $0) |> map($1)             times
to_json($0)                         tojson tojsonstring jsonserialize
assert $0 == $1                     tobe toequal tostrictequal
format_time($0, "UTC", $1)          strftime
format_time($0)                     toisostring isoformat iso8601
"""
FUNCTIONS = """
to_string($1)                       str string repr tostring strval
to_int($1)                          int parseint integer intval atoi toint
to_float($1)                        float parsefloat number double floatval
len($1)                             len length size strlen count sizeof mblen
len($1) == 0                        empty isempty
$1 == ()                            isnull isnone isnil
$1 != ()                            isset defined exists notnull
$1 ?? $2                            coalesce ifnull nvl isnull ifnone
print($*)                           println puts echo printf write p pp say putstrln display
print($*)                           printline
sort($1)                            sorted order tosorted sort
reverse($1)                         reversed arrayreverse
$1 |> reduce(0, s => s.acc + s.val)  sum arraysum
first(sort($1))                     min
last(sort($1))                      max
max(max($1, $2), $3)                max
min(min($1, $2), $3)                min
range(0, $1)                        range
type_of($1)                         typeof type gettype classof
uppercase($1)                       upper ucase strtoupper toupper
lowercase($1)                       lower lcase strtolower tolower
trim($1)                            strip ltrim rtrim
$1 |> distinct()                    set unique arrayunique frozenset
assert $1 == $2                     assertequal assertequals asserteq
$1                                  cast expect
len($1) > 0                         exists
$1.has($2)                          hasattr
$1.get($2)                          getattr
$1.get($2) ?? $3                    getattr
to_float($1) == ()                  isnan
[idiv($1, $2), $1 % $2]             divmod
$1 % $2                             mod
substring($1, $2 - 1, $2 - 1 + $3)  substr
$1                                  list tuple array some iter vec copy deepcopy
()                                  none
contains($2, $1)                    inarray
map("error", $1)                    err failure left
map("value", $1)                    ok success right
response($2, $1)                    jsonresponse makeresponse
to_json($1)                         jsonencode stringify dumps tojson jsonify
from_json($1)                       jsondecode loads parsejson
sleep($1)                           delay wait settimeout usleep
read_file($1)                       open fopen slurp
http_get($1)                        fetch urlopen curl httpget
uuid()                              uuid4 randomuuid uuidv4 newguid genrandomuuid
env($1)                             getenv
env($1) ?? $2                       getenv
random()                            rand
random(0, $1)                       rand
random($1, $2 + 1)                  randint mtrand
round($1 * 100) / 100               round
now()                               time now getdate currenttimestamp
today()                             date curdate currentdate
sha256($1)                          keccak256 sha256sum
push($1, $2)                        append arraypush
merge($1, $2)                       arraymerge
$1 |> map($2)                       arraymap
join($2, $1)                        implode
split($2, $1)                       explode
[$*]                                array arrayof listof setof arraylistof mutablelistof hashsetof
pow($1, $2)                         power
idiv($1, $2)                        div intdiv
concat($1, $2)                      concatenate
"""
MODULES = """
max($*)                             math.max cmp.max
min($*)                             math.min cmp.min
abs($1)                             math.abs math.fabs
round($1)                           math.round
floor($1)                           math.floor math.trunc
ceil($1)                            math.ceil
sqrt($1)                            math.sqrt
pow($1, $2)                         math.pow
log($1)                             math.log
random()                            math.random random.random rand.float64 random.nextdouble
random(0, $1)                       rand.intn random.nextint random.randrange
random(0, $1)                       securerandom.randomnumber
random($1, $2 + 1)                  random.randint
random($1, $2)                      random.next random.randrange random.nextint random.uniform
$1.get(random(0, len($1)))          random.choice enum.random
to_json($1)                         json.stringify json.dumps json.encode jason.encode json.generate
to_json($1)                         json.marshal serdejson.tostring jsonserializer.serialize
to_json($1)                         poison.encode
to_json($1)                         jsonconvert.serializeobject objectmapper.writevalueasstring
to_json($1)                         gson.tojson
from_json($1)                       json.parse json.loads json.decode jason.decode json.unmarshal
from_json($1)                       serdejson.fromstr jsonserializer.deserialize poison.decode
from_json($1)                       jsonconvert.deserializeobject objectmapper.readvalue
from_json($1)                       gson.fromjson
$1                                  promise.all promise.resolve res.json res.send response.json
[$*]                                asyncio.gather
$1.has($2)                          object.hasown
$1.keys                             object.keys
$1.values                           object.values
$1.keys |> map(k => map("key", k, "value", $1.get(k)))  object.entries
merge($1, $2)                       object.assign
$1                                  array.from object.freeze arrays.aslist list.of set.of
$1                                  structuredclone
$1                                  copy.deepcopy copy.copy datetime.fromisoformat
[$*]                                array.of arrays.aslist list.of
type_of($1) == "List"               array.isarray
type_of($1) == "Int"                number.isinteger
to_int($1)                          number.parseint integer.parseint int.parse long.parselong
to_int($1)                          strconv.atoi
to_int($1)                          integer.valueof convert.toint32 int32.parse
to_float($1)                        number.parsefloat double.parsedouble float.parse decimal.parse
to_float($1)                        double.parse
to_string($1)                       string.valueof strconv.itoa integer.tostring convert.tostring
to_string($1)                       string.from
now()                               time.time datetime.now datetime.utcnow time.now.toi
now()                               time.now.unix
now()                               datetime.now.timestamp datetime.utcnow.timestamp time.now.tof
now()                               instant.now.getepochsecond block.timestamp system.ostime
now()                               datetime.utcnow.tounix
now()                               datetimeoffset.utcnow.tounixtimeseconds time.now systemtime.now
now_ms()                            date.now system.currenttimemillis performance.now instant.now
now_ms()                            instant.now.toepochmilli time.now.unixmilli system.monotonictime
now_ms()                            date date.gettime stopwatch.gettimestamp time.nanotime
now_ms()                            time.monotonic
format_time(now_ms())               date.toisostring datetime.now.isoformat
format_time(now_ms())               datetime.utcnow.isoformat
format_time(now_ms())               date.now.toisostring time.now.iso8601 datetime.utcnow.tostring
format_time(now_ms())               instant.now.tostring datetime.utcnow datetime.now.tostring
format_time(now_ms())               date.tojson
format_time(now_ms())               datetime.utcnow.toiso8601 localdatetime.now time.now.format
format_time(now_ms())               time.now.utc
format_time(now_ms(), "UTC", $1)    datetime.now.strftime datetime.utcnow.strftime time.now.strftime
format_time(now_ms(), "UTC", $1)    time.strftime date.today.strftime date.strftime
to_int(format_time(now_ms(), "UTC", "%Y"))  datetime.now.year date.getfullyear time.now.year
to_int(format_time(now_ms(), "UTC", "%Y"))  date.today.year
to_int(format_time(now_ms(), "UTC", "%m"))  datetime.now.month time.now.month date.today.month
to_int(format_time(now_ms(), "UTC", "%d"))  datetime.now.day date.getdate time.now.day
to_int(format_time(now_ms(), "UTC", "%d"))  date.today.day
to_int(format_time(now_ms(), "UTC", "%H"))  datetime.now.hour date.gethours time.now.hour
$1 * 1000                           datetime.fromtimestamp datetime.utcfromtimestamp time.at
$1 * 1000                           instant.ofepochsecond
$1 * 1000                           time.unix date.fromtimestamp
$1                                  date
today()                             date.today localdate.now date.utctoday datetime.today
today()                             datetime.now.date
today()                             date.today.isoformat datetime.utcnow.date date.today.tostring
parse_time($1)                      date.parse datetime.parse time.parse instant.parse
parse_time($1)                      localdate.parse
parse_time($1)                      datetime.fromisoformat
sleep($1 * 1000)                    time.sleep asyncio.sleep trio.sleep gevent.sleep
sleep($1)                           thread.sleep task.delay process.sleep timer.sleep
sleep($1)                           threading.sleep
sleep($1)                           bun.sleep timeunit.milliseconds.sleep
uuid()                              uuid.uuid4 uuid.uuid4.hex crypto.randomuuid uuid.randomuuid
uuid()                              guid.newguid uuid.newv4
uuid()                              securerandom.uuid uuid.new uuid.newstring ecto.uuid.generate
uuid()                              uuid.v4
uuid()                              crypto.randombytes secrets.tokenhex securerandom.hex
uuid()                              secrets.tokenurlsafe
env($1)                             os.getenv os.environ.get system.getenv system.getenv env.var
env($1)                             std.env.var
env($1)                             environment.getenvironmentvariable env.fetch os.environ
env($1)                             process.env
env($1) ?? $2                       os.getenv os.environ.get system.getenv env.fetch
map("error", $1)                    errors.new fmt.errorf result.failure result.fail
map("value", $1)                    result.success result.ok
print($*)                           console.log console.error console.warn console.info
print($*)                           console.debug
print($*)                           logger.info logger.debug logger.warning logger.warn
print($*)                           logger.error logger.log
print($*)                           logging.info logging.debug logging.warning logging.error
print($*)                           log.info log.debug
print($*)                           log.warn log.error log.println log.printf fmt.println
print($*)                           fmt.printf fmt.print
print($*)                           system.out.println system.out.print console.writeline
print($*)                           console.write
print($*)                           io.puts io.inspect stdout.puts rails.logger.info log.print
print($*)                           slog.info
print($*)                           tracing.info log.d log.i log.e debug.log debug.writeline
print($*)                           logger.exception
print($*)                           system.err.println sys.stdout.write process.stdout.write
print($*)                           stdout.write
http_get($1)                        requests.get axios.get http.get httpx.get urllib.request.urlopen
http_get($1)                        httpoison.get httparty.get net.http.get reqwest.get client.get
http_get($1)                        ky.get
http_get($1)                        httpclient.getstringasync httpclient.getasync client.getasync
http_get($1)                        faraday.get
http_post($1, $2)                   requests.post axios.post http.post httpx.post httpoison.post
http_post($1, $2)                   client.post
http_post($1, $2)                   httpclient.postasync httpclient.postasjsonasync
http_post($1, $2)                   client.postasjsonasync
http_post($1, $2)                   httparty.post net.http.post faraday.post
read_file($1)                       fs.readfilesync fs.readfile file.read file.readalltext
read_file($1)                       os.readfile
read_file($1)                       file.readtext fs.readtostring files.readstring
write_file($1, $2)                  fs.writefilesync fs.writefile file.write file.writealltext
write_file($1, $2)                  os.writefile
write_file($1, $2)                  files.writestring fs.write
sha256($1)                          hashlib.sha256 digest.sha256.hexdigest sha256.sum256
sha256($1)                          sha256.digest
md5($1)                             hashlib.md5 digest.md5.hexdigest
$1 == $2                            objects.equals string.equals
base64_encode($1)                   base64.b64encode base64.encode64 btoa base64.encode
base64_decode($1)                   base64.b64decode base64.decode64 atob base64.decode
$1 |> reduce(0, s => s.acc + s.val)  math.fsum
join($2, $1)                        string.join
len(trim($1 ?? "")) == 0            string.isnullorwhitespace stringutils.isblank
len($1 ?? "") == 0                  string.isnullorempty stringutils.isempty
"""
OWNERS = frozenset(
    [
        "enum",
        "string",
        "map",
        "list",
        "strings",
        "slices",
        "maps",
        "_",
        "lodash",
        "arrays",
        "collections",
        "keyword",
        "mapset",
        "array",
        "integer",
        "stream",
        "hash",
        "str",
        "dict",
        "sort",
    ]
)
"""Modules whose functions take the receiver as first argument, as in `Enum.map(xs, f)`."""

CHANGES = """
$0 = push($0, $1)                   push append add pushback
$0 = $0 + $1                        extend addall appendall
$0 = [$1] + $0                      unshift prepend addfirst
$0 = take($0, $1) + [$2] + drop($0, $1)   insert insertat add
$0 = take($0, len($0) - 1)          pop removelast
$0 = drop($0, 1)                    shift removefirst popleft popfirst dequeue poll
$0 = take($0, $1) + drop($0, $1 + 1)   pop removeat
$0 = take($0, $1) + drop($0, $1 + $2)  splice
$0 = take($0, $1) + [$3] + drop($0, $1 + $2)  splice
$0 = reverse($0)                    reverse
$0 = sort($0)                       sort
$0 = $0 |> sort_by(@1)              sort sortby
$0 = $0 |> filter(x => x != $1)     remove delete discard
$0 = $0 |> filter(!1)               removeif rejectinplace deleteif
$0 = []                             clear
"""
MAP_CHANGES = """
$0 = $0 |> with($1, $2)             put set insert store add
$0 = $0 |> without($1)              delete remove pop
$0 = merge($0, $1)                  update putall merge
$0 = map()                          clear
"""
"""Mutating methods, which become assignments when they are used as statements."""


def normalize_name(name: str) -> str:
    """Normalize a name for lookup in the tables."""
    return name.lower().replace("_", "").rstrip("?!").lstrip("@$")


@cache
def table(lines: str) -> Table:
    """Parse a table. Each line is a template, two or more spaces, and a list of names."""
    found: Table = {}
    for line in filter(None, lines.splitlines()):
        template, names = _COLUMNS.split(line, 1)
        for name in names.split():
            found.setdefault((name, arity(template)), []).append(template)
    return found


def arity(template: str) -> int:
    """Return the number of arguments that a template takes, or -1 if it is variadic."""
    if "$*" in template:
        return -1
    return max((n for n in range(1, 4) if any(f"{s}{n}" in template for s in "$@!&~")), default=0)
