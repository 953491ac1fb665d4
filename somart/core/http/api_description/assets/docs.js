const key = document.getElementById("key");
function requestOf(form, signal) {
  const { method, path, media } = form.dataset, headers = {}, query = new URLSearchParams();
  if (key?.value && !form.dataset.login) {
    const { header, prefix } = key.dataset;
    headers[header] = prefix + (prefix === "Basic " ? btoa(key.value) : key.value);
  }
  let address = "." + path, body = form.querySelector("textarea")?.value;
  if (body !== undefined) headers["Content-Type"] = media;
  else if (media) body = media.startsWith("multipart") ? new FormData() : new URLSearchParams();
  for (const field of form.querySelectorAll("input")) {
    if (field.dataset.in === "cookie") continue; // the browser sends its own
    if (field.dataset.in === "header") {
      if (field.value) headers[field.name] = field.value;
    } else if (field.dataset.in === "path") {
      address = address.replace("{" + field.name + "}", encodeURIComponent(field.value));
    } else for (const value of field.files ?? [field.value]) {
      if (value !== "") (field.dataset.in === "query" ? query : body).append(field.name, value);
    }
  }
  if (String(query)) address += "?" + query;
  const root = new URL(document.body.dataset.root, location);
  return new Request(new URL(address, root), { method, headers, body, signal });
}
// Indent JSON without parsing its numbers, which may not fit a double.
function indented(json) {
  let depth = 0;
  const lineBreak = change => "\n" + "  ".repeat(depth += change);
  return json.replace(/"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, token => {
    if (token === "{" || token === "[") return token + lineBreak(1);
    if (token === "}" || token === "]") return lineBreak(-1) + token;
    return token === "," ? token + lineBreak(0) : token === ":" ? ": " : token.trim();
  });
}
// The `path` of a problem has the names under which the body was sent.
function problemsIn(json) {
  const { fields, error } = JSON.parse(json) ?? {};
  if (!Array.isArray(fields)) return "";
  const message = ({ code, wanted }) => code === "custom" && typeof error === "string" ? error : `expected ${wanted}`;
  return fields.map(problem => `${problem.path?.join(".") || problem.field}: ${message(problem)}\n`).join("") + "\n";
}
async function contentOf(response, form) {
  const type = response.headers.get("Content-Type") ?? "", disposition = response.headers.get("Content-Disposition") ?? "";
  if (type.startsWith("text/event-stream")) return "an event stream: open it with EventSource";
  if (disposition.startsWith("attachment") || !/^$|^text\/|json|xml/.test(type)) {
    const encoded = /filename\*=UTF-8''([^;]+)/i.exec(disposition)?.[1], file = await response.blob();
    const download = encoded ? decodeURIComponent(encoded) : /filename="([^"]+)"/.exec(disposition)?.[1] ?? "response";
    const href = URL.createObjectURL(new Blob([file], { type: "application/octet-stream" })); // never a page of this origin
    const link = Object.assign(document.createElement("a"), { href, download, textContent: `Save ${download} (${file.size} bytes)` });
    link.click();
    return link;
  }
  const text = await response.text();
  if (!/^[^;]*json\b/.test(type) || type.includes("ndjson") || !text) return text;
  if (form.dataset.login && response.ok) key.value = JSON.parse(text).access_token;
  return (response.status === 422 ? problemsIn(text) : "") + indented(text);
}
for (const form of document.forms) form.addEventListener("submit", async event => {
  event.preventDefault();
  if (form.ariaBusy === "true") return;
  const shown = form.querySelector("output"), stop = new AbortController();
  form.ariaBusy = "true";
  if (form.dataset.login) key.value = ""; // if it fails, nothing is sent as the previous user
  shown.textContent = "Waiting for the response…";
  try {
    const response = await fetch(requestOf(form, stop.signal));
    const headers = [...response.headers].map(([name, value]) => `${name}: ${value}\n`).join("");
    shown.replaceChildren(`${response.status} ${response.statusText}\n${headers}\n`, await contentOf(response, form));
  } catch (error) { shown.textContent = String(error); }
  stop.abort();
  form.ariaBusy = "false";
});
// The second click of a double click may come after the response.
addEventListener("click", event => { if (event.detail > 1 && event.target.matches("button")) event.preventDefault(); });
