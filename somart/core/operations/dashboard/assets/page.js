// The dashboard: renders each new `state` and updates only the DOM nodes that have changed.

const STALE_MS = 4000;
const SIGNS = { ok: "✔", warn: "▲", bad: "✖" };
let state = JSON.parse($("soma-state").textContent);
const viewer = JSON.parse($("soma-viewer").textContent);
let heard = Date.now();       // when the last update arrived
let newest = state;           // that update, which `state` follows unless the page is frozen
let frozen = null;            // when the update arrived that a frozen page shows
let entity = null;            // details of the displayed entity
let asked = "";
let jobs = null;              // the `handler` whose failing jobs are open, their `page`, and the last `retry`
let refreshing = null;        // since when the open entity and jobs are being read again
let fading = 0;               // the timer that clears the result of an operator action

// --- elements -----------------------------------------------------------------------------------

// Patch `old` to match `fresh`. Unchanged nodes are left alone, which preserves the selection, focus
// and scroll positions.
function match(old, fresh) {
  const mine = [...old.childNodes], theirs = [...fresh.childNodes];
  theirs.forEach((node, at) => {
    const here = mine[at];
    if (!here) old.append(node);
    else if (here.nodeType !== node.nodeType || here.nodeName !== node.nodeName) here.replaceWith(node);
    else if (node.nodeType === Node.TEXT_NODE) {
      if (here.data !== node.data) here.data = node.data;
    } else {
      for (const { name } of [...here.attributes]) if (!node.hasAttribute(name)) here.removeAttribute(name);
      for (const { name, value } of node.attributes)
        if (here.getAttribute(name) !== value) here.setAttribute(name, value);
      here.onclick = node.onclick;
      match(here, node);
    }
  });
  mine.slice(theirs.length).forEach(node => node.remove());
}

const put = (id, ...children) => match($(id), h("div", null, ...children));

// Update a panel, unless that could take selected text away. It is then marked as paused.
function panel(id, ...children) {
  const selection = getSelection(), element = $(id);
  const isSelected = !selection.isCollapsed && element.hasChildNodes() && selection.getRangeAt(0).intersectsNode(element);
  element.classList.toggle("paused", isSelected);
  if (!isSelected) put(id, ...children);
}

// --- formatting ----------------------------------------------------------------------------------

function span(ms) {
  const seconds = Math.max(0, Math.round(ms / 1000));
  if (seconds < 1) return ms >= 1 ? `${Math.round(ms)} ms` : "0 s";
  if (seconds < 90) return `${seconds} s`;
  if (seconds < 5400) return `${Math.round(seconds / 60)} min`;
  if (seconds < 172800) return `${Math.round(seconds / 3600)} h`;
  return `${Math.round(seconds / 86400)} days`;
}

function clock(at) {
  const time = new Date(at), day = 86400000;
  const hours = time.toLocaleTimeString("en-GB");
  if (Math.abs(state.now - at) < day / 2) return hours;
  return `${time.toLocaleDateString("en-GB", { day: "numeric", month: "short" })} ${hours}`;
}

const latency = seconds => seconds < 1 ? `${Number((seconds * 1000).toPrecision(2))} ms`
  : `${Number(seconds.toPrecision(2))} s`;
const number = value => value.toLocaleString("en-US");
const title = name => name.replace(/(\d+)ms/, (_, ms) => span(Number(ms)));
// A job stores the text that programs see, which wraps the message of a `fail`.
const reason = error => error.replace(/^require failed: (.*): constraint violated$/s, "$1");
const tag = (level, word) => h("span", { class: `tag ${level}` }, `${SIGNS[level]} ${word}`);
const link = id => button(String(id), () => show(id), "link");

// --- operator actions ----------------------------------------------------------------------------

function tell(message) {
  put("told", message);
  clearTimeout(fading);
  fading = setTimeout(() => put("told"), 15000);
}

// Send an action, and show its result. Throws if it is rejected.
async function act(deed) {
  const { done, count, watched } = await requestChange("act", JSON.stringify(deed));
  if (jobs && watched) {
    jobs.retry = { done, count, outcomes: new Map(watched.map(key => [key, { state: "pending" }])) };
    tell(null);
  } else tell(done);
  setFrozen(false);
}

async function steer(deed, question) {
  if (!confirm(question)) return;
  try {
    await act(deed).catch(error => deed.do === "end run" && error.violated ? endAnyway(deed, error.violated) : Promise.reject(error));
  } catch (error) { tell(sentence(error.message)); }
}

async function endAnyway(deed, rule) {
  const risk = h("p", null, `Ending ${deed.run} as ${deed.to} violates the ${rule}. You can first correct the data, under `,
    h("a", { href: `${BASE}data` }, "Data"), ". If you end the run anyway, no rule is checked, and the data stays in violation.");
  if (await ask("End the run despite a rule?", "End anyway", "danger", risk)) await act({ ...deed, skip_rules: true });
}

