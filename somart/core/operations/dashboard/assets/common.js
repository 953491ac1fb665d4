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

// Return a function that ignores calls while an earlier one is in progress, as in a double click.
function oneAtATime(action) {
  let isBusy = false;
  return async () => {
    if (isBusy) return;
    isBusy = true;
    try { await action(); } finally { isBusy = false; }
  };
}

function form(attributes, submit, ...children) {
  const submitOnce = oneAtATime(submit);
  return h("form", { ...attributes, onsubmit: event => { event.preventDefault(); submitOnce(); } }, children);
}

const dim = (...children) => h("span", { class: "dim" }, children);
const code = text => h("code", null, String(text));
const button = (text, onclick, style = "small") => h("button", { type: "button", class: style, onclick: oneAtATime(onclick) }, text);
const option = (value, text = value) => h("option", { value }, text);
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

// Show a modal dialog, and return whether it was accepted. `content` gets the functions that close it.
function showDialog(title, content) {
  const dialog = h("dialog", { "aria-label": title });
  fill(dialog, content(() => dialog.close("yes"), () => dialog.close()));
  // The second half of the double click that has opened it must not press one of its buttons.
  dialog.addEventListener("click", event => {
    if (event.detail > 1 && event.target.matches("button")) { event.preventDefault(); event.stopPropagation(); }
  }, true);
  document.querySelector("main").append(dialog);
  dialog.showModal();
  return new Promise(resolve => {
    dialog.onclose = () => { dialog.remove(); resolve(dialog.returnValue === "yes"); };
  });
}

// Return whether the operator has pressed the button `action`.
const ask = (question, action, style, ...details) => showDialog(question, (accept, cancel) => [h("h2", null, question), details,
  h("div", { class: "row actions" }, button("Cancel", cancel, ""), button(action, accept, style))]);

function loginForm(proceed = () => location.reload()) {
  const panel = (...children) => h("section", { class: "login" }, h("h2", null, "Sign in as an operator"), children);
  if (document.body.dataset.login !== "key") {
    return panel(h("p", null, "Log in to the application, in another tab, as a user with the role ", code("soma:operator"), "."),
      h("p", { class: "dim" }, "This program takes no API keys. They need ", code("[auth] keys"), " in soma.toml."),
      button("Continue", proceed, "primary"));
  }
  const input = h("input", { id: "key", type: "password", autocomplete: "off", required: true }), alert = notice("bad");
  const report = error => fill(alert, error.status === 401 ? "This API key is not valid." : sentence(error.message));
  return panel(h("p", null, "Enter an API key with the role ", code("operator"), " or ", code("operator_readonly"), ", as made by ",
    code("soma auth new"), ", or log in to the application as an operator."),
  alert, form(null, () => request("login", input.value).then(proceed, report),
    h("label", { for: "key" }, "API key"), input, h("button", { class: "primary" }, "Sign in")));
}

// Send an operator's change. If their login has ended, ask for another, and send it again.
async function requestChange(path, body) {
  try {
    return await request(path, body);
  } catch (error) {
    if (error.status !== 401) throw error;
    fill($("login") ?? h("div"));  // a page has one field for the key
    const isSignedIn = await showDialog("Sign in again", (accept, cancel) => [
      notice("warn", "You have been signed out. Sign in again, and your change is sent."), loginForm(accept), button("Cancel", cancel, "")]);
    if (!isSignedIn) throw Object.assign(error, { message: "you are signed out: try again to sign in" });
    request("rows", '{"do": "slots"}').then(showViewer, () => {});
    return requestChange(path, body);
  }
}

function showViewer({ user, name = user, may_write, has_login }) {
  const signOut = () => request("login", "").then(() => new BroadcastChannel(BASE).postMessage("out"), error => alert(sentence(error.message)));
  fill($("user"), h("span", { title: user }, name), user && !may_write && " (read-only)", " ", has_login && button("Sign out", signOut));
}

// Each tab follows a sign-out, since an open stream of events keeps the key with which it began.
const signOuts = Object.assign(new BroadcastChannel(BASE), { onmessage: () => location.reload() });
