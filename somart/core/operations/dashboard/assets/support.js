// The support page. The URL's fragment says what is shown: a `slot`, with a `key`, a search or `adding`.
// Stored data stays a string. At the dashboard's address, this page only asks for a key.

const TESTS = ["is", "is not", "contains", "at least", "at most", "is empty"];
const ZONE = Intl.DateTimeFormat().resolvedOptions().timeZone;
const EXAMPLES = { DateTime: "2030-01-31, or 2030-01-31 09:30", Date: "2030-01-31" };
let session = null;  // the operator and the slots
let renders = 0;     // a response is dropped if the operator has moved on
let edited = [];     // the controls of the form that is shown

// --- elements ------------------------------------------------------------------------------------

const section = (title, ...children) => h("section", { "aria-label": title }, h("h2", null, title), children);
const fieldName = name => name.replace(/^_(?=(key|value|error)\b)/, "").replace(/^_deleted_/, "deleted ");
const rowName = (key, name) => name && name !== key ? `“${name}” (${key})` : key;
const rowCount = count => `${count.toLocaleString("en-US")} ${count === 1 ? "row" : "rows"}`;
const filterText = ([field, test, operand]) => `${fieldName(field)} ${test} ${operand}`.trim();

// --- times ---------------------------------------------------------------------------------------

const ISO_TIME = /^\d{4}-\d\d-\d\dT\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:\d\d)$/;
const TIME_NAME = /(^|_)(at|time|timestamp|created|updated|expires|since|until|due)(_ms)?$/;
const DURATION_UNITS = [["day", 864e5], ["hour", 36e5], ["minute", 6e4], ["second", 1e3], ["millisecond", 1]];

// Return the time in a field, in Unix milliseconds, or NaN. An Int is one only if its name says so.
function timeIn(name, text) {
  if (ISO_TIME.test(text)) return Date.parse(text);
  return TIME_NAME.test(name) && /^[12]\d{9}(\d{3})?$/.test(text) ? Number(text.padEnd(13, "0")) : NaN;
}

function localTime(milliseconds, title) {
  const time = new Date(milliseconds), format = { dateStyle: "medium", timeStyle: "long" };
  return h("time", { datetime: time.toISOString(), title }, time.toLocaleString("en-GB", format));
}

function duration(milliseconds) {
  const [unit, size] = DURATION_UNITS.find(([, size]) => milliseconds % size === 0);
  return (milliseconds / size).toLocaleString("en-US", { style: "unit", unit, unitDisplay: "long" });
}

// Return a string in which the white space at either end can be seen.
function withVisibleEnds(text) {
  const end = text.trimEnd().length, start = Math.min(end, text.length - text.trimStart().length);
  const symbols = space => space && h("span", { class: "space", title: "white space" },
    space.replace(/\s/g, character => ({ "\t": "⇥", "\n": "↵", "\r": "↵" })[character] ?? "␣"));
  return [symbols(text.slice(0, start)), text.slice(start, end), symbols(text.slice(end))];
}

function valueText(name, text) {
  if (text === null) return h("span", { class: "null" }, "null");
  const time = timeIn(name, text);
  return isNaN(time) ? withVisibleEnds(text) : localTime(time, text);
}

// --- navigation and requests ---------------------------------------------------------------------

function href({ filters, ...target }) {
  const parameters = Object.entries(target).filter(([name, value]) => value || (name === "key" && value === ""));
  if (filters?.length) parameters.push(["filters", JSON.stringify(filters)]);
  return `#${new URLSearchParams(parameters)}`;
}

function currentTarget() {
  const parameters = Object.fromEntries(new URLSearchParams(location.hash.slice(1)));
  const { slot = session.slots[0], key, search, sort, descending, deleted, adding, cursor, filters = "[]" } = parameters;
  return { slot, key, search, sort, cursor, adding, descending: !!descending, deleted: !!deleted, filters: JSON.parse(filters) };
}

const link = (target, ...children) => h("a", { href: href(target) }, children);

function go(target) {
  if (href(target) === location.hash) render();
  else location.hash = href(target);
}

