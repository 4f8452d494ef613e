// What moves. Every page works without this: it copies, keeps parts up to date, and saves a click here and there.

const all = (query, inside = document) => inside.querySelectorAll(query);

// Copying: the text is in the page, shown or not. Where the browser gives no clipboard (plain HTTP), the old way through a selection.
const copy = async (text) => {
  if (navigator.clipboard) return navigator.clipboard.writeText(text);
  const field = Object.assign(document.createElement("textarea"), { value: text, className: "unseen" });
  document.body.append(field);
  field.select();
  document.execCommand("copy");
  field.remove();
};

const say = (text) => {
  const notice = Object.assign(document.createElement("div"), { className: "unseen", textContent: text });
  document.querySelector("#said")?.append(notice);
  setTimeout(() => notice.remove(), 3000);
};

document.addEventListener("click", async (event) => {
  const button = event.target.closest("[data-copy]");
  if (button) {
    await copy(button.closest("[data-value]").querySelector("[data-text]").textContent);
    button.classList.add("done");
    say("Copied");
    setTimeout(() => button.classList.remove("done"), 1500);
  }
  const sure = event.target.closest("[data-sure]");
  if (sure && !confirm(sure.dataset.sure)) event.preventDefault();
  const more = event.target.closest("[data-more]");
  if (more) {
    event.preventDefault();
    const rows = all(".pair");
    const row = rows[rows.length - 1].cloneNode(true);
    for (const field of all("input, textarea, select, button", row)) {
      field.value = field.tagName === "SELECT" ? "text" : "";
      field.setAttribute("aria-label", field.getAttribute("aria-label").replace(/\d+$/, rows.length + 1));
    }
    rows[rows.length - 1].after(row);
    row.querySelector("input").focus();
  }
  const remove = event.target.closest("[data-remove-row]");
  if (remove) {
    const row = remove.closest(".pair");
    // The last row stays as an example for the next one.
    if (all(".pair").length > 1) row.remove();
    else for (const field of all("input, textarea", row)) field.value = "";
    document.querySelector(".pair input").focus();
  }
  const showAll = event.target.closest("[data-show-all]");
  if (showAll) {
    const isShown = showAll.getAttribute("aria-pressed") !== "true";
    for (const value of all(".facts.secret .masked details")) value.open = isShown;
    showAll.setAttribute("aria-pressed", isShown);
    showAll.textContent = isShown ? "Hide all" : "Show all";
  }
  for (const menu of all(".menu[open]")) if (!menu.contains(event.target)) menu.open = false;
});

// Lists that lead to another form: at once with a pointer. With keys each arrow is a change, so it waits until somebody leaves the list.
let isByKeys = false;
document.addEventListener("pointerdown", () => (isByKeys = false), true);
document.addEventListener("keydown", () => (isByKeys = true), true);
document.addEventListener("change", (event) => {
  if (event.target.matches("[data-submit]") && !isByKeys) event.target.form.requestSubmit();
});
document.addEventListener("focusout", ({ target }) => {
  const isChanged = target.matches("[data-submit]") && [...target.options].some((option) => option.selected !== option.defaultSelected);
  if (isChanged && isByKeys) target.form.requestSubmit();
});

document.addEventListener("keydown", (event) => {
  if (event.key === "Escape") {
    for (const menu of all(".menu[open]")) {
      menu.open = false;
      menu.querySelector("summary").focus();
    }
  }
  const isSlash = event.key === "/" && !event.ctrlKey && !event.metaKey && !event.target.closest("input, textarea, select");
  if (isSlash || (event.key === "k" && (event.ctrlKey || event.metaKey))) {
    const field = document.querySelector("#search");
    if (field) {
      event.preventDefault();
      field.focus();
    }
  }
});

