/** One search for everything there is and for everything one can do, and the keys that do it. */

import { instanceKey } from './instance_key.js';
import { logOut } from './login.js';
import { go, place, set, wish, wishes } from './place.js';
import { atMoment, hasToken, request } from './server.js';
import { jump, sign, STATES, WORDS } from './signs.js';
import { ask, closeDialog, dialog, mayBeHidden, typed } from './talk.js';
import { clock, iso, names, parseLocalTime, past, shortId } from './time.js';
import { draw, html, own } from './view.js';

/** Screens, with the key that follows G. @type {[string, string, string][]} */
export const SCREENS = [
  ['', 'Overview', 'O'],
  ['services', 'Services', 'S'],
  ['nodes', 'Nodes', 'N'],
  ['routes', 'Routes', 'R'],
  ['keys', 'Key/Value', 'K'],
  ['history', 'History', 'H'],
  ['access', 'ACL', 'A'],
  ['servers', 'Servers', 'V'],
  ['datacenters', 'Datacenters', 'D'],
];

/** @typedef {{ kind: string, name: string, detail?: string, state?: string, keys?: string, run: () => unknown }} Hit */

/** @param {boolean} all @returns {Hit[]} */
function acts(all) {
  const screens = SCREENS.map(([s, name, key]) => ({ kind: 'screen', name, keys: `G ${key}`, run: () => go([s]) }));
  if (!all) return screens;
  const [service] = ['service', 'explain'].includes(place.screen) ? place.args : [];
  /** @type {(Hit | 0 | '' | undefined | false)[]} */
  const more = [
    service && { kind: 'action', name: `Explain query results for ${service}`, keys: 'E', run: () => go(['explain', service]) },
    { kind: 'screen', name: 'Lock sessions', run: () => go(['keys']) },
    { kind: 'screen', name: 'Policies', run: () => go(['access'], { tab: 'policies' }) },
    { kind: 'screen', name: 'Roles', run: () => go(['access'], { tab: 'roles' }) },
    { kind: 'screen', name: 'Auth methods and binding rules', run: () => go(['access'], { tab: 'auth-methods' }) },
    !past() && { kind: 'action', name: 'Create key', run: () => go(['keys'], { create: '1' }) },
    past() && { kind: 'action', name: 'Back to now', keys: 'N', run: () => set({ at: '' }) },
    { kind: 'action', name: wishes.clock ? 'Show relative times' : 'Show absolute times', keys: 'T', run: () => wish({ clock: !wishes.clock }) },
    { kind: 'action', name: 'Use the light theme', run: () => wish({ theme: 'light' }) },
    { kind: 'action', name: 'Use the dark theme', run: () => wish({ theme: 'dark' }) },
    { kind: 'action', name: 'Use the system theme', run: () => wish({ theme: '' }) },
    { kind: 'action', name: 'Show keyboard shortcuts', keys: '?', run: help },
    hasToken() ? { kind: 'action', name: 'Log out', run: logOut } : { kind: 'action', name: 'Log in', run: () => go(['login']) },
  ];
  return [...screens, .../** @type {Hit[]} */ (more.filter(Boolean))];
}
/** Offers the state at a time such as "14:03". @param {string} text @returns {Hit[]} */
function moments(text) {
  const then = parseLocalTime(text);
  if (!then || then > Date.now()) return [];
  return [{ kind: 'time', name: `View the state at ${clock(then, Date.now())}`, run: () => set({ at: iso(then) }, true) }];
}
/** @param {any} h @returns {Hit} */
function found(h) {
  const [screen, thing = '', more = ''] = h.Go || [];
  const query = { route: { q: more }, policy: { policy: more } }[/** @type {string} */ (h.Kind)] || { i: h.Node ? instanceKey({ Node: h.Node, ID: more }) : more };
  return { kind: h.Kind, name: h.Name, detail: h.Detail, state: h.State, run: () => go([screen, thing], query) };
}

/** The server returns at most this many hits of each kind. */
const HITS_MAX = 7;
/** For each kind of hit, the screen that lists all matches, and the parameter of its filter. @type {Record<string, string[]>} */
const FULL_LISTS = { service: ['services', 'q'], node: ['nodes', 'q'], key: ['keys', 'find'], route: ['routes', 'q'] };
/** Returns the kinds of which more objects may match. @param {Hit[]} hits */
const cutKinds = (hits) => [...new Set(hits.map((h) => h.kind))].filter((kind) => hits.filter((h) => h.kind === kind).length >= HITS_MAX);
/** Returns an entry for each kind that is cut and has a full list. @param {Search} me @returns {Hit[]} */
const fullLists = ({ hits, text }) =>
  cutKinds(hits)
    .filter((kind) => FULL_LISTS[kind])
    .map((kind) => ({ kind: 'list', name: `All matching ${kind}s`, run: () => go([FULL_LISTS[kind][0]], { [FULL_LISTS[kind][1]]: text.trim() }) }));

