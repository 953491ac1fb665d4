// The behaviour of the `ui` library's pages. Users' text only ever reaches `textContent` and `value`.
"use strict";
(() => {
  const SEARCH_DELAY = 150;
  const LOCK_TIME = 10_000; // a download or a stopped request leaves the page in place
  const FIRST_NEW_ROW = 1_000_000; // a lower number may be that of a stored row
  const CONTROLS = "input:not([type=hidden]), select, textarea";

  const all = (selector, root = document) => [...root.querySelectorAll(selector)];
  const element = (tag, properties) => Object.assign(document.createElement(tag), properties);
  const on = (type, selector, handle) => document.addEventListener(type, event => {
    const target = event.target.closest?.(selector);
    if (target) handle(target, event);
  });

  // Values for this tab. A browser may refuse to store them.
  function remember(key, value) {
    try { sessionStorage.setItem(key, JSON.stringify(value)); } catch { /* see above */ }
  }
  function recall(key) {
    try { return JSON.parse(sessionStorage.getItem(key)); } catch { return null; }
  }

  // --- lookups: the combobox pattern of WAI-ARIA -------------------------------------------------

  const searches = new WeakMap(); // the pending search of each box
  let listCount = 0;
  const partOf = (box, selector) => box.closest(".ui-lookup").querySelector(selector);

  function closeList(box) {
    searches.get(box)?.abort();
    partOf(box, "[role=listbox]")?.remove();
    partOf(box, "[role=status]")?.replaceChildren();
    box.ariaExpanded = "false";
    box.removeAttribute("aria-controls");
    box.removeAttribute("aria-activedescendant");
  }

  async function search(box, text) {
    const { source, none, failed } = box.closest(".ui-lookup").dataset;
    const pending = new AbortController();
    closeList(box);
    searches.set(box, pending);
    if (!partOf(box, "[role=status]")) box.parentNode.after(element("div", { role: "status" }));
    await new Promise(resolve => setTimeout(resolve, SEARCH_DELAY));
    const address = new URL(source, location.href);
    address.searchParams.set("q", text);
    try {
      const headers = { Accept: "application/json" };
      const response = await fetch(address, { headers, signal: pending.signal });
      const choices = await response.json();
      if (pending.signal.aborted) return;
      if (choices.length === 0) partOf(box, "[role=status]").textContent = none;
      else openList(box, choices, text !== "");
    } catch {
      if (!pending.signal.aborted) partOf(box, "[role=status]").textContent = failed;
    }
  }

  function openList(box, choices, activatesFirst) {
    const id = `ui-list-${++listCount}`;
    const list = element("div", { id, role: "listbox", tabIndex: -1, ariaLabel: box.parentNode.textContent.trim() });
    for (const [at, choice] of choices.entries()) {
      const option = element("div", { id: `${id}-${at}`, role: "option", textContent: choice.label });
      option.dataset.value = choice.value;
      list.append(option);
    }
    box.parentNode.after(list);
    box.ariaExpanded = "true";
    box.setAttribute("aria-controls", id);
    if (activatesFirst) activate(box, list.firstChild);
  }

  function activate(box, option) {
    for (const other of option.parentNode.children) other.ariaSelected = String(other === option);
    box.setAttribute("aria-activedescendant", option.id);
    option.scrollIntoView({ block: "nearest" });
  }

  function choose(option) {
    const lookup = option.closest(".ui-lookup");
    const box = lookup.querySelector("[role=combobox]");
    const single = lookup.querySelector("[type=hidden]");
    const { value } = option.dataset;
    const ticked = all("[type=checkbox]", lookup).find(input => input.value === value);
    if (single) {
      single.value = value;
    } else if (ticked) {
      ticked.checked = true;
    } else {
      const input = element("input", { type: "checkbox", name: lookup.dataset.name, value, checked: true });
      lookup.appendChild(element("label", { className: "ui-check" })).append(input, option.textContent);
    }
    box.value = single ? option.textContent : "";
    box.setCustomValidity("");
    closeList(box);
  }

  const BOX = ".ui-lookup [role=combobox]";
  on("input", BOX, box => {
    const single = partOf(box, "[type=hidden]");
    if (single) single.value = "";
    box.setCustomValidity(box.value ? box.closest(".ui-lookup").dataset.unchosen : "");
    search(box, box.value);
  });
  const openSearch = box => search(box, box.validity.customError ? box.value : "");
  on("click", BOX, openSearch);
  on("focusout", BOX, closeList);
  on("keydown", BOX, (box, event) => {
    const list = partOf(box, "[role=listbox]");
    const active = partOf(box, "[aria-selected=true]");
    if (event.isComposing) return;
    if (event.key === "Escape") closeList(box);
    else if (event.key === "Enter" && active) choose(active);
    else if (event.key === "ArrowDown" && !list) openSearch(box);
    else if (event.key === "ArrowDown") activate(box, active?.nextSibling ?? list.firstChild);
    else if (event.key === "ArrowUp" && list) activate(box, active?.previousSibling ?? list.lastChild);
    else return;
    event.preventDefault();
  });
  on("mousedown", ".ui-lookup [role=listbox]", (_list, event) => event.preventDefault()); // keeps the focus
  on("click", ".ui-lookup [role=option]", choose);

  // --- rows --------------------------------------------------------------------------------------

  const rowsOf = list => all(":scope > .ui-row", list);

  /** Return the name of a List, such as `lines[0][parts]`. */
  function listName(list) {
    const row = list.closest(".ui-row");
    return row ? nestedName(rowName(row), list.dataset.name) : list.dataset.name;
  }

  /** Return the name of a row, such as `lines[0]`, with which those of its controls begin. */
  function rowName(row) {
    const named = row.querySelector("[name]:not([name=_remove], [name=_notation]), .ui-lookup");
    const name = named?.name ?? named?.dataset.name ?? "";
    return row.dataset.added ?? name.slice(0, name.indexOf("]", listName(row.parentNode).length) + 1);
  }

  const nestedName = (outer, inner) => outer + inner.replace(/^[^[]*/, first => `[${first}]`);

  on("click", "[data-ui=add]", button => {
    const list = button.parentNode;
    const template = list.querySelector(":scope > template");
    const row = template.content.firstElementChild.cloneNode(true);
    const name = listName(list);
    const numbers = rowsOf(list).map(other => parseInt(rowName(other).slice(name.length + 1)) + 1 || 0);
    row.dataset.added = `${name}[${Math.max(FIRST_NEW_ROW, ...numbers)}]`;
    for (const input of all("[name]:not([name=_notation])", row)) input.name = nestedName(row.dataset.added, input.name);
    for (const { dataset } of all(".ui-lookup", row)) dataset.name = nestedName(row.dataset.added, dataset.name);
    for (const input of all("[required]", row)) input.required = false; // a blank row is left out
    template.before(row);
    row.querySelector(`${CONTROLS}, button`).focus();
  });

  on("click", "[data-ui=remove]", button => {
    const row = button.parentNode;
    const list = row.parentNode;
    const next = rowsOf(list)[rowsOf(list).indexOf(row) + 1];
    // A stored row's files and secrets are dropped only on request.
    if (!row.dataset.added) list.append(element("input", { type: "hidden", name: "_remove", value: rowName(row) }));
    row.remove();
    (next?.querySelector(CONTROLS) ?? list.querySelector(":scope > [data-ui=add]")).focus();
  });

  on("click", "[data-ui=more]", button => {
    const input = Object.assign(button.previousElementSibling.cloneNode(), { value: "" });
    button.before(input);
    input.focus();
  });

  // --- variants ----------------------------------------------------------------------------------

  function showChosenVariant(select) {
    for (const fields of all(":scope > [data-variant]", select.closest(".ui-field").parentNode)) {
      fields.hidden = fields.dataset.variant !== select.value;
      // A browser would refuse to submit the form, and could not say why.
      if (fields.hidden) for (const input of all("input:invalid", fields)) input.value = "";
    }
  }

  const VARIANT = "select[name$='[_variant]']";
  on("change", VARIANT, showChosenVariant);
  addEventListener("pageshow", () => all(VARIANT).forEach(showChosenVariant)); // it may be restored

  // --- mailed tokens -----------------------------------------------------------------------------

  /** Move the address's fragment into its form. The tab keeps it while that form is rejected. */
  function fillFromFragment() {
    const form = document.querySelector("form[data-fragment]");
    if (!form) return remember("ui-fragment", null);
    const action = new URL(form.getAttribute("action") ?? "", location.href).pathname;
    const names = JSON.parse(form.dataset.fragment);
    let values = new URLSearchParams(location.hash.slice(1).replaceAll("+", "%2B"));
    if (names.some(name => values.has(name))) {
      remember("ui-fragment", { action, values: String(values) });
      history.replaceState(null, "", location.pathname + location.search);
    } else if (recall("ui-fragment")?.action === action) {
      values = new URLSearchParams(recall("ui-fragment").values);
    }
    for (const input of all(CONTROLS, form)) {
      if (!names.includes(input.name) || !values.get(input.name)) continue;
      const field = input.closest(".ui-field");
      const carrier = element("input", { type: "hidden", name: input.name });
      (field?.querySelector(".ui-error") ? input.parentNode : field ?? input).replaceWith(carrier);
    }
    for (const input of all("[type=hidden]", form)) {
      if (names.includes(input.name) && values.get(input.name)) input.value = values.get(input.name);
    }
    if (names.some(name => values.has(name))) checkFragment(form, values).catch(() => {});
  }

  /** Show at once that a link is used up. If this fails, the form's own route still tells. */
  async function checkFragment(form, values) {
    const alert = document.querySelector("[data-check]");
    if (!alert || form.querySelector(".ui-errors")) return;
    const body = JSON.stringify(Object.fromEntries(values));
    const headers = { "Content-Type": "application/json", Accept: "application/json" };
    const response = await fetch(alert.dataset.check, { method: "POST", headers, body });
    const isRejected = response.status >= 400 && response.status < 500 && ![422, 429].includes(response.status);
    alert.textContent = isRejected ? (await response.json()).error : "";
    alert.hidden = !isRejected;
    form.hidden = isRejected;
  }

  // A redirect keeps the fragment, so a mailed link survives the login that it leads to.
  on("submit", "form[method=post]", form => {
    if (!location.hash || !new URLSearchParams(location.search).has("back")) return;
    form.setAttribute("action", new URL(location.hash, new URL(form.getAttribute("action") ?? "", location.href)));
  });

  // --- unsaved text, and double submissions ------------------------------------------------------

  const loadedContent = new Map();
  let submitted = null;
  let unlocking;

  const contentOf = form => JSON.stringify(
    [...new FormData(form)].map(([name, value]) => [name, value.name ?? value]).filter(([, value]) => value !== ""),
  );

  function watchForms() {
    // Nobody minds losing what they have typed to log in.
    const watched = "form[data-unsaved]:not([data-fragment], :has([autocomplete=current-password]))";
    for (const form of all(watched)) {
      const isRejected = form.querySelector("[aria-invalid], .ui-errors, .ui-error") && form.querySelector(CONTROLS);
      loadedContent.set(form, isRejected ? null : contentOf(form));
    }
  }

  const unsavedForms = () => [...loadedContent.keys()].filter(form => contentOf(form) !== loadedContent.get(form));

  function unlock() {
    submitted?.removeAttribute("aria-busy");
    submitted = null;
    clearTimeout(unlocking);
  }

  on("submit", "form", (form, event) => {
    if (event.defaultPrevented || form.target) return;
    if (submitted === form && form.method === "post") return event.preventDefault();
    const other = unsavedForms().find(unsaved => unsaved !== form);
    if (other && !confirm(other.dataset.unsaved)) return event.preventDefault();
    unlock();
    submitted = form;
    form.ariaBusy = "true";
    unlocking = setTimeout(unlock, LOCK_TIME);
  });

  addEventListener("beforeunload", event => {
    if (!submitted && unsavedForms().length > 0) event.preventDefault();
  });

  // A restored page may show old rows or another user's, and its forms have used their keys.
  let keepsText = false;
  addEventListener("pagehide", () => {
    keepsText = unsavedForms().some(form => form !== submitted);
    unlock();
  });
  addEventListener("pageshow", event => {
    if (!event.persisted || keepsText || document.body.dataset.method !== "GET") return;
    loadedContent.clear();
    document.body.hidden = true;
    location.reload();
  });

  // --- tables, and the focus ---------------------------------------------------------------------

  function labelCells() {
    for (const table of all(".ui-table")) {
      const labels = all("th", table).map(heading => heading.textContent);
      for (const cell of all("td:not(.ui-actions)", table)) cell.dataset.label = labels[cell.cellIndex];
      table.classList.add("ui-cards");
    }
  }

  function hideOwnZones() {
    for (const time of all("time:has(abbr)")) {
      const [, sign, hours, minutes] = time.dateTime.match(/([+-])(\d\d):(\d\d)$/) ?? [];
      const offset = (sign === "-" ? -1 : 1) * (60 * hours + Number(minutes));
      time.querySelector("abbr").hidden = offset === -new Date(time.dateTime).getTimezoneOffset();
    }
  }

  // The row's button may delete it, and its neighbour then gets the focus.
  on("click", ".ui-actions :is(a, button)", button => {
    const row = button.closest("tr");
    remember("ui-row", { id: row.id, neighbour: (row.nextElementSibling ?? row.previousElementSibling)?.id });
  });

  function anchoredRow() {
    if (!location.hash.startsWith("#row-")) return null;
    const id = new URLSearchParams(`id=${location.hash.slice(1)}`).get("id");
    const used = recall("ui-row");
    const neighbour = used?.id === id ? document.getElementById(used.neighbour) : null;
    return document.getElementById(id) ?? neighbour ?? all(".ui-table tbody tr, .ui-empty").at(-1);
  }

  function placeFocus() {
    const target = document.querySelector(".ui-form :is(.ui-errors, [aria-invalid], .ui-error)") ?? anchoredRow();
    if (!target) return;
    if (target.tabIndex < 0) target.tabIndex = -1;
    target.focus();
  }

  fillFromFragment();
  watchForms();
  labelCells();
  hideOwnZones();
  addEventListener("hashchange", fillFromFragment);
  addEventListener("load", placeFocus); // a browser moves the focus when it scrolls to the anchor
})();