const action = (word, ...args) => viewer.may_write && button(word, () => steer(...args));

const listIn = text => text.split(",").map(item => item.trim()).filter(Boolean);

// A JavaScript number would round a large Int.
function exactNumber(text) {
  if (!/^-?(0|[1-9]\d*)(\.\d+)?$/.test(text)) throw new Error(`“${text}” is not a number`);
  return JSON.rawJSON(text);
}

function truth(text) {
  if (text !== "true" && text !== "false") throw new Error(`“${text}” is neither true nor false`);
  return text === "true";
}

const CLAIM_KINDS = {
  string: text => text, number: exactNumber, "true or false": truth,
  "list of strings": listIn, "list of numbers": text => listIn(text).map(exactNumber),
};

// Return the controls of a claim, and a function that adds it to `claims` unless it is empty.
function claimControls({ path, kind } = {}) {
  const name = h("input", { "aria-label": "Claim", placeholder: "Name", value: path?.join("."), readonly: !!path });
  const kinds = h("select", { "aria-label": "Type" }, Object.keys(CLAIM_KINDS).map(choice => option(choice)));
  const value = h("input", { "aria-label": path ? `Value of ${path.join(".")}` : "Value", placeholder: "Value" });
  kinds.value = kind ?? "string";
  function addTo(claims) {
    if (!value.value.trim()) return;
    const names = path ?? [name.value.trim()];
    if (!names[0]) throw new Error("a claim needs a name");
    const parent = names.slice(0, -1).reduce((outer, inner) => outer[inner] ??= Object.create(null), claims);
    parent[names.at(-1)] = CLAIM_KINDS[kinds.value](value.value.trim());
  }
  return { element: h("div", { class: "row claim" }, name, kinds, value), addTo };
}

// Ask for the new user of a run. Soma stores no accounts, so roles and claims must be stated.
function handOver(target, run) {
  const user = h("input", { required: true, autocomplete: "off" }), roles = h("input", { autocomplete: "off" });
  const controls = run.claims.map(claimControls), list = h("div", null, controls.map(({ element }) => element));
  const addClaim = () => { controls.push(claimControls()); list.append(controls.at(-1).element); };
  const alert = notice("bad"), heading = `Hand over ${target.run}`;
  async function send() {
    const claims = Object.create(null);
    for (const { addTo } of controls) addTo(claims);
    await act({ do: "hand over run", ...target, user: user.value.trim(), roles: listIn(roles.value), claims });
  }
  return showDialog(heading, (accept, cancel) => [h("h2", null, heading),
    form({ class: "stack" }, () => send().then(accept, error => fill(alert, sentence(error.message))),
      h("label", null, "User ", dim("(the id that policies see)"), user), h("label", null, "Roles ", dim("(separated by commas)"), roles),
      list, h("div", null, button("Add claim", addClaim)), alert,
      h("div", { class: "row actions" }, button("Cancel", cancel, ""), h("button", { class: "primary" }, "Hand over")))]);
}

// Return the button that pauses or resumes a timer or a handler's jobs.
function brake(cell, kind, what) {
  const name = kind === "timer" ? `${title(what)} of ${cell}` : `the jobs of ${what}`;
  return isPaused(cell, kind, what) ? action("Resume", { do: "resume", cell, kind, what }, `Resume ${name}?`)
    : action("Pause", { do: "pause", cell, kind, what }, `Pause ${name}?`);
}

const isPaused = (cell, kind, what) => state.paused.some(p => p.cell === cell && p.kind === kind && p.what === what);

// --- components ----------------------------------------------------------------------------------

