// Text from users, the model and tools enters the page only as text nodes, never as HTML.
const $ = (selector) => document.querySelector(selector);
const LABELS = {
  thinking: "Thinking…",
  acting: "Running a tool…",
  asking: "This call needs your approval.",
  answered: "Done.",
  failed: "Failed.",
  stopped: "Stopped.",
};
let run, events;

const showError = (error) => ($("#error").textContent = error.message);

async function request(path, body) {
  const response = await fetch(path, body && { method: "POST", body: JSON.stringify(body) });
  const result = await response.json();
  if (!response.ok) throw new Error(result.error);
  return result;
}

function paragraph(className, textContent) {
  return Object.assign(document.createElement("p"), { className, textContent });
}

function show(latest) {
  run = latest;
  const paragraphs = run.messages.flatMap(({ role, content, tool_calls = [] }) => [
    paragraph(role, content),
    ...tool_calls.map((call) => paragraph("call", `${call.function.name} ${call.function.arguments}`)),
  ]);
  $("#messages").replaceChildren(...paragraphs);
  $("#state").textContent = LABELS[run.state];
  $("#error").textContent = run.error;
  $("#approve").hidden = $("#reject").hidden = run.state !== "asking";
  $("#stop").hidden = !["thinking", "acting", "asking"].includes(run.state);
}

// The stream replays from its start, so a reload in the middle of a response loses nothing.
function follow() {
  events?.close();
  $("#draft").replaceChildren();
  const id = encodeURIComponent(location.hash.slice(1));
  if (!id) return;
  const source = (events = new EventSource(`/events/${id}`));
  let draft = {};
  let loads = 0;

  async function refresh() {
    const load = ++loads;
    const latest = await request(`/runs/${id}`);
    if (load === loads && source === events) show(latest);
  }

  source.addEventListener("progress", (event) => {
    const { job, attempt, value } = JSON.parse(event.data);
    if (value.state) {
      if (value.state !== "stopped") $("#draft").replaceChildren();
      return refresh().catch(showError);
    }
    if (job === draft.job && attempt < draft.attempt) return;
    if (job !== draft.job || attempt > draft.attempt) $("#draft").replaceChildren(); // a retry starts over
    draft = { job, attempt };
    $("#draft").append(value.text);
  });
  source.addEventListener("connected", () => refresh().catch(showError));
  source.addEventListener("error", () => {
    if (source.readyState === EventSource.CLOSED) refresh().catch(showError);
  });
}

$("form").addEventListener("submit", (event) => {
  event.preventDefault();
  request("/runs", { prompt: $("input").value }).then(({ id }) => (location.hash = id), showError);
});
for (const action of ["approve", "reject", "stop"]) {
  $(`#${action}`).addEventListener("click", () => {
    request(`/${action}/${run.id}`, { call: run.call?.id }).catch(showError);
  });
}
addEventListener("hashchange", follow);
follow();
