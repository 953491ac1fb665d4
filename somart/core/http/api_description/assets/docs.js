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
for (const form of document.forms) form.addEventListener("submit", async event => {
  event.preventDefault();
  const shown = form.querySelector("output"), stop = new AbortController();
  try {
    const response = await fetch(requestOf(form, stop.signal));
    let text = "an event stream: open it with EventSource";
    if (response.headers.get("Content-Type")?.startsWith("text/event-stream")) stop.abort();
    else text = await response.text();
    if (form.dataset.login && response.ok) key.value = JSON.parse(text).access_token;
    shown.textContent = response.status + " " + response.statusText + "\n" + text;
  } catch (error) { shown.textContent = String(error); }
});