const send = (action, content) => request("rows", JSON.stringify({ ...content, do: action }));
const sendChange = (action, content) => requestChange("rows", JSON.stringify({ ...content, do: action }));

// --- the rows of a slot --------------------------------------------------------------------------

function searchTools(query, page) {
  const input = (label, placeholder, more) => h("input", { "aria-label": label, placeholder, autocomplete: "off", ...more });
  const words = input("Search", "Search keys and values", { type: "search", value: query.search, maxlength: 200 });
  const keys = page.key_parts.map(({ label }, at, parts) => parts.length === 1 ? input("Key", "Exact key", { required: true })
    : input(`Key, part ${at + 1}`, `Key: ${label}`, { required: true }));
  const field = h("select", { "aria-label": "Filter field" }, Object.keys(page.filters).map(name => option(name, fieldName(name))));
  const test = h("select", { "aria-label": "Filter condition" }, TESTS.map(name => option(name)));
  let operand = input("Filter value");
  const filterForm = form({ class: "filter" }, () => addFilter(), field, test, operand, h("button", null, "Add filter"));
  field.onchange = () => {
    const { kind, choices } = page.filters[field.value], previous = operand;
    operand = choices.length ? h("select", { "aria-label": "Filter value" }, choices.map(choice => option(choice)))
      : input("Filter value", EXAMPLES[kind] ?? "Value");
    previous.replaceWith(operand);
    test.onchange();
  };
  test.onchange = () => { operand.disabled = test.value === "is empty"; };
  field.onchange();
  const apply = filters => go({ ...query, search: words.value, filters });
  const addFilter = () => apply([...query.filters, [field.value, test.value, operand.disabled ? "" : operand.value]]);
  const chip = filter => h("button", {
    class: "small chip",
    "aria-label": `Remove filter ${filterText(filter)}`,
    onclick: () => apply(query.filters.filter(other => other !== filter)),
  }, `${filterText(filter)} ×`);
  return h("section", { class: "tools", "aria-label": "Find rows" },
    form({ role: "search" }, () => apply(query.filters), words, h("button", { class: "primary" }, "Search")),
    !page.is_log && form(null, () => go({ slot: query.slot, key: keyText(page.key_parts, keys.map(key => key.value)) }), keys, h("button", null, "Open")),
    filterForm,
    query.filters.length > 0 && h("div", { class: "row" }, query.filters.map(chip)));
}

function rowTable(query, page) {
  function heading(name) {
    const isSorted = query.sort === name;
    return h("th", { scope: "col", "aria-sort": isSorted && (query.descending ? "descending" : "ascending") },
      link({ ...query, sort: name, descending: isSorted && !query.descending }, fieldName(name)));
  }
  const repeatsKey = at => page.rows.length > 1 && page.rows.every(row => row.cells[at] === row.key && row.key.length > 8);
  const shown = cells => cells.filter((_, at) => !repeatsKey(at));
  function line({ key, cells, links }) {
    const open = h("a", { href: href({ slot: query.slot, key }), "aria-label": `Open row ${key}` }, key || '""');
    const cell = (name, at) => h("td", null, Object.hasOwn(links, name) ? link(links[name], cells[at]) : valueText(name, cells[at]));
    return h("tr", null, h("td", null, page.is_log ? key : open), shown(page.columns.map(cell)));
  }
  return h("div", { class: page.is_log ? "wide rows log" : "wide rows", tabindex: 0, role: "region", "aria-label": "Rows" },
    h("table", null, h("thead", null, h("tr", null, ["_key", ...shown(page.columns)].map(heading))),
      h("tbody", null, page.rows.map(line))));
}