/** @typedef {{ text: string, hits: Hit[], on: number, asked: number, answered: number, enter: boolean, error?: string }} Search */
/** @param {Search} me */
async function look(me) {
  const asked = ++me.asked;
  const text = me.text.trim();
  const a = text ? await request('GET', atMoment(`x/search?q=${encodeURIComponent(text)}`)) : null;
  if (asked !== me.asked) return;
  me.hits = Array.isArray(a?.body) ? a.body.map(found) : [];
  me.error = a?.error?.Message;
  me.on = 0;
  me.answered = asked;
  if (me.enter) choose(everything(me)[0]);
  draw();
}
/** @param {Search} me */
function everything(me) {
  const words = me.text.toLowerCase().split(/\s+/);
  const todo = acts(me.text !== '').filter((a) => words.every((w) => `${a.kind} ${a.name}`.toLowerCase().includes(w)));
  return [...moments(me.text), ...me.hits, ...fullLists(me), ...todo];
}
/** @param {Hit | undefined} h */
function choose(h) {
  closeDialog();
  void h?.run();
}
function searching() {
  const me = own('search', () => /** @type {Search} */ ({ text: '', hits: [], on: 0, asked: 0, answered: 0, enter: false }));
  const all = everything(me);
  const cut = cutKinds(me.hits);
  const waits = me.answered !== me.asked;
  /** @param {KeyboardEvent} e */
  const key = (e) => {
    const k = e.ctrlKey ? { n: 'ArrowDown', p: 'ArrowUp' }[e.key] : e.key;
    if (k === 'Enter') {
      e.preventDefault();
      if (waits) me.enter = true; // the answer to what was typed decides
      else choose(all[me.on]);
      return true;
    }
    if ((k !== 'ArrowDown' && k !== 'ArrowUp') || !all.length) return false;
    e.preventDefault();
    me.on = (me.on + (k === 'ArrowDown' ? 1 : all.length - 1)) % all.length;
    document.getElementById(`hit${me.on}`)?.scrollIntoView({ block: 'nearest' });
    return true;
  };
  /** @param {Hit} h @param {number} i */
  const row = (h, i) => html`<li id="hit${i}" role="option" aria-selected=${i === me.on} @click=${() => choose(h)}
    @pointermove=${() => i !== me.on && ((me.on = i), true)}>
    <span class="kind">${h.kind}</span>${h.state && h.state !== 'passing' && sign(h.state)}<span class="name">${h.kind === 'instance' ? shortId(h.name) : h.name}</span><span
      class="about">${h.detail}</span>${h.keys && html`<kbd>${h.keys}</kbd>`}</li>`;
  return dialog(
    'Search',
    html`<input type="text" role="combobox" aria-expanded="true" aria-controls="hits" aria-activedescendant="hit${me.on}" autofocus
        spellcheck="false" autocomplete="off" placeholder="Service, tag, node, address, key, route, or a time such as 14:03"
        aria-label="Search" value=${me.text} @keydown=${key} @input=${typed((v) => {
          me.text = v;
          void look(me);
        })}>
      <ul id="hits" role="listbox" aria-label="Results">${all.map(row)}</ul>
      ${cut.length > 0 && html`<p class="search-note cut">Only the best ${HITS_MAX} ${names(cut.map((kind) => `${kind}s`))} are shown. Add a word to narrow the search.</p>`}
      ${all.length > 0 && me.error && html`<p class="search-note cut">The search is incomplete. ${me.error}</p>`}
      ${me.text && !waits && !all.length && html`<p class="none">No results for “${me.text}”.</p><div class="search-note">${me.error || mayBeHidden('some entries')}</div>`}`,
    { kind: 'search' },
  );
}
export const search = () => ask(searching);

// ---- all keys ----