function problem(one) {
  const place = one.at ? [", ", code(one.at)] : "";
  const callers = (one.callers ?? []).map(line => h("div", { class: "dim" }, code(line)));
  const since = (one.since ? `since ${clock(one.since)}` : "") + (one.last ? `, last at ${clock(one.last)}` : "");
  if (one.kind === "stuck") {
    const usual = one.usual ? ` (usual: ${span(one.usual)})` : "";
    const these = one.count === 1 ? "1 entity has" : `${many(one)} entities have`;
    return [tag(one.level, "stuck"), h("span", null, `${these} been `, h("b", null, one.state),
      ` for too long${usual}. Oldest: `, one.entities.map((late, at) => [at ? ", " : "", link(late.id),
        ` ${span(state.now - late.since)}`])), dim(since)];
  }
  if (one.kind === "node") {
    const waiting = one.count ? `; ${number(one.count)} writes waiting` : "";
    const how = one.level === "bad" ? " cannot be reached" : one.unready ? ` is not ready: ${one.unready}` : " is lagging";
    return [tag(one.level, "node"), h("span", null, h("b", null, one.node), how + waiting), dim(since)];
  }
  if (one.kind === "migration" || one.kind === "loop") return [tag(one.level, "failed"), h("span", null, one.message), dim(since)];
  if (one.kind === "waiting") {
    const parts = one.message.split("`").map((part, at) => at % 2 ? code(part) : part);
    return [tag(one.level, "waiting"), h("span", null, parts), dim(since)];
  }
  if (one.kind === "rule") return [tag(one.level, "data"), h("span", null, one.message), dim(since)];
  if (one.kind === "paused") {
    const name = one.of === "timer" ? ["The timer ", code(`${one.cell}.${title(one.what)}`)] : ["The queue ", code(one.what)];
    return [tag(one.level, "paused"), h("span", null, name, ` was paused by ${one.by} `,
      brake(one.cell, one.of, one.what)), dim(since)];
  }
  if (one.kind === "call") {
    const name = `${one.cell}.${one.handler}`, what = one.stopped ? " is in the dead-letter queue: "
      : one.calls.some(call => call.tried) ? " failed and will be retried: " : " cannot run: ";
    const runs = [...new Set(one.calls.map(call => call.run).filter(isPresent))], unlisted = one.count - one.calls.length;
    const hasFailed = one.stopped || one.calls.some(call => call.tried);
    const steps = [runs.map(run => [" ", link(run)]),
      runs.length > 0 && unlisted > 0 && ` and ${many({ ...one, count: unlisted })} more`,
      hasFailed && [" ", button("Show jobs", () => showJobs(name))],
      !one.stopped && [" ", brake(one.stored_by, "calls", one.calls[0]?.queue ?? name)]];
    return [tag(one.level, "job"), h("span", null, code(name), what, h("b", null, reason(one.message)), place, callers, steps),
      dim(`${many(one)} ${one.count === 1 ? "job" : "jobs"} ${since}`)];
  }
  const word = one.kind === "timer" ? "timer" : "errors";
  const said = one.level === "bad" ? " fails: " : " rejects calls: ";
  return [tag(one.level, word), h("span", null, code(`${one.cell}.${title(one.handler)}`), one.route && ` (${one.route})`, said,
    h("b", null, one.message), place, one.nodes.length ? ` on ${one.nodes.join(", ")}` : "",
    one.kind === "timer" ? [" ", brake(one.cell, "timer", one.handler)] : "", callers),
  dim(one.count === 1 ? `at ${clock(one.since)}` : `${number(one.count)} times ${since}`)];
}

// The states that a node reports for a retried job, with their levels and words.
const OUTCOMES = {
  succeeded: ["ok", () => "succeeded"],
  pending: ["warn", () => "not finished yet"],
  "failed again": ["bad", () => "failed again"],
  "given up": ["bad", ({ status }) => `failed${status ? ` with status ${status}` : ""}, and the program has given up`],
  deleted: ["warn", ({ by }) => `deleted by ${by}`],
  cancelled: ["warn", () => "cancelled by the program"],
  unknown: ["warn", () => "gone without a recorded outcome"],
};
const OPEN_STATES = ["pending", "failed again", "unknown"];
const OUTCOMES_PER_REQUEST = 100;

function retryReport({ done, count, outcomes }) {
  if (!count) return notice("warn", `Nothing was retried. ${done}`);
  const parts = [], levels = new Set();
  for (const [name, [level, words]] of Object.entries(OUTCOMES)) {
    for (const [text, alike] of Map.groupBy([...outcomes.values()].filter(outcome => outcome.state === name), words)) {
      parts.push(`${number(alike.length)} ${text}`);
      levels.add(level);
    }
  }
  if (count > outcomes.size) {
    parts.push(`${number(count - outcomes.size)} not followed`);
    levels.add("warn");
  }
  return notice(["bad", "warn", "ok"].find(level => levels.has(level)), `Retried ${number(count)}: ${parts.join(", ")}.`);
}

function failingJob(job) {
  const isDead = job.state === "stopped", isWaiting = job.state === "waiting" && job.due > state.now;
  const status = isDead ? tag("bad", "dead letter") : tag("warn", job.state === "running" ? "running" : "retrying");
  const details = [`enqueued ${clock(job.stored)}`, `tried ${job.tried} ${job.tried === 1 ? "time" : "times"}`,
    isWaiting && `next in ${span(job.due - state.now)}`, `id ${job.key}`];
  return h("li", null, status, h("span", null, code(job.call), job.run !== undefined && [" ", link(job.run)],
    h("div", null, reason(job.error)), h("div", { class: "dim" }, details.filter(Boolean).join(" · "))),
  h("span", { class: "row" }, isWaiting && action("Try now", { do: "hurry", key: job.key }, `Try ${job.call} now? The attempt counts.`),
    isDead && action("Retry", { do: "retry", key: job.key }, `Retry ${job.call}?`),
    isDead && job.run === undefined && action("Delete", { do: "drop", key: job.key }, `Delete the job ${job.call}? This cannot be undone.`)));
}

