// Site search. `sections` holds [URL, headings, text] for every section of the site.
const field = document.querySelector("input");
const found = document.querySelector("#found");
const pages = document.querySelector("#pages");

// Pages with all words in their title come first, then sections with all words in their headings,
// then those that have them in their text.
function rank(section, words) {
  const heads = section[1].toLowerCase();
  const all = heads + " " + section[2].toLowerCase();
  if (words.every((word) => heads.includes(word))) return heads.includes(": ") ? 2 : 3;
  return words.every((word) => all.includes(word)) ? 1 : 0;
}

// Return an excerpt around the first match.
function excerpt(text, words) {
  const small = text.toLowerCase();
  const places = words.map((word) => small.indexOf(word)).filter((place) => place >= 0);
  const near = places.length ? Math.min(...places) - 30 : 0;
  const begin = near > 0 ? text.indexOf(" ", near) + 1 : 0;
  const end = text.indexOf(" ", begin + 90);
  return (begin ? "… " : "") + (end < 0 ? text.slice(begin) : text.slice(begin, end) + " …");
}

field.addEventListener("input", () => {
  const words = field.value.toLowerCase().split(/\s+/).filter(Boolean);
  pages.hidden = words.length > 0;
  found.replaceChildren();
  found.parentElement.scrollTop = 0;
  if (!words.length) return;
  const hits = sections
    .map((section) => [rank(section, words), section])
    .filter((hit) => hit[0])
    .sort((a, b) => b[0] - a[0]);
  for (const [, section] of hits.slice(0, 30)) {
    const link = document.createElement("a");
    link.href = section[0];
    link.textContent = section[1];
    const hint = document.createElement("small");
    hint.textContent = excerpt(section[2], words);
    link.append(hint);
    found.append(link);
  }
  if (!hits.length) found.textContent = "Nothing found.";
});