async function listView({ cursor, ...query }, problem) {
  let page;
  try {
    page = await send("list", { ...query, cursor, zone: ZONE });
  } catch (error) {
    if (problem || !query.filters.length || ![400, 422].includes(error.status)) throw error;
    query.filters.pop();
    history.replaceState(null, "", href(query));
    return listView(query, `The last filter was not applied: ${error.message}.`);
  }
  const advance = () => go({ ...query, cursor: page.cursor });
  const { slot, deleted } = query;
  return [
    h("div", { class: "row title" },
      h("h1", { title: page.type }, deleted ? [link({ slot }, slot), dim(" / "), "Deleted rows"] : slot),
      !deleted && page.is_versioned && link({ slot, deleted: true, sort: "_deleted_at", descending: true }, "Deleted rows"),
      !deleted && page.can_add && session.may_write && button("Add row", () => go({ slot, adding: true }), "")),
    searchTools(query, page),
    problem && notice("bad", problem),
    page.is_encrypted && h("p", { class: "dim" }, "This slot is encrypted, so only its keys are shown and searched."),
    page.has_stopped && notice("warn", `The scan stopped after ${rowCount(page.examined)}, and this list covers only those. `,
      button("Continue scan", advance)),
    rowTable(query, page),
    h("p", { class: "row" }, dim(page.rows.length ? `${rowCount(page.rows.length)} on this page` : "No rows."),
      cursor && button("First page", () => go(query), ""),
      page.cursor && !page.has_stopped && button("Next page", advance, "")),
    bulkWrites(page.bulk_writes),
  ];
}

// --- one row -------------------------------------------------------------------------------------

// An editor has an `element`, and a `value()` that is an input as `value_inputs.py` describes it.
// Its `context` has the `shapes` of the row's types, and says whether it `isLocked`.

function inputFor({ kind, choices }, text, isLocked) {
  let input;
  if (choices.length) {
    input = h("select", { disabled: isLocked }, [...new Set([...choices, text])].map(choice => option(choice)));
  } else if (/[\r\n]/.test(text) || text.length > 80) {
    const rows = Math.min(10, text.split("\n").length + Math.ceil(text.length / 70));
    input = h("textarea", { rows, readonly: isLocked, spellcheck: "false" });
  } else {
    const isDate = kind === "Date" && /^(\d{4}-\d\d-\d\d)?$/.test(text);
    input = h("input", { type: isDate ? "date" : "text", readonly: isLocked, autocomplete: "off" });
  }
  input.value = text;
  return input;
}

function scalarEditor(shape, stored, { isLocked }, name) {
  const input = inputFor(shape, stored ?? "", isLocked), hint = h("small", { class: "dim" });
  const initial = input.value;  // not `stored`, whose line breaks the browser has normalized
  function showHint() {
    const time = timeIn(name, input.value);
    if (input.matches("input") && input.value !== input.value.trim()) fill(hint, "This begins or ends with white space.");
    else fill(hint, isNaN(time) ? shape.kind === "DateTime" && "For example 2030-01-31T09:30:00Z" : localTime(time));
  }
  input.oninput = showHint;
  showHint();
  return { input, element: [input, hint], value: () => input.value === initial ? stored ?? "" : input.value };
}

function recordEditor({ fields }, stored, context) {
  const inputOf = field => stored ? (Object.hasOwn(stored, field.name) ? stored[field.name] : null) : field.input;
  const parts = fields.map(field => control({ ...field, input: inputOf(field) }, context));
  return { element: parts.map(({ element }) => element), value: () => Object.fromEntries(parts.map(({ name, value }) => [name, value()])) };
}

// Edit the items of a List, or the entries of a Map.
function collectionEditor({ kind, key, item }, stored, context, name) {
  const list = h("div", { class: "parts" }), values = new Map();
  function add(input) {
    const parts = kind === "list" ? [control({ name: "item", type: item, input }, context)]
      : [control({ name: "key", type: "String", label: context.shapes[key].label, input: input?.[0] ?? "" }, context),
        control({ name: "value", type: item, input: input?.[1] ?? null }, context)];
    const row = h("div", { class: "parts item" }, parts.map(({ element }) => element),
      !context.isLocked && button("Remove", () => { values.delete(row); row.remove(); }));
    values.set(row, () => kind === "list" ? parts[0].value() : parts.map(({ value }) => value()));
    list.append(row);
    return row;
  }
  for (const input of stored ?? []) add(input);
  return {
    element: [list, !context.isLocked && button(`Add to ${name}`, () => add(null).querySelector("input, select, textarea")?.focus())],
    value: () => [...values.values()].map(value => value()),
  };
}