function failingJobs({ handler, skip, page, retry, problem }) {
  const count = length => number(length) + (page.partial ? "+" : "");
  const total = page.dead.length + page.retrying.length, end = skip + page.jobs.length;
  return h("section", { "aria-label": "Failing jobs" }, h("h2", null, "Failing jobs of ", code(handler), ` (${count(total)})`),
    h("div", null, problem && notice("bad", `This list is out of date: ${problem}.`), retry && retryReport(retry)),
    h("ul", { class: "todo jobs" }, page.jobs.map(failingJob)),
    h("p", { class: "row" },
      page.dead.length > 1 && action("Retry all", { do: "retry", handler }, `Retry ${count(page.dead.length)} dead letters of ${handler}?`),
      page.retrying.length > 1 && action("Try all now", { do: "hurry", handler },
        `Try ${count(page.retrying.length)} jobs of ${handler} now? The attempts count.`),
      skip > 0 && button("Previous", () => showJobs(handler, skip - page.page_size)),
      end < total && button("Next", () => showJobs(handler, end)),
      button("Close", () => { jobs = null; draw(); })));
}

async function showJobs(handler, skip = 0) {
  jobs = { ...(jobs?.handler === handler && jobs), handler, skip };
  await loadJobs(jobs);
  $("jobs").scrollIntoView({ block: "nearest" });
}

async function loadJobs(view) {
  const { handler, skip, retry } = view;
  try {
    const open = [...retry?.outcomes ?? []].filter(([, outcome]) => OPEN_STATES.includes(outcome.state)).map(([key]) => key);
    for (let at = 0; at < open.length; at += OUTCOMES_PER_REQUEST) {
      const { outcomes } = await request(`jobs?${new URLSearchParams({ outcomes: open.slice(at, at + OUTCOMES_PER_REQUEST) })}`);
      for (const [key, outcome] of Object.entries(outcomes)) retry.outcomes.set(key, outcome);
    }
    const page = await request(`jobs?${new URLSearchParams({ handler, skip })}`);
    if (skip > 0 && !page.jobs.length) return loadJobs(Object.assign(view, { skip: 0 }));
    Object.assign(view, { page, problem: null });
  } catch (error) {
    if (view.page) view.problem = error.message;
    else tell(sentence(error.message));
  }
  draw();
}

function deploy({ phase, version, detail, versions }) {
  if (!phase || phase === "complete") return null;
  return h("section", { "aria-label": "Deploy" }, h("h2", null, "Deploy"),
    h("p", null, tag("warn", phase), " This node runs version ", code(version), ". ",
      detail ? `${detail[0].toUpperCase()}${detail.slice(1)}.`.split("`").map((part, at) => at % 2 ? code(part) : part) : null),
    Object.entries(versions).map(([name, nodes]) => h("p", null, code(name), " ", nodes.length ? nodes.join(", ") : dim("no nodes"))));
}

function migration(one) {
  const name = `Migration ${one.number} of ${one.cell}`;
  const text = one.phase === "failed" ? "stopped until the row is fixed" : one.text;
  return h("section", { "aria-label": name }, h("h2", null, name),
    one.total ? h("progress", { max: one.total, value: one.rows, "aria-label": one.phase }) : null,
    h("p", null, `${text[0].toUpperCase()}${text.slice(1)}. `,
      dim(one.rollback ? "A rollback to the previous version is still possible." : "Earlier versions can no longer run.")));
}

function rules(all) {
  const levels = { holds: "ok", violated: "bad" };
  const sign = one => one.state === "validated" ? dim(one.state) : tag(levels[one.state] || "warn", one.state);
  return h("section", { "aria-label": "Rules" }, h("h2", null, "Rules"), h("table", null, h("tbody", null, all.map(one =>
    h("tr", null, h("td", null, sign(one)), h("td", null, code(one.title), h("div", null, dim(one.text))))))));
}