// A file is sent as it is: a form would wrap it, and the server reads it while it arrives.
document.addEventListener("submit", async (event) => {
  const form = event.target.closest("[data-upload]");
  if (!form) return;
  event.preventDefault();
  const button = form.querySelector("[type=submit]");
  const message = form.querySelector("[data-upload-message]");
  button.disabled = true;
  message.textContent = "It is sent and put in place. This may take a while.";
  try {
    const url = location.pathname + (form.querySelector("[name=force]").checked ? "?force" : "");
    const answer = await fetch(url, { method: "POST", body: form.querySelector("[type=file]").files[0] });
    const text = await answer.text();
    if (answer.ok) {
      const lines = ["The snapshot is restored.", ...((text && JSON.parse(text).warnings) || [])];
      const paragraphs = lines.map((line) => Object.assign(document.createElement("p"), { textContent: line }));
      return form.replaceChildren(...paragraphs, Object.assign(document.createElement("a"), { href: "/ui/", className: "button", textContent: "Continue" }));
    }
    const error = text.startsWith("{") ? JSON.parse(text).errors.join("; ") || `The server answered ${answer.status}.` : text;
    message.textContent = error.replace("use the snapshot-force API", "tick the box above");
  } catch {
    message.textContent = "The server does not answer: look whether the snapshot is in place before you try again.";
  }
  button.disabled = false;
});

// Failure whose message is a sentence for the user.
class PageError extends Error {}

const fetched = async (url, element) => {
  const response = await fetch(url, { headers: { accept: "text/html" }, signal: AbortSignal.timeout(30_000) });
  // A redirect means that the page is obsolete: unsealed, completed or signed out. If this page's own form caused that, its response is
  // on the way or has replaced `element`, and a reload would discard values that are shown only once.
  if (response.redirected && element.isConnected && !document.querySelector("main").inert) location.reload();
  if (response.redirected) throw new PageError("This page is out of date.");
  const text = await response.text();
  const page = new DOMParser().parseFromString(text, "text/html");
  if (response.ok) return page;
  if (response.headers.get("content-type")?.startsWith("text/plain") && text.trim()) throw new PageError(text.trim());
  const title = page.querySelector('[data-region="heading"] h1')?.textContent;
  throw new PageError(`${title ?? `The server returned status ${response.status}`}.`);
};

// Nodes with one key are updated in place. The key has the target of a control, so that a focused control never gets another effect.
const keyOf = (node) => [node.nodeName, node.classList?.[0], ...["id", "href", "name", "value", "aria-label"].map((name) => node.getAttribute?.(name))].join();

// Makes `current` equal to `next`, and moves no node: the focus, input, a selection, scroll positions and open details survive.
const patch = (current, next) => {
  if (current.nodeValue !== next.nodeValue) current.nodeValue = next.nodeValue;
  if (current.nodeType !== Node.ELEMENT_NODE) return;
  for (const name of new Set([...current.getAttributeNames(), ...next.getAttributeNames()])) {
    if (name === "open" || current.getAttribute(name) === next.getAttribute(name)) continue;
    if (next.hasAttribute(name)) current.setAttribute(name, next.getAttribute(name));
    else current.removeAttribute(name);
  }
  const children = [...next.childNodes];
  const keys = children.map(keyOf);
  const unmatched = [...current.childNodes];
  children.forEach((child, at) => {
    while (unmatched.length && !keys.includes(keyOf(unmatched[0]), at)) unmatched.shift().remove();
    if (unmatched.length && keyOf(unmatched[0]) === keys[at]) patch(unmatched.shift(), child);
    else current.insertBefore(child, unmatched[0] ?? null);
  });
  for (const child of unmatched) child.remove();
};

// Updates the regions that `page` has too. If the focused control has moved, its successor gets the focus.
const update = (page) => {
  const focused = document.activeElement;
  ready(page);
  for (const next of all("[data-region]", page)) {
    const current = document.querySelector(`[data-region="${next.dataset.region}"]`);
    if (current) patch(current, next);
  }
  if (page.title) document.title = page.title;
  if (focused.isConnected) return;
  const successors = [...all("[data-region] *")].filter((element) => keyOf(element) === keyOf(focused));
  (successors.length === 1 ? successors[0] : document.querySelector("main")).focus({ preventScroll: true });
};

const AGE_MAX_MS = 10_000;
// The screen's own live part includes the status.
const livePart = () => document.querySelector("main [data-live]") ?? document.querySelector("[data-live]");
// These times are of the wall clock, which also runs while the computer sleeps.
let updatedAt = Date.now();
let requestedAt = updatedAt;
let isRefreshing = false;
// Reason why the last refresh has failed.
let failure;