// Edit a variant with its fields, or an untyped value with its type.
function alternativeEditor({ variants, types }, stored, context, name) {
  const options = variants ? Object.keys(variants).map(variant => option(variant)) : types.map(type => option(type, context.shapes[type].label));
  const choice = h("select", { "aria-label": `Type of ${name}`, disabled: context.isLocked }, !stored && option(""), options);
  const body = h("div", { class: "parts" });
  let chosen;
  choice.onchange = () => {
    if (!choice.value) return fill(body);  // a first choice would be endless for a type that contains itself
    const input = choice.value === stored?.[0] ? stored[1] : null;
    chosen = variants ? recordEditor({ fields: variants[choice.value] }, input, context) : control({ name: "content", type: choice.value, input }, context);
    fill(body, chosen.element);
  };
  if (stored) choice.value = stored[0];
  choice.onchange();
  return { element: [choice, body], value: () => choice.value ? [choice.value, chosen.value()] : null };
}

const NESTED_EDITORS = new Map([["record", recordEditor], ["list", collectionEditor], ["map", collectionEditor],
  ["variant", alternativeEditor], ["any", alternativeEditor]]);
let controlCount = 0;

// Return the labelled editor of a field or an item. One with a `lock` only shows its text.
function control(field, context) {
  const label = fieldName(field.name), id = `field-${++controlCount}`, isLocked = context.isLocked || !!field.lock;
  const shape = { ...context.shapes[field.type], ...field.lock && { kind: "String", choices: [] } };
  const nestedEditor = NESTED_EDITORS.get(shape.kind), problem = h("div", { class: "problem", id: `problem-${id}` });
  const absent = h("input", { type: "checkbox", "aria-label": `${label} is null`, checked: shape.optional && field.input === null, disabled: isLocked });
  let editor, target;
  if (nestedEditor) {
    target = h("div", { class: "parts nested", role: "group", "aria-label": label, tabindex: -1 });
    // The parts of a null are drawn on demand, since a type may contain itself.
    absent.onchange = () => {
      editor = absent.checked ? null : nestedEditor(shape, field.input, { ...context, isLocked }, label);
      fill(target, editor?.element);
    };
    absent.onchange();
  } else {
    editor = scalarEditor(shape, field.input, { isLocked }, field.name);
    target = editor.input;
    target.addEventListener("input", () => { absent.checked = shape.optional && shape.kind !== "String" && !target.value; });
    absent.onchange = () => { target.value = absent.checked ? "" : field.input ?? ""; target.oninput(); };
  }
  target.id = id;
  target.setAttribute("aria-describedby", problem.id);
  const value = () => absent.checked ? null : editor.value(), initial = JSON.stringify(value());
  return {
    name: field.name,
    value,
    isChanged: () => JSON.stringify(value()) !== initial,
    // An empty collection is a value, although nothing has been typed into it.
    isComplete: !!nestedEditor && !shape.optional,
    report(message) {
      fill(problem, message);
      target.setAttribute("aria-invalid", !!message);
    },
    element: h("div", { class: "field" },
      h("div", { class: "row" }, nestedEditor ? h("b", null, label) : h("label", { for: id }, label),
        h("small", { class: "dim", title: field.type }, field.label ?? shape.label),
        shape.optional && h("label", { class: "absent" }, absent, " null")),
      nestedEditor ? target : editor.element, field.lock && h("small", { class: "dim" }, sentence(field.lock)), problem),
  };
}

// Return the key that the texts of its components spell. A tuple is written as the node writes it.
function keyText(parts, texts) {
  const isBare = (text, at) => ["Int", "BigInt", "Bool"].includes(parts[at].kind) && /^(-?(0|[1-9]\d*)|true|false)$/.test(text.trim());
  return parts.length === 1 ? texts[0] : `[${texts.map((text, at) => isBare(text, at) ? text.trim() : JSON.stringify(text)).join(", ")}]`;
}

const lostRows = slots => slots.length > 0 && notice("warn",
  `Not versioned: ${[...new Set(slots)].join(", ")}. Rows there cannot be restored, nor can the rows that depend on them.`);