// Draw a state machine, with its states in layers by distance from the initial state.
// The layers run from left to right, or from top to bottom if they would have to shrink too much.
function drawing(life) {
  const depth = { [life.initial]: 0 }, rows = {}, places = {};
  for (let more = true; more;) {
    more = false;
    for (const [from, to] of life.arrows)
      if (from in depth && !(to in depth)) { depth[to] = depth[from] + 1; more = true; }
  }
  const widest = Math.max(...life.states.map(one => one.name.length));
  const wide = Math.max(104, widest * 8 + 24), gap = 56;
  for (const one of life.states) {
    const layer = depth[one.name] ?? 1;
    places[one.name] = { layer, row: rows[layer] = (rows[layer] ?? -1) + 1 };
  }
  const layers = Math.max(...Object.keys(rows)) + 1, most = Math.max(...Object.values(rows)) + 1;
  const down = layers * (wide + gap) > 820 && most < layers;
  // `u` runs from layer to layer, and `v` within a layer. `du` and `dv` are the size of a box.
  const point = (u, v) => down ? [v, u] : [u, v], [du, dv] = point(wide, 54), step = du + (down ? 32 : gap);
  for (const place of Object.values(places))
    [place.x, place.y] = point(place.u = 8 + place.layer * step, place.v = 10 + place.row * (dv + 22));
  const low = most * (dv + 22) - 12;
  let back = 0;
  const arrows = life.arrows.filter(([from]) => from !== "*").map(([from, to]) => {
    const a = places[from], b = places[to], u = a.u + du, av = a.v + dv / 2, bv = b.v + dv / 2;
    if (b.u > a.u) return [[u, av], [(u + b.u) / 2, av], [(u + b.u) / 2, bv], [b.u - 2, bv]];
    if (b.u === a.u) return [[u, av + 7], [u + 30, av + 7], [u + 30, bv - 7], [u + 2, bv - 7]];
    // A backward transition stays in the gaps between layers, so that no box hides it.
    const start = [a.u, av + 16], end = [b.u + du + 2, bv + 16], out = a.u - (step - du) / 2, into = b.u + (step + du) / 2;
    if (a.layer === b.layer + 1) return [start, [out, start[1]], [out, end[1]], end];
    const beyond = low + 14 + 9 * back++;  // past all boxes
    return [start, [out - 10, start[1]], [out + 10, beyond], [out - 16, beyond],
      [out - 16, beyond], [into + 16, beyond], [into + 16, beyond], [into - 10, beyond], [into + 10, end[1]], end];
  }).map(([start, ...curve]) => `M${point(...start)}C${curve.map(one => point(...one)).join(" ")}`);
  const boxes = life.states.map(one => {
    const { x, y } = places[one.name], late = one.late ? `▲ ${number(one.late)} late`
      : one.oldest ? `oldest ${span(state.now - one.oldest.since)}` : "";
    const from = x + 16 + String(number(one.count)).length * 11;
    return [h("rect", { class: one.late ? "box hot" : "box", x, y, width: wide, height: 54, rx: 8 }),
      h("text", { class: "num", x: x + 12, y: y + 24 }, many(one)),
      h("text", { class: "sub", x: from, y: y + 23 }, late.length * 6 + from - x > wide ? "" : late),
      h("text", { x: x + 12, y: y + 43 }, one.name)];
  });
  const head = `head-${life.cell}-${life.name}`.replace(/[^\w-]/g, "-");
  const [right, height] = point(layers * step + 8, low + 16 + back * 9);
  const words = life.states.map(counted).join(", ");
  return h("svg", { viewBox: `0 0 ${right} ${height}`, width: right, height, role: "img", "aria-label": words },
    h("defs", null, h("marker", { id: head, viewBox: "0 0 8 8", refX: 8, refY: 4, markerWidth: 7,
      markerHeight: 7, orient: "auto" }, h("path", { d: "M0 0 8 4 0 8" }))),
    arrows.map(d => h("path", { d, "marker-end": `url(#${head})` })), boxes);
}

const many = one => number(one.count) + (one.at_least ? "+" : "");
const counted = one => `${many(one)} ${one.name}` + (one.late ? `, ${number(one.late)} of them late` : "");

function lifecycle(life) {
  const name = `${life.cell}, ${life.name}`;
  const any = life.arrows.filter(([from]) => from === "*").map(([, to]) => to);
  return h("section", { "aria-label": `States: ${name}` },
    h("h2", null, `${name} `, dim(`${number(life.total)} total`)),
    h("ul", { class: "states" }, life.states.map(one => h("li", null,
      one.late ? tag("warn", counted(one)) : counted(one)))),
    h("div", { class: "wide drawn", tabindex: 0, role: "region", "aria-label": `${name}, diagram` }, drawing(life)),
    life.workflow ? life.states.filter(one => one.oldest).map(one =>
      h("p", null, "Oldest run in ", h("b", null, one.name), ": ", link(one.oldest.id))) : null,
    any.length ? h("p", { class: "dim" }, "From any state: ", any.join(", ")) : null);
}

const callsHeading = text => h("h2", null, `${text}, last 5 min`, state.nodes.length > 1 ? dim(` on ${state.node}`) : "");

// Summarize the calls of all handlers. Quantiles cannot be added up, so the slowest handler is named.
function traffic(handlers) {
  const total = field => handlers.reduce((sum, handler) => sum + handler[field], 0);
  const calls = total("calls"), failed = total("failed"), rejected = total("refused");
  if (!calls) return h("p", { class: "dim" }, "No calls.");
  const share = count => `${Number((100 * count / calls).toPrecision(3))}%`;
  const slowest = handlers.reduce((a, b) => b.p99 > a.p99 ? b : a);
  const figure = (name, value, detail) =>
    h("div", null, h("dt", { class: "dim" }, name), h("dd", null, h("b", null, value), " ", dim(detail)));
  return h("dl", { class: "figures" },
    figure("Failed", failed ? tag("bad", number(failed)) : "0", share(failed)),
    figure("Rejected", number(rejected), share(rejected)),
    figure("Slowest p99", latency(slowest.p99), code(`${slowest.cell}.${title(slowest.handler)}`)),
    figure("Calls", number(calls), `${Number(total("rate").toPrecision(2))} per s`));
}