const refresh = async (part) => {
  isRefreshing = true;
  requestedAt = Date.now();
  try {
    const page = await fetched(part.dataset.live, part);
    if (!page.querySelector("[data-region]")) throw new PageError("The server has sent another page.");
    if (part.isConnected) update(page);
    [updatedAt, failure] = [Date.now(), undefined];
  } catch (error) {
    if (part.isConnected) failure = error instanceof PageError ? error.message : "The connection to the server is lost.";
  }
  isRefreshing = false;
  showAge();
};

const ageNotice = document.createElement("div");
// Only the reason is an alert: screen readers would repeat the age every second.
ageNotice.append(Object.assign(document.createElement("strong"), { role: "alert" }), "");

const showAge = () => {
  const age = Date.now() - updatedAt;
  const isStale = Boolean(livePart()) && (Boolean(failure) || age > AGE_MAX_MS);
  document.body.classList.toggle("stale", isStale);
  if (!isStale) return ageNotice.remove();
  const [style, word, reason] = failure ? ["bad", "not updated", failure] : ["plain", "unknown", "Waiting for the server."];
  const seconds = Math.round(age / 1000);
  const subject = livePart().closest("main") ? "This page" : "The status";
  ageNotice.className = `notice ${style}`;
  if (ageNotice.firstChild.textContent !== reason) ageNotice.firstChild.textContent = reason;
  ageNotice.lastChild.nodeValue = ` ${subject} was last updated ${seconds < 120 ? `${seconds} s` : `${Math.floor(seconds / 60)} min`} ago.`;
  if (!ageNotice.isConnected) document.querySelector("main").prepend(ageNotice);
  const summary = document.querySelector(".status summary");
  if (!summary) return;
  summary.querySelector(".light").className = `light ${style}`;
  summary.querySelector(".unseen").textContent = ` (${word})`;
};

// The age is shown during a request too, because one to a silent server takes long to fail.
const keepLive = () => {
  const part = livePart();
  if (document.hidden) return;
  if (part && !isRefreshing && Math.abs(Date.now() - requestedAt) >= part.dataset.every * 1000) refresh(part);
  showAge();
};
setInterval(keepLive, 500);
document.addEventListener("visibilitychange", keepLive);

// Of a long list, only so many parts are in the page, as browsers grow slow with its length. The others are folded: an empty row of their height.
const RENDERED_PARTS = 10;
const kept = [];

const keepPart = (rows) => {
  kept.push(rows);
  if (kept.length <= RENDERED_PARTS) return;
  const distance = ([row]) => Math.abs(row.getBoundingClientRect().top);
  const farthest = kept.reduce((one, other) => (distance(other) > distance(one) ? other : one));
  kept.splice(kept.indexOf(farthest), 1);
  const height = farthest.at(-1).getBoundingClientRect().bottom - farthest[0].getBoundingClientRect().top;
  const row = Object.assign(document.createElement("li"), { rows: farthest, ariaHidden: "true" });
  row.style.height = `${height}px`;
  farthest[0].before(row);
  for (const folded of farthest) folded.remove();
  near.observe(row);
};

const near = new IntersectionObserver((seen) => {
  for (const { isIntersecting, target } of seen) {
    if (!isIntersecting) continue;
    near.unobserve(target);
    target.replaceWith(...target.rows);
    keepPart(target.rows);
  }
}, { rootMargin: "1000px" });

// The next names of a long list, as soon as its end is seen.
const end = new IntersectionObserver((seen) => {
  for (const { isIntersecting, target } of seen) {
    if (!isIntersecting) continue;
    end.unobserve(target);
    const url = new URL(target.href);
    url.searchParams.set("part", "rows");
    fetched(url, target).then(({ body }) => {
      const rows = [...body.children];
      target.closest("li").replaceWith(...rows);
      rows.forEach(ready);
      keepPart(rows.filter((row) => !row.querySelector("[data-next]")));
    }, () => {});
  }
});

const ready = (inside) => {
  for (const origin of all("[data-origin]", inside)) origin.textContent = location.origin;
  for (const button of all("[data-copy], [data-show-all], [data-remove-row]", inside)) button.hidden = false;
  for (const next of all("[data-next]", inside)) end.observe(next);
};

const start = () => {
  ready(document);
  for (const button of all("[data-with-script]")) button.disabled = false;
  for (const button of all("[data-without-script]")) button.hidden = true;
};
start();
document.addEventListener("content", start);
if (document.querySelector("[data-retry]")) setTimeout(() => location.reload(), 3000);
