// Forms, tabs and tables without a page load: the response replaces the content of the page. The scroll position and the focus stay.
// The browser asks before a user leaves a page with unsaved input, or with values that are shown only once.

const main = document.querySelector("main");
let isLeaving = false;
let hasResponse = false;

const isText = (field) => field.matches("textarea, input:not([type=hidden], [type=checkbox], [type=radio])");

const isChanged = (field) => {
  if (field.tagName === "SELECT") {
    const first = Math.max([...field.options].findIndex((option) => option.defaultSelected), 0);
    return field.selectedIndex !== first;
  }
  if (field.matches("[type=checkbox], [type=radio]")) return field.checked !== field.defaultChecked;
  // After a rejected request, the defaults are what was typed.
  return isText(field) && (field.value !== field.defaultValue || (hasResponse && field.value !== ""));
};

// A removed row leaves fewer fields than the page had.
const hasFewerRows = (form) => form.querySelectorAll(".pair").length < (form.querySelector("[data-pairs]")?.dataset.pairs ?? 0);

const isFilled = (form) => hasFewerRows(form) || [...form.elements].some((field) => field.name && isChanged(field));

const hasUnsaved = () => {
  const once = main.querySelector("[data-once]");
  const tick = main.querySelector("[data-saved]");
  if (once && !tick?.checked) return true;
  return [...main.querySelectorAll("form[method=post]:not([data-leaves])")].some(isFilled);
};

addEventListener("beforeunload", (event) => {
  if (!isLeaving && hasUnsaved()) event.preventDefault();
});
// The page may come back from the browser's cache.
addEventListener("pageshow", () => (isLeaving = false));

const addressOf = (url) => url.pathname + url.search;
// Address of the content. After `Back`, the location changes first.
let address = addressOf(location);

const parse = async (response) => new DOMParser().parseFromString(await response.text(), "text/html");

const replaceContent = (page) => {
  document.title = page.title;
  main.replaceChildren(...page.querySelector("main").childNodes);
  document.dispatchEvent(new CustomEvent("content"));
};

const labelOf = (control) => `${control.tagName} ${control.id || control.ariaLabel || control.firstChild?.textContent}`;

// Finds the only control with this label. Of several `Delete` buttons, another one must not get the focus.
const findControl = (label) => {
  const matches = [...main.querySelectorAll("a, button, input")].filter((control) => labelOf(control) === label);
  return matches.length === 1 ? matches[0] : undefined;
};

const load = (url) => {
  isLeaving = true;
  if (addressOf(url) === addressOf(location)) location.reload();
  else location.assign(url);
};

// Shows another view of this page, and focuses the successor of `control`. Redirects and errors get a page load.
const showView = async (url, control) => {
  const label = control && findControl(labelOf(control)) && labelOf(control);
  const scrolled = () => [...main.querySelectorAll(".scroll, textarea")];
  const offsets = scrolled().map((part) => [part.scrollLeft, part.scrollTop]);
  main.inert = true;
  const page = await fetch(url, { redirect: "manual" }).then((response) => (response.ok ? parse(response) : null)).catch(() => null);
  main.inert = false;
  if (!page?.querySelector("main")) return load(url);
  if (addressOf(url) !== addressOf(location)) history.pushState(null, "", url);
  address = addressOf(url);
  hasResponse = false;
  const bar = document.querySelector(".bar");
  if (!bar.isEqualNode(page.querySelector(".bar"))) bar.replaceWith(page.querySelector(".bar"));
  replaceContent(page);
  scrolled().forEach((part, at) => part.scrollTo(...(offsets[at] ?? [0, 0])));
  if (main.querySelector("#said .busy")) scrollTo(0, 0);
  (findControl(label) ?? main).focus({ preventScroll: true });
};

// Between views, the browser does not ask by itself.
addEventListener("popstate", () => {
  if (addressOf(location) === address) return;
  if (hasUnsaved() && !confirm("Leave this page? Unsaved input and values that are shown only once will be lost.")) {
    history.pushState(null, "", address);
  } else showView(new URL(location));
});

