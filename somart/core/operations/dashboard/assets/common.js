"use strict";
// What the dashboard and the support page share. Users' data is always inserted as text, never as HTML.

const $ = id => document.getElementById(id);
const BASE = location.pathname.replace(/\/__soma(\/.*)?$/, "/__soma/");
const SVG_NAMES = ["svg", "g", "path", "rect", "text", "marker", "defs"];
const isPresent = value => value !== null && value !== undefined && value !== false;
const fill = (parent, ...children) => parent.replaceChildren(...children.flat(9).filter(isPresent));

function h(name, attributes, ...children) {
  const isDrawn = SVG_NAMES.includes(name);
  const element = isDrawn ? document.createElementNS("http://www.w3.org/2000/svg", name) : document.createElement(name);
  for (const [key, value] of Object.entries(attributes ?? {})) {
    if (typeof value === "function") element[key] = value;
    else if (isPresent(value)) element.setAttribute(key, value);
  }
  fill(element, children);
  return element;
}

function form(attributes, submit, ...children) {
  let isSubmitting = false;
  async function onsubmit(event) {
    event.preventDefault();
    if (isSubmitting) return;
    isSubmitting = true;
    try { await submit(); } finally { isSubmitting = false; }
  }
  return h("form", { ...attributes, onsubmit }, children);
}

const dim = (...children) => h("span", { class: "dim" }, children);
const code = text => h("code", null, String(text));
const button = (text, onclick, style = "small") => h("button", { type: "button", class: style, onclick }, text);
const notice = (level, ...children) => h("p", { class: `notice ${level}`, role: level === "bad" ? "alert" : "status" }, children);
const sentence = text => `${text[0].toUpperCase()}${text.slice(1)}.`;

// Return the content of a response, or throw an Error with its `status` and its further members.
async function request(path, body) {
  const options = body === undefined ? {} : { method: "POST", headers: { "Content-Type": "application/json" }, body };
  const response = await fetch(BASE + path, options).catch(() => { throw new Error("the node is not responding"); });
  if (response.ok) return response.json();
  const { error = `status ${response.status}`, ...more } = await response.json().catch(() => ({}));
  throw Object.assign(new Error(error), { ...more, status: response.status });
}

const isDenial = error => error.status === 401 || error.status === 403;

function loginForm(proceed = () => location.reload()) {
  const input = h("input", { id: "key", type: "password", autocomplete: "off", required: true }), alert = notice("bad");
  const report = error => fill(alert, error.status === 401 ? "This API key is not valid." : sentence(error.message));
  return h("section", { class: "login" }, h("h2", null, "Sign in as an operator"),
    h("p", null, "Enter an API key with the role ", code("operator"), " or ", code("operator_readonly"), ", as made by ",
      code("soma auth new"), ", or log in to the application as an operator."),
    alert, form(null, () => request("login", input.value).then(proceed, report),
      h("label", { for: "key" }, "API key"), input, h("button", { class: "primary" }, "Sign in")));
}

function showViewer({ user, may_write, has_login }) {
  const signOut = () => request("login", "").then(() => new BroadcastChannel(BASE).postMessage("out"), error => alert(sentence(error.message)));
  fill($("user"), user, user && !may_write && " (read-only)", " ", has_login && button("Sign out", signOut));
}

// Each tab follows a sign-out, since an open stream of events keeps the key with which it began.
const signOuts = Object.assign(new BroadcastChannel(BASE), { onmessage: () => location.reload() });