function call(one) {
  const paused = isPaused(one.cell, "timer", one.handler);
  const steps = one.timer ? [" ", brake(one.cell, "timer", one.handler)] : "";
  const mean = total => number(one.calls ? Number((total / one.calls).toPrecision(2)) : 0);
  const failed = one.failed ? h("span", { class: "tag bad" }, `${SIGNS.bad} ${number(one.failed)}`) : "0";
  return h("tr", null, h("td", null, code(`${one.cell}.${title(one.handler)}`), paused ? " paused" : "", steps),
    h("td", { class: "n" }, Number(one.rate.toPrecision(2))),
    h("td", { class: "n" }, latency(one.p50)), h("td", { class: "n" }, latency(one.p99)),
    h("td", { class: "n hide" }, mean(one.rows_read)), h("td", { class: "n hide" }, mean(one.round_trips)),
    h("td", { class: "n hide" }, number(one.refused)), h("td", { class: "n" }, failed));
}

function contention(one) {
  const slots = Object.entries(one.conflicts).filter(([slot]) => slot).sort((a, b) => b[1] - a[1]);
  return h("p", null, code(`${one.cell}.${title(one.handler)}`),
    ` was rerun ${number(one.reruns)} time${one.reruns === 1 ? "" : "s"} in ${number(one.total)} calls`,
    slots.map(([slot, count], at) => [at ? ", " : ", with conflicts on ", code(slot), ` (${number(count)})`]).flat(), ".");
}

function node(one) {
  const builds = new Set(state.nodes.map(other => other.build).filter(Boolean));
  const here = one.status === "alive", level = here ? "ok" : one.status === "left" ? "warn" : "bad";
  return h("tr", null, h("td", null, code(one.id), one.id === state.leader ? dim(" leader") : "",
    builds.size > 1 && one.build ? dim(` build ${one.build}`) : "",
    one.time_zones && one.time_zones !== state.time_zones ? dim(` time zones ${one.time_zones}`) : ""),
    h("td", null, tag(level, here ? one.ring : one.status)),
    h("td", { class: "n" }, number(one.outbox || 0)),
    h("td", { class: "hide" }, one.lag_ms ? span(one.lag_ms) : ""));
}

function shards() {
  const total = state.shards.reduce((sum, one) => sum + one.rows, 0);
  const percent = share => `${(100 * share).toFixed(1)}%`;
  const row = one => h("tr", null, h("td", { title: one.database }, code(one.name)),
    h("td", { title: one.problem }, one.problem ? tag("bad", "unavailable") : tag("ok", "available")),
    h("td", { class: "n" }, percent(one.share), one.target_share === one.share ? "" : ` → ${percent(one.target_share)}`),
    h("td", { class: "n" }, number(one.rows), total ? dim(` ${percent(one.rows / total)}`) : ""));
  return [h("h2", null, "Shards"), h("table", null, h("thead", null, h("tr", null,
    h("th", null, "shard"), h("th", null, "state"), h("th", { class: "n" }, "ring"), h("th", { class: "n" }, "rows"))),
  h("tbody", null, state.shards.map(row))),
  h("p", null, state.commits ? `${percent(state.cross_shard_commits / state.commits)} of this node's ${number(state.commits)} commits spanned shards.`
    : "This node has not committed yet.")];
}