function confirmDeletion({ slot, key }, row, { effects, runs, run_count, unversioned }) {
  const effect = ([name, action, count]) => h("li", null,
    `${action === "deleted" ? "Deletes" : "Clears the reference in"} ${rowCount(count)} of ${name}`);
  const run = ({ workflow, id, step, is_of_row }) => h("li", null,
    h("a", { href: `${BASE}#${encodeURIComponent(id)}` }, `${workflow} ${id}`), ` is at step ${step}`,
    !is_of_row && dim(" (it has the same id, but may belong to another slot)"));
  const isAlone = effects.length === 1 && effects[0][2] === 1;
  const wayBack = !row.is_versioned ? notice("bad", "This cannot be undone.")
    : [h("p", null, "You can restore this row from Deleted rows", !isAlone && !unversioned.length && ", which undoes the other changes too", "."),
      lostRows(unversioned)];
  return ask(`Delete ${rowName(key, row.name)} from ${slot}?`, "Delete row", "danger", h("ul", null, effects.map(effect)), wayBack,
    runs.length > 0 && [
      notice("warn", "A row cannot be deleted while its workflow run is unfinished. First abort that on the dashboard."),
      h("ul", null, runs.map(run), run_count > runs.length && h("li", null, `and ${run_count - runs.length} more`)),
    ]);
}

// Show why a write has failed: in `alert`, and beside the controls at fault.
function showFailure(error, alert, controls, ...more) {
  const problems = new Map(Object.entries(error.fields ?? {}));
  document.querySelector(".notice.ok")?.remove();
  const { all, rows = [] } = error.in_the_way ?? {};
  const wayOut = ({ fields = [], ...target }) => h("div", null,
    link(target, target.slot, target.key !== undefined && ` ${target.key}`), fields.length > 0 && ` (${fields.join(", ")})`);
  fill(alert, error.status < 500 && "Nothing was changed. ", sentence(error.message), " ", all ? [
    rows.map(([key, name]) => h("div", null, link({ slot: all.slot, key }, rowName(key, name)))), link(all, "All of them"),
  ] : [error.links?.map(wayOut), more]);
  for (const { name, report } of controls) report(problems.get(name.replace(/^_key\[0]$/, "_key")));
  document.querySelector('[aria-invalid="true"]')?.focus();
}

async function newRowView({ slot }) {
  const blank = await send("new", { slot }), alert = notice("bad");
  const keyField = ({ label }, at, parts) => ({ name: parts.length === 1 ? "_key" : `_key[${at}]`, label, type: "String", input: blank.key ?? "" });
  const [keys, others] = [blank.key_parts.map(keyField), blank.fields].map(fields => fields.map(field => control(field, { shapes: blank.shapes })));
  const controls = edited = [...keys, ...others];
  async function add() {
    const target = { slot, key: keyText(blank.key_parts, keys.map(({ value }) => value())) };
    if (!target.key) throw Object.assign(new Error("the row has no key"), { fields: { _key: "a value is required" } });
    const entered = others.filter(({ isChanged, isComplete }) => isChanged() || isComplete);
    await sendChange("add", { ...target, fields: Object.fromEntries(entered.map(({ name, value }) => [name, value()])) });
    history.replaceState(null, "", href(target));
    await render("Added.");
  }
  return [
    h("h1", null, link({ slot }, slot), dim(" / "), "New row"),
    h("div", { class: "new" }, section("Fields",
      form({ class: "editor" }, () => add().catch(error => showFailure(error, alert, controls)),
        controls.map(({ element }) => element), alert, h("div", { class: "row" }, h("button", { class: "primary" }, "Add"))))),
  ];
}

// Describe the effects of a restore on rows other than the one of `slot` itself.
function otherRows(slot, effects) {
  const counts = effects.map(([name, , count]) => [name, name === slot ? count - 1 : count]);
  return counts.filter(([, count]) => count).map(([name, count]) => `${rowCount(count)} of ${name}`);
}