const go = (to, button) => {
  const url = new URL(to, location);
  return addressOf(url) === address ? showView(url, button) : load(url);
};

const tell = (form, text) => {
  const notice = Object.assign(document.createElement("div"), { className: "notice bad", textContent: text });
  notice.setAttribute("role", "alert");
  form.parentElement.querySelector(":scope > .notice[data-told]")?.remove();
  notice.dataset.told = "";
  form.before(notice);
  notice.scrollIntoView({ block: "nearest" });
};

const send = (form, button) => {
  const body = new URLSearchParams(new FormData(form, button));
  const to = button?.getAttribute("formaction") ?? form.getAttribute("action") ?? location.href;
  return fetch(to, { method: "POST", headers: { "x-coffer-script": "yes" }, body });
};

const show = (page) => {
  hasResponse = true;
  replaceContent(page);
  scrollTo(0, 0);
  (firstField() ?? main).focus({ preventScroll: true });
};

const firstField = () => main.querySelector("[data-focus] .field :is(input, select, textarea)");
firstField()?.focus({ preventScroll: true });

// The server returns a rejected form without its passwords. With other fields, only one of them may be wrong.
const passwordsOf = (form) => {
  const fields = [...form.elements].filter(isText);
  return fields.length > 1 ? fields.filter((field) => field.type === "password" && field.value) : [];
};

const submit = async (form, button) => {
  main.inert = true;
  try {
    const passwords = passwordsOf(form);
    const response = await send(form, button);
    const to = response.headers.get("location");
    if (to?.startsWith("/ui/sign-in") && isFilled(form)) {
      return tell(form, "Your session has expired. Nothing is lost: sign in again in another tab, then send this form again.");
    }
    if (to) return await go(to, button);
    const page = await parse(response);
    if (page.querySelector("main")) {
      show(page);
      for (const { id, value } of response.status === 422 ? passwords : []) {
        const field = document.getElementById(id);
        if (field?.type === "password") field.value = value;
      }
    } else tell(form, page.body.textContent || `The server returned status ${response.status}.`);
  } catch {
    tell(form, "The server did not respond. Check whether the change was made before you send the form again.");
  } finally {
    main.inert = false;
  }
};

const changeTheme = (form, button) => {
  if (button.value === "system") delete document.documentElement.dataset.theme;
  else document.documentElement.dataset.theme = button.value;
  for (const other of form.querySelectorAll("button")) other.setAttribute("aria-pressed", other === button);
  send(form, button).catch(() => {});
};

document.addEventListener("submit", (event) => {
  const { target: form, submitter } = event;
  if (event.defaultPrevented) return;
  if (form.matches(".filter") && !hasUnsaved()) {
    event.preventDefault();
    showView(new URL(`?${new URLSearchParams(new FormData(form))}`, form.action), document.activeElement);
    return;
  }
  if (form.matches("[data-download]")) {
    const tick = main.querySelector("[data-saved]");
    if (tick) tick.checked = true;
    update();
  }
  if (form.getAttribute("method") !== "post" || form.matches("[data-leaves], [data-download], [data-upload]")) {
    if (form.matches("[data-leaves]")) isLeaving = true;
    return;
  }
  event.preventDefault();
  if (form.matches(".themes")) changeTheme(form, submitter);
  else submit(form, submitter);
});

document.addEventListener("click", (event) => {
  const link = event.target.closest("a[href]");
  if (!link || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
  // `Cancel` and `Done` are decisions to leave.
  if (link.matches("main form a.button, [data-leaves]")) isLeaving = true;
  else if (link.matches(".tabs a, .pages a, a.sort") && link.pathname === location.pathname && !hasUnsaved()) {
    event.preventDefault();
    showView(new URL(link.href), link);
  }
});

// The next step after values that are shown only once needs a tick, or a download.
const update = () => {
  const tick = main.querySelector("[data-saved]");
  if (tick) tick.form.querySelector("button").disabled = !tick.checked;
};
document.addEventListener("change", update);
document.addEventListener("content", update);
update();