// Return the steps of a workflow's run, oldest first, with its failures, actions and variables.
function timeline(one) {
  const { run, history } = one, target = { cell: one.cell, workflow: one.lifecycle, run: one.id };
  const failure = ({ error, attempts, retry_at }) => h("div", null, tag(retry_at ? "warn" : "bad", `attempt ${attempts} failed`),
    ` ${reason(error)}`, retry_at ? dim(`; next in ${span(retry_at - state.now)}`) : null);
  const entry = (step, at) => {
    const next = history[at + 1];
    const cause = step.handler === "by hand" ? `by ${step.by}` : step.reason ?? (step.handler && `by ${title(step.handler)}`);
    const details = [clock(step.at), step.line && `${next ? "took" : "for"} ${span((next?.at ?? state.now) - step.at)}`,
      step.line && `line ${step.line}`, cause];
    return h("li", null, next ? step.state : h("b", null, step.state), step.undo ? " (undo) " : " ",
      dim(details.filter(Boolean).join(" · ")), (step.failures ?? []).map(error => h("div", null, reason(error))),
      next ? null : run.failures.map(failure));
  };
  const actions = { retry: ["Retry run", `Retry ${one.state} of ${one.id}?`],
    hurry: ["Try now", `Try ${one.state} of ${one.id} now?`], abort: ["Abort run", `Abort ${one.id} and undo its steps? It cannot be resumed.`] };
  return h("div", null, h("p", null, "Run ", code(one.id), " of ", code(`${one.cell}.${one.lifecycle}`), ": ", h("b", null, one.state), " ",
    run.user ? dim(`as ${run.user} `) : null,
    run.parked ? tag("bad", "parked") : run.aborting ? tag("warn", "aborting") : null),
  h("ol", { class: "line", "aria-label": "Timeline" }, history.map(entry)),
  h("p", { class: "row" }, run.actions.map(name => action(actions[name][0], { do: `${name} run`, ...target }, actions[name][1])),
    run.user !== undefined && viewer.may_write && button("Hand over", () => handOver(target, run)),
    run.ends.map(to => action(`End as ${to}`, { do: "end run", to, ...target }, `End ${one.id} as ${to}? Nothing more is undone.`))),
  Object.keys(run.variables).length ? [h("h3", null, "Variables"),
    h("pre", null, Object.entries(run.variables).map(pair => pair.join(" = ")).join("\n"))] : null,
  slotValues(one));
}

const slotValues = one => Object.entries(one.data || {}).map(([name, value]) => [h("h3", null, name), h("pre", null, value)]);

function portrait(one) {
  if (one.run) return timeline(one);
  const steps = one.history || [];
  return h("div", null, h("p", null, code(one.id), " ",
    one.state ? [h("b", null, one.state), one.since ? ` for ${span(state.now - one.since)}` : ""] : "",
    dim(` in ${one.cell}`)),
  steps.length ? h("ol", { class: "line" }, [...steps].reverse().map((step, at) => h("li", null,
    at ? step.state : h("b", null, step.state), ` ${clock(step.at)} `,
    dim(step.handler === "by hand" ? "manual transition" : step.handler ? ["by ", code(title(step.handler))] : "", step.by ? ` for ${step.by}` : "",
      step.node ? ` on ${step.node}` : ""))))
    : one.state ? h("p", { class: "dim" }, "No history is stored.") : null,
  viewer.may_write && one.may_go?.length ? h("p", { class: "row" }, "Transition to: ", one.may_go.map(to => action(to,
    { do: "move", cell: one.cell, lifecycle: one.lifecycle, entity: one.id, to },
    `Move ${one.id} from ${one.state} to ${to}?`))) : null,
  slotValues(one));
}

// --- page ----------------------------------------------------------------------------------------

function draw() {
  const { verdict, attention } = state, count = attention.length;
  const problems = count ? `${count} problem${count > 1 ? "s" : ""}` : verdict.word;
  const isGone = Date.now() - heard > STALE_MS, isStale = !!frozen || isGone, age = span(Date.now() - (frozen ?? heard));
  const { level, word, text } = !isStale ? verdict : frozen ? { level: "warn", word: "Frozen", text: `This page is ${age} old.` }
    : { level: "bad", word: "No response", text: `The node has sent nothing for ${age}, and may be down. All below is that old.` };
  document.title = `${SIGNS[level]} ${isStale ? word.toLowerCase() : level === "bad" ? word : problems} · ${state.program}`;
  document.body.classList.toggle("stale", isStale);
  $("verdict").className = `verdict ${level}`;
  put("verdict", h("strong", null, `${SIGNS[level]} ${word}.`), ` ${text}`);
  panel("jobs", jobs?.page && failingJobs(jobs));
  panel("traffic", callsHeading("Errors and latency"), traffic(state.calls));
  panel("todo", h("h2", null, `Needs attention (${count})`), count
    ? h("ul", { class: "todo" }, attention.map(one => h("li", null, problem(one))))
    : h("p", { class: "dim" }, "Nothing."),
  state.unheard.length ? h("p", { class: "dim" }, `Errors on ${state.unheard.join(", ")} are unavailable.`) : null);
  panel("migrations", deploy(state.deploy), state.migrations.map(migration));
  panel("rules", state.rules.length ? rules(state.rules) : null);
  panel("lives", state.lifecycles.map(lifecycle));
  const columns = ["handler", "per s", "p50", "p99", "rows", "trips", "rejected", "failed"];
  panel("calls", callsHeading("Calls"), h("div", { class: "wide", tabindex: 0, role: "region",
    "aria-label": "Calls by handler" }, h("table", null, h("thead", null, h("tr", null, columns.map((word, at) =>
    h("th", { class: at >= 4 && at <= 6 ? "n hide" : at ? "n" : null }, word)))),
  h("tbody", null, [...state.calls].sort((a, b) => b.failed - a.failed || b.rate - a.rate).map(call)))),
  h("p", { class: "dim hide" }, "Rows read and round trips are averages per call."),
  state.calls.filter(one => one.reruns).sort((a, b) => b.reruns - a.reruns).map(contention),
  state.queues.map(one => h("p", { class: "row" }, "Jobs of ", code(one.what),
    isPaused(one.cell, "calls", one.what) ? " paused" : "", brake(one.cell, "calls", one.what))),
  state.stored.waiting ? h("p", null, state.stored.waiting === 1 ? "1 job pending." : `${number(state.stored.waiting)} jobs pending.`) : null);
  panel("nodes", h("h2", null, "Nodes ", dim(state.phase || "")), h("table", null, h("thead", null, h("tr", null,
    h("th", null, "node"), h("th", null, "state"), h("th", { class: "n" }, "unsent"),
    h("th", { class: "hide" }, "lag"))), h("tbody", null, state.nodes.map(node))),
  h("p", { class: "dim" }, `Time zones: ${state.time_zones}`));
  document.getElementById("shards").hidden = !state.shards;
  if (state.shards) panel("shards", ...shards());
  panel("changes", h("h2", null, "Recent changes"), h("ol", { class: "line" }, state.changes.map(one =>
    h("li", null, h("b", null, clock(one.at)), ` ${one.what.replace(/\b(every|after) \d+ms/, title)}`))));
  panel("proofs", h("span", { class: `tag ${state.proofs.level}` }, SIGNS[state.proofs.level]), ` ${state.proofs.text}`);
  if (entity) panel("entity", entity.length ? entity.map(portrait) : h("p", null, "No entity has the id ", code(asked), "."));
  const hasPaused = !!document.querySelector(".paused");
  $("live").className = isStale || hasPaused ? "live old" : "live";
  put("age", frozen ? `frozen, ${age} old` : isGone ? `no response, ${age} old` : hasPaused ? "paused where text is selected" : "live");
}