// Return a button that stores a row as it was before a change, and the place for its failure.
function restoreButton({ slot, key }, row, { id }, text, style) {
  const target = { slot, key, version: row.version, change: id }, alert = notice("bad");
  async function restore(children) {
    const { change, warning, effects, unversioned, earlier = {} } = await sendChange("restore", { ...target, children });
    if (row.fields && !change.fields.length) return render("The row has these values already, apart from any masked fields.");
    const others = otherRows(slot, effects), earlierRows = Object.entries(earlier).map(([name, count]) => `${rowCount(count)} of ${name}`);
    const withEarlier = h("input", { type: "checkbox" });
    const details = [!!warning && notice("warn", sentence(warning)), differences(change),
      others.length > 0 && h("ul", null, others.map(rows => h("li", null, `Also restores ${rows}`))),
      !row.fields && children !== "none" && lostRows(unversioned),
      earlierRows.length > 0 && h("label", null, withEarlier,
        ` Also restore what referred to it and was deleted by the same user in the hour before: ${earlierRows.join(", ")}`)];
    if (!await ask(`Restore ${rowName(key, row.name)} in ${slot}?`, "Restore", "primary", details)) return;
    const result = await sendChange("restore", { ...target, children: withEarlier.checked ? "earlier" : children, confirmed: true });
    const restored = otherRows(slot, result.effects);
    await render(restored.length ? `Restored, with ${new Intl.ListFormat("en-GB").format(restored)}.` : "Restored.", result.warning);
  }
  const restoring = children => () => restore(children).catch(report);
  const report = error => showFailure(error, alert, [], Object.entries(error.fields ?? {}).map(([name, problem]) => `${name}: ${problem}. `),
    !row.fields && (error.has_children || error.status === 413) && button("Restore only this row", restoring("none")));
  return id && !row.lock && h("div", { class: "restore" }, button(text, restoring("cascade"), style), alert);
}

function editor({ slot, key }, row) {
  const target = { slot, key, version: row.version }, alert = notice("bad");
  const controls = edited = row.fields.map(field => control(field, { shapes: row.shapes, isLocked: !!row.lock }));
  const report = error => showFailure(error, alert, controls,
    !Object.keys(error.fields ?? {}).length && !error.links && error.status !== 401 && button("Reload row", () => render()));
  async function save() {
    const changed = controls.filter(({ isChanged }) => isChanged()).map(({ name, value }) => [name, value()]);
    if (changed.length) await sendChange("save", { ...target, fields: Object.fromEntries(changed) });
    await render(changed.length ? "Saved." : "No field was changed.");
  }
  async function remove() {
    const preview = await sendChange("delete", target);
    if (!await confirmDeletion(target, row, preview)) return;
    await sendChange("delete", { ...target, confirmed: preview.effects });
    await render("Deleted.");
  }
  const actions = h("div", { class: "row actions" }, h("button", { class: "primary" }, "Save"),
    button("Delete", () => remove().catch(report), "danger"));
  return form({ class: "editor" }, () => save().catch(report),
    controls.map(({ element }) => element), alert, row.lock ? dim(sentence(row.lock)) : actions);
}

function differences({ action, fields, omitted }) {
  function difference([name, before, after]) {
    const values = [
      action !== "created" && h("del", { class: "bad" }, valueText(name, before)),
      action === "changed" && " → ",
      !["deleted", "replaced"].includes(action) && h("ins", { class: "ok" }, valueText(name, after)),
    ];
    return h("div", { class: "difference" }, h("code", null, fieldName(name)), " ", !omitted && values);
  }
  return [fields.map(difference), omitted && dim(`The values are not stored (${omitted}).`)];
}

function change(record, authors = {}, ...more) {
  const { at, by, via, action, rows } = record;
  const author = Object.hasOwn(authors, by) ? authors[by] : by;
  return h("li", null, h("b", { title: by }, author ?? (via ? "The program" : "Unknown user")),
    rows ? ` wrote ${rowCount(rows)}` : ` ${action} the row`,
    h("div", { class: "dim" }, localTime(at), via && ` · ${via}`), differences(record), more);
}