/** @type {[string, [string, string][]][]} */
const KEYS = [
  [
    'General',
    [
      ['/ or Ctrl K', 'search'],
      ['G then O S N R K H A V', 'go to Overview, Services, Nodes, Routes, Key/Value, History, ACL, Servers'],
      ['J K', 'next or previous row'],
      ['Enter', 'open the row'],
      ['F', 'filter the table'],
      ['Esc', 'close the dialog or leave the field'],
      ['?', 'show keyboard shortcuts'],
    ],
  ],
  [
    'Timeline',
    [
      ['[ ]', 'previous or next change'],
      ['N', 'back to now'],
      ['T', 'relative or absolute times'],
      ['← →', 'move the focused timeline by one minute'],
    ],
  ],
  [
    'Service',
    [
      ['E', 'explain query results'],
      ['M', 'start or end maintenance'],
      ['U', 'go to the parent screen'],
    ],
  ],
  [
    'Key editor',
    [
      ['Ctrl S', 'review changes'],
      ['Ctrl Enter', 'save the reviewed changes'],
    ],
  ],
];
/** @param {string} k */
const caps = (k) => k.split(' ').map((x) => (/^(or|then)$/.test(x) ? html` ${x} ` : html`<kbd>${x}</kbd> `));
const helping = () =>
  dialog(
    'Keyboard shortcuts',
    html`<div class="key-map">${KEYS.map(
      ([title, keys]) => html`<section><h3>${title}</h3><dl>${keys.map(
        ([k, what]) => html`<div><dt>${caps(k)}</dt><dd>${what}</dd></div>`,
      )}</dl></section>`,
    )}</div>
    <h3>Status icons</h3>
    <p class="legend">${STATES.map((s) => html`<span>${sign(s, true)} ${WORDS[s]}</span>`)}</p>
    <div class="settings">
      <label><input type="checkbox" checked=${wishes.keys} @change=${(/** @type {any} */ e) => wish({ keys: e.target.checked })}> Single-key shortcuts</label>
      <label>Theme <select value=${wishes.theme} @change=${typed((theme) => wish({ theme }))}>
        <option value="">system</option><option value="light">light</option><option value="dark">dark</option></select></label>
    </div>`,
    { kind: 'wide' },
  );
export const help = () => ask(helping);

// ---- single keys, for who does not want to reach for a pointer ----

const TYPING = 'input:not([type=range], [type=checkbox], [type=radio]), textarea, select';
let went = 0; // when G was pressed

/** To the next row; where details stand beside a list, they follow. @param {1 | -1} step */
function walk(step) {
  const rows = /** @type {HTMLElement[]} */ ([...document.querySelectorAll('[data-row]')]);
  let i = rows.indexOf(/** @type {HTMLElement} */ (document.activeElement));
  if (i < 0) i = rows.findIndex((r) => r.getAttribute('aria-current'));
  const row = rows[i < 0 ? (step > 0 ? 0 : rows.length - 1) : Math.max(0, Math.min(rows.length - 1, i + step))];
  row?.focus({ preventScroll: true });
  row?.scrollIntoView({ block: 'nearest' });
  if (row instanceof HTMLAnchorElement && row.closest('.split .list')) location.replace(row.href);
}
function up() {
  const [thing] = place.args;
  /** @type {Record<string, string[]>} */
  const parents = { service: ['services'], explain: ['service', thing], node: ['nodes'], host: ['nodes'] };
  go(parents[place.screen] || ['']);
}
function explain() {
  const inside = ['service', 'explain'].includes(place.screen);
  const row = document.activeElement?.getAttribute('href')?.match(/^#\/service\/([^?]+)/);
  const name = inside ? place.args[0] : row && decodeURIComponent(row[1]);
  if (name) go(['explain', name]);
}
/** @param {string} selector */
const first = (selector) => /** @type {HTMLElement | null} */ (document.querySelector(selector));

/** @type {Record<string, () => unknown>} */
const PRESSED = {
  '/': search,
  '?': help,
  f: () => first('[data-filter]')?.focus(),
  j: () => walk(1),
  k: () => walk(-1),
  n: () => past() && set({ at: '' }),
  t: () => wish({ clock: !wishes.clock }),
  '[': () => jump(-1),
  ']': () => jump(1),
  u: up,
  e: explain,
  m: () => first('[data-maintenance]')?.click(),
};

addEventListener('keydown', (e) => {
  const at = /** @type {Element} */ (e.target);
  const typing = at.closest?.(TYPING);
  const held = e.ctrlKey || e.metaKey;
  if (held && e.key.toLowerCase() === 'k') {
    e.preventDefault();
    search();
    return;
  }
  if (first('dialog[open]')) return;
  if (e.key === 'Escape' && typing) /** @type {HTMLElement} */ (at).blur();
  if (typing || held || e.altKey || !wishes.keys) return;
  const screen = Date.now() - went < 1500 && SCREENS.find((s) => s[2].toLowerCase() === e.key);
  went = e.key === 'g' ? Date.now() : 0;
  const act = screen ? () => go([screen[0]]) : PRESSED[e.key];
  if (!act) return;
  e.preventDefault();
  void act();
});