// Show an entity. `moves` scrolls it into view; `live` marks a background refresh.
async function show(id, moves = true, live = false) {
  asked = id;
  if (moves || !(entity || live)) $("find").value = id;  // otherwise the user may be typing another id
  try {
    const { found } = await request(`entity/${encodeURIComponent(id)}`);
    if (asked !== id || (live && frozen)) return;
    entity = found;
    put("unknown");
  } catch (error) {
    entity = null;
    put("entity");
    put("unknown", sentence(error.message));
  }
  draw();
  if (moves) { history.replaceState(null, "", `#${encodeURIComponent(id)}`); $("one").scrollIntoView({ block: "nearest" }); }
}

// Show the newest state, and read again what the operator has opened.
async function refresh() {
  if (frozen) return;
  state = newest;
  draw();
  if (refreshing) {
    if (Date.now() - refreshing < STALE_MS) return;
    if (jobs) jobs.problem = "the node is slow to send it";
    if (entity) put("unknown", "This entity is out of date: the node is slow to send it.");
    return;
  }
  refreshing = Date.now();
  await Promise.all([asked && show(asked, false, true), jobs && loadJobs(jobs)]);
  refreshing = null;
}

function setFrozen(isFrozen) {
  frozen = isFrozen ? heard : null;
  $("hold").setAttribute("aria-pressed", isFrozen);
  $("hold").textContent = isFrozen ? "Unfreeze" : "Freeze";
  if (isFrozen) draw();
  else refresh();
}

function listen() {
  const feed = new EventSource(`${BASE}events`);
  feed.onmessage = event => {
    heard = Date.now();
    newest = JSON.parse(event.data);
    refresh();
  };
  feed.onerror = () => {  // the browser reconnects by itself, except after an error response
    if (feed.readyState !== EventSource.CLOSED) return;
    feed.close();
    request("state").catch(error => isDenial(error) && location.reload());  // the login has ended
    setTimeout(listen, 1000);
  };
}

$("hold").onclick = () => setFrozen(!frozen);
// A click on a button keeps the selection, whose panel would then hide the button's result.
document.querySelector("main").addEventListener("click", event => {
  if (event.target.matches("button") && !getSelection().isCollapsed) getSelection().removeAllRanges();
}, true);
$("data").href = `${BASE}data`;
showViewer(viewer);
if (viewer.user && !viewer.has_login) request("rows", '{"do": "slots"}').then(showViewer, () => {});  // which has their name
if (!viewer.user) $("user").append(" ", button("Sign in to act", () => { fill($("login"), loginForm()); $("key")?.focus(); }));
$("search").onsubmit = event => { event.preventDefault(); if ($("find").value) show($("find").value.trim()); };
draw();
listen();
setInterval(() => (frozen || Date.now() - heard > STALE_MS) && draw(), 1000);
onhashchange = () => location.hash.length > 1 && show(decodeURIComponent(location.hash.slice(1)));
if (location.hash.length > 1) show(decodeURIComponent(location.hash.slice(1)), false);
