; The last pattern that fits a node gives its colour.

(identifier) @variable
((identifier) @type (#match? @type "^[A-Z]"))
((identifier) @keyword
  (#any-of? @keyword
    "memory" "face" "scale" "invariant" "initial" "guard" "effect"
    "signal" "emit" "each" "later" "cancel" "property" "forall" "ensures" "rule"
    "const" "setting" "test" "policy" "migrate" "convert" "into" "drop" "backfill"
    "workflow" "step" "until" "undo" "abort" "tenant"))
((identifier) @keyword . [(call) (identifier) (list) (string)]
  (#any-of? @keyword "page" "lookup" "title" "heading" "show" "history" "figure" "chart" "table" "button" "form" "from"))
((identifier) @keyword . [(call) (identifier) (list) (string)]
  (#any-of? @keyword "page" "lookup" "title" "heading" "show" "history" "figure" "chart" "table" "button" "form" "from"))

(program (identifier) @keyword (#any-of? @keyword "type" "as"))
(program (identifier) @keyword (#any-of? @keyword "type" "as"))
(keyword) @keyword
(use "use" @keyword)
(cell "cell" @keyword)
(kind) @keyword
(cell name: (identifier) @type)
(handler "on" @keyword)
(handler name: (identifier) @function)
(machine "state" @keyword)
(machine name: (identifier) @type)
(call function: (identifier) @function.call)

(boolean) @boolean
(number) @number
(string) @string
(escape) @string.escape
(hole) @string.special
(comment) @comment
(operator) @operator
["(" ")" "[" "]" "{" "}"] @punctuation.bracket
