// Soma for editors: cells, handlers, machines and calls as nodes, everything else as words between
// brackets. What a program may say is decided by the compiler; here each program that it takes has a
// tree without errors, and one that is being typed keeps most of its colours.
const BLANK = /[\s\x85\xa0\u1680\u2000-\u200a\u2028\u2029\u202f\u205f\u3000]/;
const AMOUNT = /[0-9]+(\.[0-9]+)?([eE][+-]?[0-9]+)?/;

module.exports = grammar({
  name: "soma",
  extras: ($) => [BLANK, $.comment],
  word: ($) => $.identifier,
  conflicts: ($) => [[$.machine, $._element], [$.handler, $._element]], // both begin with words of other uses

  rules: {
    program: ($) => repeat(choice($.use, $.cell, $._element)),

    use: ($) => seq("use", choice($.string, seq($.identifier, repeat(seq("::", $.identifier))))),

    cell: ($) =>
      prec(2, seq("cell", optional(field("kind", $.kind)), field("name", $.identifier), repeat($._head), $.block)),
    kind: () => choice("type", "test"),
    _head: ($) => choice($.list, $.operator, $.identifier),

    block: ($) => seq("{", repeat(choice($.cell, $.handler, $.machine, $._element)), "}"),

    handler: ($) =>
      prec.dynamic(2, seq("on", field("name", $.identifier), optional($._type_parameters), field("parameters", $.arguments))),
    _type_parameters: () => /<[A-Za-z0-9_, ]+>/,

    machine: ($) =>
      prec.dynamic(
        2,
        seq("state", optional(field("name", $.identifier)), optional(seq(":", $.identifier)), optional($.list), $.block)
      ),

    _element: ($) =>
      choice(
        $.keyword,
        alias("on", $.keyword), // `every month on 1 at 7:00`
        $.boolean,
        $.call,
        $.identifier,
        alias("state", $.identifier),
        alias(":", $.operator),
        $.number,
        $.string,
        $.arguments,
        $.list,
        $.block,
        $.operator
      ),

    call: ($) => prec(1, seq(field("function", $.identifier), $.arguments)),
    arguments: ($) => seq("(", repeat($._element), ")"),
    list: ($) => seq("[", repeat($._element), "]"),

    keyword: () =>
      choice(
        "if", "else", "for", "in", "while", "match", "return", "break", "continue", "try", "catch",
        "let", "require", "every", "after", "where", "promise", "await", "interior",
        "assert", "variants"
      ),
    boolean: () => choice("true", "false"),

    identifier: () => /[A-Za-z_][A-Za-z0-9_]*/,
    number: () => token(seq(AMOUNT, optional(choice("%", "ms", "s", "min", "h", "d", "year", "years")))),
    operator: () =>
      token(
        choice(
          "|>", "||", "&&", "??", "==", "!=", "<=", ">=", "+=", "-=", "*=", "/=", "->", "=>", "..",
          /[-+*\/%<>!?=.,:]/
        )
      ),

    string: ($) =>
      choice(
        seq('"""', repeat(choice($.escape, $.hole, alias(/[^"\\{]+|"|""/, $.text), alias("{", $.text))), '"""'),
        seq('"', repeat(choice($.escape, $.hole, alias(token.immediate(/[^"\\{]+/), $.text), alias("{", $.text))), '"')
      ),
    escape: () => token.immediate(/\\(u[0-9a-fA-F]{4}|u\{[0-9a-fA-F]+\}|.|\n)|\{\{/),
    hole: () => token.immediate(prec(1, /\{[A-Za-z_(]([^{}"\\]|[ (\[,]"([^"\\\n]|\\.)*")*\}/)),

    comment: () => token(choice(/\/\/[^\n]*/, /\/\*([^*]|\*+[^*\/])*\*+\//)),
  },
});
