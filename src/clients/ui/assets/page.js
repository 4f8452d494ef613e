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
    if (answer.ok) return location.assign("/ui/");
    const text = await answer.text();
    message.textContent = text.startsWith("{") ? JSON.parse(text).errors.join("; ") || `The server answered ${answer.status}.` : text;
  } catch {
    message.textContent = "The server does not answer: look whether the snapshot is in place before you try again.";
  }
  button.disabled = false;
});

const fetched = async (url, element) => {
  const answer = await fetch(url, { headers: { accept: "text/html" } });
  // A redirect means that the page is obsolete: unsealed, completed or signed out. If this page's own form caused that, its response is
  // on the way or has replaced `element`, and a reload would discard values that are shown only once.
  if (answer.redirected && element.isConnected && !document.querySelector("main").inert) location.reload();
  if (!answer.ok || answer.redirected) throw new Error("no part");
  return new DOMParser().parseFromString(await answer.text(), "text/html").body;
};

// Replaces only the nodes that differ, so that a click, a selection and a scroll position survive.
const patch = (parent, next) => {
  const children = [...next.childNodes];
  if (children.length !== parent.childNodes.length) return parent.replaceChildren(...children);
  children.forEach((child, at) => {
    const current = parent.childNodes[at];
    if (current.cloneNode().isEqualNode(child.cloneNode())) patch(current, child);
    else current.replaceWith(child);
  });
};

// The status light follows a part that shows the health report.
const setLight = (style, word) => {
  const summary = document.querySelector(".status summary");
  if (!summary) return;
  summary.querySelector(".light").className = `light ${style}`;
  summary.querySelector(".unseen").textContent = ` (${word})`;
};

// Refreshes a part while the page is visible and the focus is elsewhere.
const keepLive = (part) => {
  const hasFocus = () => part.contains(document.activeElement) && document.activeElement !== document.body;
  const refresh = async () => {
    if (!part.isConnected) return;
    if (!document.hidden && !hasFocus()) {
      try {
        const next = await fetched(part.dataset.live, part);
        const scrolled = [...all(".scroll", part)].map((table) => table.scrollLeft);
        ready(next);
        if (!hasFocus()) patch(part, next);
        all(".scroll", part).forEach((table, at) => (table.scrollLeft = scrolled[at] ?? 0));
        part.classList.remove("stale");
        for (const { dataset } of all("[data-light]", part)) setLight(dataset.light, dataset.word);
      } catch {
        part.classList.add("stale");
        if (part.querySelector("[data-light]")) setLight("plain", "unknown");
      }
    }
    setTimeout(refresh, part.dataset.every * 1000);
  };
  setTimeout(refresh, part.dataset.every * 1000);
};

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
    fetched(url, target).then((body) => {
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
  for (const part of all("[data-live]")) keepLive(part);
  for (const button of all("[data-with-script]")) button.disabled = false;
  for (const button of all("[data-without-script]")) button.hidden = true;
};
start();
document.addEventListener("content", start);
if (document.querySelector("[data-retry]")) setTimeout(() => location.reload(), 3000);