function historySection(target, row) {
  const item = record => change(record, row.authors, restoreButton(target, row, record, "Restore previous version"));
  const older = row.has_removed_history ? "Older changes have been removed. " : "Older changes are not shown. ";
  return section("History", h("ol", { class: "line" }, row.history.map(item)),
    dim(row.has_more_history ? older : !row.history.length && "No changes are recorded. ",
      row.history_complete_since && ["Changes before ", localTime(row.history_complete_since), " may have been removed. "],
      row.history_retention && `Changes are kept for ${duration(row.history_retention)}. `,
      !row.is_versioned && "This slot is not versioned, so only operators' changes appear here."));
}

function absentRow(target, row) {
  const [latest] = row.history;
  if (latest?.action !== "deleted") return dim("No row has this key.");
  return [dim("This row has been deleted."), restoreButton(target, row, latest, "Restore row", "primary")];
}

const bulkWrites = records => records.length > 0 && section("Bulk writes",
  h("p", { class: "dim" }, "These writes to the slot were counted, but not recorded row by row."),
  h("ol", { class: "line" }, records.map(record => change(record))));

function related(title, targets) {
  const item = ([path, target]) => h("li", null, path && dim(`${fieldName(path)} → `),
    link(target, target.slot, " ", target.key ?? `where ${filterText(target.filters[0])}`));
  return targets.length > 0 && section(title, h("ul", { class: "links" }, targets.map(item)));
}

function states(entities) {
  const item = ({ machine, state, id, is_of_row }) => h("li", null, dim(`${machine}: `),
    h("a", { href: `${BASE}#${encodeURIComponent(id)}` }, state),
    !is_of_row && dim(" (an entity with the same id, which may belong to another slot)"));
  return entities.length > 0 && section("State", h("ul", { class: "links" }, entities.map(item)));
}

async function rowView({ slot, key }, message, warning) {
  const row = await send("show", { slot, key });
  return [
    h("h1", null, link({ slot }, slot), dim(" / "), key),
    message && (warning ? notice("warn", message, " ", sentence(warning)) : notice("ok", message)),
    h("div", { class: "two" },
      h("div", null, section("Fields", row.fields ? editor({ slot, key }, row) : absentRow({ slot, key }, row))),
      h("div", null, row.fields && states(row.states), related("Refers to", Object.entries(row.parents)),
        row.fields && related("Referred to by", row.children.map(target => [null, target])),
        historySection({ slot, key }, row), bulkWrites(row.bulk_writes))),
  ];
}

// --- page ----------------------------------------------------------------------------------------

async function currentView(message, warning) {
  session ??= await send("slots");
  const target = currentTarget();
  document.title = `${target.slot ?? "Data"} · ${session.program}`;
  fill($("program"), session.program);
  showViewer(session);
  fill($("slots"), session.slots.map(slot =>
    h("a", { href: href({ slot }), "aria-current": slot === target.slot && "page" }, slot)));
  if (!target.slot) return h("h1", null, "This program has no slots");
  if (target.adding) return newRowView(target);
  return target.key === undefined ? listView(target) : rowView(target, message, warning);
}

async function render(message, warning) {
  const turn = ++renders, view = $("view");
  edited = [];
  view.setAttribute("aria-busy", true);
  // What was typed into the outgoing view would be lost.
  for (const element of view.querySelectorAll("input, select, textarea, button")) element.disabled = true;
  const content = await currentView(message, warning).catch(error => {
    if (!isDenial(error)) {
      return notice("bad", sentence(error.message), " ", button("Try again", () => render()));
    }
    session = null;
    fill($("slots"));
    fill($("user"));
    return loginForm(() => render());
  });
  if (turn !== renders) return;
  fill(view, content);
  view.setAttribute("aria-busy", false);
  view.focus();
  scrollTo(0, 0);
}

$("dashboard").href = BASE;
const hasEdits = () => edited.some(({ isChanged }) => isChanged());
onbeforeunload = event => { if (hasEdits()) event.preventDefault(); };
onhashchange = ({ oldURL }) => {
  if (hasEdits() && !confirm("Discard your changes?")) history.pushState(null, "", oldURL);
  else render();
};
if (/\/data\/*$/.test(location.pathname)) render();
else fill($("view"), loginForm());
