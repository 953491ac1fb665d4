// The behaviour of the `ui` library's pages. Users' text only ever reaches `textContent` and `value`,
// and the only markup that it parses is a form's own (see `restoreDraft`).
"use strict";
(() => {
  const SEARCH_DELAY = 150;
  const LOCK_TIME = 10_000; // a download or a stopped request leaves the page in place
  const NOTICE_TIME = 8_000;
  const MOST_CHOICES = 20; // a further one only says that there are more
  const FIRST_NEW_ROW = 1_000_000; // a lower number may be that of a stored row
  const CONTROLS = "input:not([type=hidden]), select, textarea";

  /** Return an element's own members. In a form, a control named `target` hides `form.target`. */
  const own = node => new Proxy(Object.getPrototypeOf(node), {
    get(members, name) {
      const member = Reflect.get(members, name, node);
      return typeof member === "function" ? member.bind(node) : member;
    },
    set: (members, name, value) => Reflect.set(members, name, value, node),
  });

  const all = (selector, root = document) => [...own(root).querySelectorAll(selector)];
  const has = (root, selector) => own(root).querySelector(selector) !== null;
  const element = (tag, properties) => Object.assign(document.createElement(tag), properties);
  const on = (type, selector, handle) => document.addEventListener(type, event => {
    const target = own(event.target).closest?.(selector);
    if (target) handle(target, event);
  });

  const actionOf = form => new URL(own(form).action);

  // Values for this tab. A browser may refuse to store them.
  function remember(key, value) {
    try {
      sessionStorage.removeItem(key); // an older value must not outlast a refused one
      sessionStorage.setItem(key, JSON.stringify(value));
    } catch { /* see above */ }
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
    const { source, none, more, failed } = box.closest(".ui-lookup").dataset;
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
      const note = choices.length > MOST_CHOICES ? more : "";
      partOf(box, "[role=status]").textContent = choices.length === 0 ? none : note;
      if (choices.length > 0) openList(box, choices.slice(0, MOST_CHOICES), note, text !== "");
    } catch {
      if (!pending.signal.aborted) partOf(box, "[role=status]").textContent = failed;
    }
  }

  function openList(box, choices, note, activatesFirst) {
    const id = `ui-list-${++listCount}`;
    const list = element("div", { id, role: "listbox", tabIndex: -1, ariaLabel: box.parentNode.textContent.trim() });
    for (const [at, choice] of choices.entries()) {
      const option = element("div", { id: `${id}-${at}`, role: "option", textContent: choice.label });
      option.dataset.value = choice.value;
      list.append(option);
    }
    if (note) list.dataset.note = note;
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
    showWholeChoice(box);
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

  /** Repeat a chosen label below its control if that is too narrow for it. */
  function showWholeChoice(control) {
    const label = control.options ? control.selectedOptions[0]?.text ?? "" : control.value;
    const pen = element("canvas").getContext("2d");
    const { font, paddingLeft, paddingRight } = getComputedStyle(control);
    pen.font = font;
    const room = control.clientWidth - parseFloat(paddingLeft) - parseFloat(paddingRight);
    const isCut = room > 0 && pen.measureText(label).width > room && !control.validity.customError;
    control.closest("label").dataset.whole = isCut ? label : "";
  }

  const CHOICES = `.ui-field > label > select, ${BOX}`;
  on("input", CHOICES, showWholeChoice);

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
    for (const help of all(".ui-help", row)) {
      const copy = `help-${row.dataset.added}-${help.id}`;
      for (const input of all(`[aria-describedby="${help.id}"]`, row)) input.setAttribute("aria-describedby", copy);
      help.id = copy;
    }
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

  // --- secrets -----------------------------------------------------------------------------------

  // A password's input would drop the line breaks of a pasted key, and nobody would see that.
  on("paste", ".ui-field input[type=password]", (input, event) => {
    const text = event.clipboardData.getData("text/plain");
    if (!/[\r\n]/.test(text.trim())) return;
    const { name, required, value, ariaLabel, selectionStart, selectionEnd } = input;
    const area = element("textarea", { name, required, value, ariaLabel, spellcheck: false });
    area.dataset.secret = "";
    area.setRangeText(text, selectionStart, selectionEnd, "end");
    input.replaceWith(area);
    area.focus();
    event.preventDefault();
  });

  // --- mailed tokens -----------------------------------------------------------------------------

  /** Move the address's fragment into its form. The tab keeps it while that form is rejected. */
  function fillFromFragment() {
    const form = document.querySelector("form[data-fragment]");
    if (!form) return remember("ui-fragment", null);
    const action = actionOf(form).pathname;
    const names = JSON.parse(own(form).dataset.fragment);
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
    checkFragment(form, names, values).catch(() => {});
  }

  /** Another link has been opened in this tab. What the page says may be about the earlier one. */
  function reloadForFragment() {
    if (!document.querySelector("form[data-fragment]") || !location.hash.includes("=")) return;
    document.body.hidden = true;
    location.reload();
  }

  /** Show at once that a link is missing or used up. If this fails, the form's own route still tells. */
  async function checkFragment(form, names, values) {
    const alert = document.querySelector("[data-check]");
    if (!alert || has(form, ".ui-errors")) return;
    const show = problem => {
      alert.textContent = problem;
      alert.hidden = !problem;
      own(form).hidden = Boolean(problem);
    };
    if (!names.every(name => values.get(name))) return show(own(form).dataset.unlinked);
    const body = JSON.stringify(Object.fromEntries(values));
    const headers = { "Content-Type": "application/json", Accept: "application/json" };
    const response = await fetch(alert.dataset.check, { method: "POST", headers, body });
    const isRejected = response.status >= 400 && response.status < 500 && ![401, 422, 429].includes(response.status);
    show(isRejected ? (await response.json()).error : "");
  }

  // A redirect keeps the fragment, so a mailed link survives the login that it leads to.
  on("submit", "form[method=post]", form => {
    if (!location.hash || !new URLSearchParams(location.search).has("back")) return;
    own(form).action = new URL(location.hash, actionOf(form));
  });

  // --- drafts: unsaved forms, which Back and a reload restore (docs/design/web-pages.md) ----------

  const SECRETS = "[type=password], [type=file], [data-secret], [autocomplete^=cc-], [autocomplete=one-time-code]";
  const MOST_DRAFTS = 10;
  const { method, reader } = document.body.dataset;
  const [arrival] = performance.getEntriesByType("navigation");
  let isRevisitable = method === "GET"; // whether a GET of this address shows its forms

  const isRejected = form => has(form, "[aria-invalid], .ui-errors, .ui-error") && has(form, CONTROLS);
  const asksForPassword = form => has(form, "[autocomplete=current-password]");
  const isLogin = form => asksForPassword(form) && !has(form, "textarea") && all(CONTROLS, form).length <= 2;
  const typedForms = () => all("form[data-unsaved]:not([data-fragment])");
  const draftForms = () => typedForms().filter(form => !isLogin(form));

  /** Return an address without its transient parameters, such as `_back`. */
  function placeOf({ pathname, search }) {
    return `${pathname}?${new URLSearchParams([...new URLSearchParams(search)].filter(([name]) => name[0] !== "_"))}`;
  }

  /** Return what identifies a form. Handwritten ones may differ only in a hidden key. */
  function draftKey(form) {
    const keys = all(":scope > [type=hidden]:not([name^=_])", form).map(input => input.value);
    return JSON.stringify([placeOf(location), placeOf(actionOf(form)), keys]);
  }

  const drafts = () => recall("ui-drafts") ?? [];
  const draftOf = form => drafts().find(draft => draft.key === draftKey(form));
  const dropDraft = key => remember("ui-drafts", drafts().filter(draft => draft.key !== key));

  function saveDraft(form) {
    const controls = all("input, select, textarea", form);
    const draft = {
      key: draftKey(form),
      action: own(form).action,
      markup: own(form).innerHTML,
      states: controls.map(control => control.matches(SECRETS) ? null : stateOf(control)),
      lacksSecrets: controls.some(control => control.matches(SECRETS) && control.value),
    };
    dropDraft(draft.key);
    remember("ui-drafts", [...drafts(), draft].slice(-MOST_DRAFTS));
  }

  function stateOf(control) {
    const chosen = control.options && [...control.options].map(option => option.selected);
    const problem = control.validity.customError ? control.validationMessage : "";
    return { value: control.value, checked: control.checked, chosen, problem };
  }

  /** Put back a form as it was, with its rows and its hidden fields, so that the server can merge. */
  function restoreDraft(form, { action, markup, states, lacksSecrets }) {
    Object.assign(own(form), { action, innerHTML: markup });
    for (const [at, control] of all("input, select, textarea", form).entries()) {
      if (!states[at]) continue;
      const { value, checked, chosen, problem } = states[at];
      if (chosen) chosen.forEach((selected, option) => { control.options[option].selected = selected; });
      else Object.assign(control, { value, checked });
      control.setCustomValidity(problem);
    }
    all(BOX, form).forEach(closeList);
    const { restored, withheld, discard } = own(form).dataset;
    const previous = own(form).querySelector(".ui-restored");
    const notice = element("p", { className: "ui-notice ui-restored", role: "status" });
    notice.append(
      lacksSecrets ? `${restored} ${withheld}` : previous?.firstChild.textContent ?? restored,
      element("button", { type: "button", textContent: discard }),
    );
    previous?.remove();
    own(form).prepend(notice);
  }

  on("click", ".ui-restored button", button => {
    dropDraft(draftKey(button.form));
    loadedContent.delete(button.form);
    location.reload();
  });

  /** Drop the drafts of another user, and that of a form which the server has just accepted. */
  function settleDrafts() {
    if (recall("ui-reader") !== reader) remember("ui-drafts", []);
    remember("ui-reader", reader);
    const sent = recall("ui-sent");
    remember("ui-sent", null);
    if (!sent) return;
    const isResponse = method === "POST" && placeOf(location) === sent.action;
    const redrawn = typedForms().find(form => placeOf(actionOf(form)) === sent.action && isRejected(form));
    if (isResponse && redrawn) {
      if (sent.page) takeAddress(sent.page);
    } else if (isResponse ? arrival?.responseStatus < 300 : arrival?.redirectCount > 0 && document.referrer) {
      dropDraft(sent.key);
    }
  }

  /** Make a rejected form a visit of its own page, since a browser cannot go back to a POST. */
  function takeAddress(page) {
    for (const form of all("form")) own(form).action = actionOf(form);
    history.replaceState(history.state, "", page);
    isRevisitable = true;
  }

  // --- unsaved text, and double submissions ------------------------------------------------------

  const loadedContent = new Map(); // null for a form that was unsaved from the start
  let submitted = null;
  let unlocking;

  const contentOf = form => JSON.stringify(
    [...new FormData(form)].map(([name, value]) => [name, value.name ?? value]).filter(([, value]) => value !== ""),
  );

  function watchForms() {
    const isRevisit = method === "GET" && ["back_forward", "reload"].includes(arrival?.type);
    for (const form of draftForms()) {
      const draft = isRevisit && draftOf(form);
      if (draft) restoreDraft(form, draft);
      loadedContent.set(form, draft || isRejected(form) ? null : contentOf(form));
    }
  }

  const unsavedForms = () => [...loadedContent.keys()].filter(form => contentOf(form) !== loadedContent.get(form));
  // A password manager changes a form that nobody has typed into.
  const formsToWarnOf = () => unsavedForms().filter(form => !asksForPassword(form));

  function saveDrafts() {
    const unsaved = unsavedForms();
    for (const form of loadedContent.keys()) {
      if (unsaved.includes(form)) saveDraft(form);
      else dropDraft(draftKey(form));
    }
  }

  /** A post to the page's own address would replace it in the history, even with an error page. */
  function keepInHistory(form) {
    const action = actionOf(form);
    if (!isRevisitable || action.pathname + action.search !== location.pathname + location.search) return;
    action.search += `${action.search && "&"}_posted=`;
    own(form).action = action;
  }

  /** Back after a deletion leads to the page before its confirmation, whose row is gone. */
  function leaveConfirmation(form) {
    const cancel = own(form).querySelector(".ui-submit .ui-danger + a");
    if (!cancel || cancel.origin !== location.origin) return;
    own(form).action = actionOf(form);
    history.replaceState(history.state, "", cancel.href);
  }

  function unlock() {
    if (submitted) own(submitted).ariaBusy = null;
    submitted = null;
    clearTimeout(unlocking);
  }

  on("submit", "form", (form, event) => {
    const isPost = own(form).method === "post";
    if (event.defaultPrevented || own(form).target) return;
    if (submitted === form && isPost) return event.preventDefault();
    const other = formsToWarnOf().find(unsaved => unsaved !== form);
    if (other && !confirm(own(other).dataset.unsaved)) return event.preventDefault();
    unlock();
    submitted = form;
    own(form).ariaBusy = "true";
    unlocking = setTimeout(unlock, LOCK_TIME);
    if (isLogin(form)) remember("ui-drafts", []); // `reader` knows nothing of a program's own sessions
    if (loadedContent.has(form)) keepInHistory(form);
    const page = isRevisitable ? location.href : null;
    leaveConfirmation(form);
    remember("ui-sent", typedForms().includes(form) ? { key: draftKey(form), action: placeOf(actionOf(form)), page } : null);
  });

  addEventListener("beforeunload", event => {
    if (!submitted && formsToWarnOf().length > 0) event.preventDefault();
  });

  let hasLeft = false;
  let unsentForms = [];
  // A phone may discard a hidden tab without a `pagehide`.
  document.addEventListener("visibilitychange", () => document.hidden && !hasLeft && saveDrafts());
  addEventListener("pagehide", () => {
    hasLeft = true;
    saveDrafts();
    unsentForms = unsavedForms().filter(form => form !== submitted);
    unlock();
  });

  // A page from the back/forward cache may show old rows or another user's, and its forms may have
  // used their keys. One with unsaved text stays, since its draft lacks the secrets and the files.
  addEventListener("pageshow", event => {
    if (!event.persisted) return;
    hasLeft = false;
    remember("ui-sent", null);
    const isSameReader = (recall("ui-reader") ?? reader) === reader;
    const isUnsaved = recall("ui-drafts") ? unsavedForms().some(draftOf) : unsentForms.length > 0;
    if (!isRevisitable || (isSameReader && isUnsaved)) return;
    loadedContent.clear();
    document.body.hidden = true;
    location.reload();
  });

  // --- tables ------------------------------------------------------------------------------------

  function labelCells() {
    for (const table of all(".ui-table > table")) {
      const labels = [...table.tHead.rows[0].cells].map(heading => heading.textContent);
      for (const cell of all(":scope > :not(thead) > tr > td:not(.ui-actions, .ui-select)", table)) {
        cell.dataset.label = labels[cell.cellIndex];
        cell.classList.toggle("ui-word", cell.textContent.length <= 12); // such as a date or a number with a hyphen
      }
      for (const box of all("[name=_selected]", table)) box.ariaLabel += ` ${box.parentNode.nextElementSibling.textContent.slice(0, 80)}`;
    }
  }

  const overflows = box => box.scrollWidth > box.clientWidth + 1;

  /** Tighten a table that is too wide. On a phone, its rows become cards. */
  function fitTables() {
    for (const box of all(".ui-table")) {
      box.classList.remove("ui-tight", "ui-cards");
      box.classList.toggle("ui-tight", overflows(box));
      box.classList.toggle("ui-cards", overflows(box) || has(box, ".ui-actions, .ui-long, thead th:nth-child(4)"));
    }
    for (const box of all(".ui-table, .ui-nested")) {
      if (overflows(box)) box.tabIndex = 0; // the keyboard must be able to scroll it
      else box.removeAttribute("tabindex");
    }
  }

  on("click", "tr:has(.ui-row-link)", (row, event) => {
    const isForOther = event.target.closest("a, button, input, label, .ui-select, .ui-actions, .ui-long");
    if (isForOther || !getSelection().isCollapsed) return;
    const link = row.querySelector(".ui-row-link");
    if (event.ctrlKey || event.metaKey) open(link.href);
    else link.click();
  });

  // It stays open, or the button below it would move away between a press and its release.
  on("focusin", ".ui-long", text => text.classList.add("ui-open"));

  const boxesOf = form => all("[name=_selected][type=checkbox]").filter(box => box.form === form);

  function showSelection(form) {
    const boxes = boxesOf(form);
    const count = boxes.filter(box => box.checked).length;
    const everything = own(form).querySelector("[name=_all]");
    if (everything && count < boxes.length) everything.checked = false;
    own(form).querySelector("output").value = everything?.checked ? own(form).dataset.matches : count;
    own(form).classList.toggle("ui-active", count > 0);
    for (const button of all("button", form)) button.disabled = count === 0;
    const head = boxes[0]?.closest("table").querySelector("thead input");
    if (head) Object.assign(head, { checked: count === boxes.length, indeterminate: count > 0 && count < boxes.length });
  }

  on("change", ".ui-select input, .ui-selection [name=_all]", box => {
    const form = box.form ?? box.closest("table").querySelector("[name=_selected]").form;
    if (!form) return;
    if (box.name !== "_selected") for (const other of boxesOf(form)) other.checked = box.checked;
    showSelection(form);
  });

  /** Give a phone a button for the filters that are not in use, which would fill its screen. */
  function foldFilters() {
    for (const form of all(".ui-filters")) {
      const isUnused = part => !all("[name]:not([name^=_])", part).some(input => input.type === "checkbox" ? input.checked : input.value);
      const unused = all(":scope > :is(.ui-field, .ui-range):not(:has([type=search], .ui-error))", form).filter(isUnused);
      if (unused.length < 2) continue;
      for (const part of unused) part.classList.add("ui-folded");
      own(form).append(element("button", { type: "button", className: "ui-unfold", textContent: own(form).dataset.more }));
    }
  }

  on("click", ".ui-unfold", button => {
    const parts = all(".ui-folded", button.form);
    for (const part of parts) part.classList.remove("ui-folded");
    button.remove();
    parts[0].querySelector(CONTROLS)?.focus();
  });

  // --- the page, and the focus -------------------------------------------------------------------

  /** Keep the search and the page of the list that has led here. */
  function pointUp() {
    const link = document.querySelector(".ui-up");
    if (!link || !document.referrer) return;
    const previous = new URL(document.referrer);
    if (previous.origin === link.origin && previous.pathname === link.pathname) link.href = placeOf(previous).replace(/\?$/, "");
  }

  /** Give a long value of a record the whole width. */
  function widenValues() {
    for (const value of all("main > dl > dd")) {
      value.classList.toggle("ui-block", value.textContent.length > 60 || has(value, "table, dl, ul, img"));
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

  /** Focus the first field of a page that is little more than its form. */
  function focusFirstField() {
    if (location.hash || document.activeElement !== document.body || has(document.body, ".ui-table, .ui-empty")) return;
    const field = all(`.ui-form :is(${CONTROLS})`).find(control => control.offsetParent);
    if (field?.getBoundingClientRect().bottom < innerHeight) field.focus();
  }

  function placeFocus() {
    const target = document.querySelector(".ui-form :is(.ui-errors, [aria-invalid], .ui-error)") ?? anchoredRow();
    if (!target) return focusFirstField();
    if (target.tabIndex < 0) target.tabIndex = -1;
    target.focus();
    target.closest(".ui-field")?.querySelector(".ui-error")?.scrollIntoView({ block: "nearest" });
  }

  /** Repeat the notice at the bottom of the window, if the anchor has scrolled it out of sight. */
  function repeatNotice() {
    const notice = document.querySelector(".ui-title + .ui-notice");
    if (!notice || notice.getBoundingClientRect().top >= 0) return;
    const toast = element("p", { className: "ui-toast", ariaHidden: "true", textContent: notice.textContent });
    notice.parentNode.append(toast);
    setTimeout(() => toast.remove(), NOTICE_TIME);
  }

  /** Take a notice out of the address, or Back and a reload would repeat it when it is outdated. */
  function forgetNotice() {
    const pairs = location.search.slice(1).split("&");
    const kept = pairs.filter(pair => !pair.startsWith("_done="));
    if (kept.length === pairs.length) return;
    const query = kept.length ? `?${kept.join("&")}` : "";
    history.replaceState(null, "", location.pathname + query + location.hash);
  }

  function fitToWidth() {
    fitTables();
    all(CHOICES).forEach(showWholeChoice);
  }

  forgetNotice();
  fillFromFragment();
  settleDrafts();
  watchForms();
  labelCells();
  hideOwnZones();
  widenValues();
  foldFilters();
  pointUp();
  all(".ui-selection").forEach(showSelection);
  fitToWidth();
  addEventListener("resize", fitToWidth);
  document.addEventListener("toggle", fitTables, true);
  addEventListener("hashchange", reloadForFragment);
  addEventListener("load", placeFocus); // a browser moves the focus when it scrolls to the anchor
  addEventListener("load", repeatNotice);
})();
