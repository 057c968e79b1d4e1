/** Keys: find them by name or value, see the difference before saving, and take back what was wrong. */

import { changes, tally } from './diff.js';
import { asked, go, place, set, to } from './place.js';
import { read, request, stir, writeBlocked } from './server.js';
import { age, sign } from './signs.js';
import { table } from './table.js';
import { ask, button, cancel, closeDialog, confirmByName, dialog, say, told, trouble, typed } from './talk.js';
import { clock, count, full, ms, past, shortDuration } from './time.js';
import { draw, each, html, own } from './view.js';

/** @param {string} key */
const pathOf = (key) => `kv/${encodeURIComponent(key)}`;
/** @param {string} base64 */
const bytes = (base64) => Uint8Array.from(atob(base64 || ''), (c) => c.charCodeAt(0));
/** The text of a value, null if it is none. @param {string} base64 */
function textOf(base64) {
  try {
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes(base64));
  } catch {
    return null;
  }
}

// ---- the tree ----

const unfolded = new Map(); // what was opened or closed by hand
const MOST = 500; // names of one folder that are drawn

/** @param {string} prefix @param {string} open @returns {unknown} */
function folder(prefix, open) {
  const { data, error } = read(`${pathOf(prefix)}?keys&separator=/`);
  const none = Array.isArray(data) && !data.length;
  if ((none && !error) || error?.Status === 404) return prefix === '' && html`<p class="none">No keys.</p>`;
  if (none || !Array.isArray(data)) return trouble(error);
  /** @param {string} key */
  const entry = (key) => {
    const name = key.slice(prefix.length);
    if (!key.endsWith('/') || key === prefix) {
      return html`<li><a data-row href=${to(['keys', key])} aria-current=${open === key ? 'true' : null}>${name || '(folder key)'}</a></li>`;
    }
    const shown = unfolded.get(key) ?? open.startsWith(key);
    const turn = () => {
      unfolded.set(key, !shown);
      if (!shown) go(['keys', key]);
    };
    return html`<li><button type="button" class="folder" data-row aria-expanded=${shown} @click=${turn}><svg viewBox="0 0 8 8"
      aria-hidden="true"><path d="M2 1l4 3-4 3z"></path></svg>${name}</button>${shown && folder(key, open)}</li>`;
  };
  const rest = data.length - MOST;
  return html`<ul>${each(data.slice(0, MOST), (k) => k, entry)}${rest > 0 && html`<li class="dim">and ${count(rest, 'more entry', 'more entries')}: use the search field</li>`}</ul>`;
}

/** @param {string} text */
function found(text) {
  const { data, error } = read(`x/kv-search?q=${encodeURIComponent(text)}`);
  const hits = Array.isArray(data) ? data : [];
  const name = text.trim();
  const fresh = name && !/^\/|\/$/.test(name) && !hits.some((h) => h.Key === name) && (name.includes('/') || !hits.length);
  return html`${error && trouble(error)}<ul class="found">
    ${each(
      hits,
      (h) => h.Key,
      (h) => html`<li><a data-row href=${to(['keys', h.Key], { find: text })}>${h.Key}${h.Line && html`<code>${h.Line}</code>`}</a></li>`,
    )}
    ${fresh && html`<li><a data-row href=${to(['keys', name])}>Create key “${name}”</a></li>`}
  </ul>`;
}

// ---- one key ----

/** @typedef {{ text: string, index: number, flags: number, endings: boolean }} Base what a text was written from */
/** What was written and not saved survives a look elsewhere. @type {Map<string, { text: string, base: Base }>} */
const drafts = new Map();
addEventListener('beforeunload', (e) => {
  if (drafts.size) e.preventDefault();
});

/** Fields know only one end of a line, so the other kind is put back when it is saved. @param {any} entry @returns {Base} */
function baseOf(entry) {
  const text = entry ? textOf(entry.Value) || '' : '';
  const endings = text.includes('\r\n') && !/[^\r]\n/.test(text);
  return { text: text.replace(/\r\n?/g, '\n'), index: entry?.ModifyIndex || 0, flags: entry?.Flags || 0, endings };
}
/** What is wrong with a value that says what it is by its name. @param {string} name @param {string} text */
function mistake(name, text) {
  if (!name.endsWith('.json') || !text.trim()) return '';
  try {
    JSON.parse(text);
    return '';
  } catch (e) {
    return `Not valid JSON: ${/** @type {Error} */ (e).message}`;
  }
}

/** @param {string} name */
function editor(name) {
  const me = own(`key ${name}`, () => ({ step: 'write', note: '', seen: -1 }));
  const { data, error } = read(pathOf(name));
  const log = read(`x/kv-history/${encodeURIComponent(name)}`);
  const history = Array.isArray(log.data) ? log.data : [];
  const missing = error?.Status === 404;
  const entry = missing ? null : data?.[0];
  if (!entry && !missing) return trouble(error);
  const now = baseOf(entry);
  const draft = drafts.get(name);
  const base = draft ? draft.base : now;
  const mine = draft ? draft.text : now.text;
  const moved = draft && now.index !== base.index;
  const still = writeBlocked('key', name);
  const last = history[0];

  /** @param {string | null} text */
  const write = (text) => {
    if (text === null || text === base.text) drafts.delete(name);
    else drafts.set(name, { text, base });
  };
  /** @param {string} text @param {Base} from @param {string} note */
  const put = (text, from, note) => {
    const value = from.endings ? text.replaceAll('\n', '\r\n') : text;
    const why = note && `&note=${encodeURIComponent(note)}`;
    return request('PUT', `${pathOf(name)}?cas=${from.index}&flags=${from.flags}${why}`, value);
  };
  const undo = async () => {
    const current = baseOf((await request('GET', pathOf(name))).body?.[0]);
    const a = entry ? await put(now.text, current, 'reverted') : await request('DELETE', `${pathOf(name)}?cas=${current.index}`);
    told(a, a.body === false ? 'Not reverted: another client modified the key.' : entry ? 'Reverted to the previous value.' : `Deleted ${name}.`);
    stir();
  };
  const save = async () => {
    const a = await put(mine, base, me.note);
    if (a.status === 200 && a.body !== true) {
      me.step = 'write'; // somebody was faster; the page says so above the text
    } else if (told(a, 'Saved.', undo)) {
      drafts.delete(name);
      Object.assign(me, { step: 'write', note: '', seen: -1 });
    }
    stir();
    draw();
  };
  const remove = () =>
    confirmByName({
      title: `Delete ${name}`,
      text: 'Requests for this key will return 404.',
      name,
      verb: 'Delete',
      act: async () => {
        const a = await request('DELETE', `${pathOf(name)}?cas=${now.index}`);
        const back = async () => {
          told(await put(now.text, { ...now, index: 0 }, 'reverted'), `Restored ${name}.`);
          stir();
        };
        if (a.status === 200 && a.body !== true) say('Not deleted: another client modified the key.');
        else if (told(a, `Deleted ${name}.`, textOf(entry?.Value) === null ? undefined : back)) write(null);
        stir();
      },
    });
  /** @param {KeyboardEvent} e */
  const key = (e) => {
    if (!e.ctrlKey && !e.metaKey) return false;
    if (e.key === 's') {
      e.preventDefault();
      if (drafts.has(name)) me.step = 'compare';
      return true;
    }
    if (e.key === 'Enter' && me.step === 'compare' && !moved && !still) void save();
    return true;
  };

  // ---- its three faces: a version of the past, the comparison, the text ----
  const old = me.seen >= 0 ? history[me.seen] : null;
  const version = () => html`<div class="compare">
    <p><b>${old.By}</b>, ${full(ms(old.Time))}${old.Note && `: ${old.Note}`}${old.Value === null && ': deleted'}</p>
    ${changes(history[me.seen + 1]?.Value ?? '', old.Value ?? '')}
    <footer>
      ${button('Close', () => (me.seen = -1))}
      ${
        (me.seen > 0 || missing) &&
        old.Value !== null &&
        !still &&
        html`<button type="button" class="main" @click=${() => {
          write(old.Value);
          Object.assign(me, { note: `reverted to the value of ${clock(old.Time)}`, seen: -1, step: 'compare' });
        }}>Revert to this value…</button>`
      }
    </footer>
  </div>`;
  const comparison = () => html`<div class="compare">
    ${changes(base.text, mine)}
    <label class="field"><span>Note</span><input value=${me.note} use=${(/** @type {HTMLElement} */ f) => f.focus()}
      @input=${typed((v) => (me.note = v))} placeholder="Optional; stored in the history of the key"></label>
    <footer>
      ${button('Continue editing', () => (me.step = 'write'))}
      ${button(html`Save <kbd>Ctrl ↵</kbd>`, save, still || moved, 'main')}
    </footer>
  </div>`;
  const wrong = mistake(name, mine);
  const binary = entry && textOf(entry.Value) === null;
  const size = count(binary ? bytes(entry.Value).length : new TextEncoder().encode(mine).length, 'byte');
  const rows = Math.min(28, Math.max(6, mine.split('\n').length + 1));
  const review = () => {
    if (!draft) drafts.set(name, { text: mine, base });
    me.step = 'compare';
  };
  const writing = () => html`<textarea spellcheck="false" aria-label="Value of ${name}" readonly=${!!still} rows=${rows} value=${mine}
      @input=${typed(write)}></textarea>
    <footer>
      <span class="dim">${wrong ? html`${sign('warning', true)} ${wrong}` : size}</span><span class="push"></span>
      ${entry && !draft && button('Delete…', remove, still)}
      ${draft && button('Discard changes', () => write(null))}
      ${button(html`Review and save… <kbd>Ctrl S</kbd>`, review, still || (!draft && !missing), 'main')}
    </footer>`;
  const face = () => {
    if (old) return version();
    if (binary) {
      return html`<p class="none">Binary value: ${size}.</p><footer>${button('Delete…', remove, still)}</footer>`;
    }
    return me.step === 'compare' && draft ? comparison() : writing();
  };
  const parts = name.split('/');
  const says = missing
    ? `This key ${past() ? 'did not exist at this time' : 'does not exist'}.${still ? '' : ' Save a value to create it.'}`
    : last && html`Modified ${age(last.Time)} ago${last.By && ` by ${last.By}`}${last.Note && `: ${last.Note}`}.`;
  const warning = () => html`<div class="banner warns">${sign('warning', true)}<p>
    <b>${last?.By || 'Another client'} modified this key${last && ` at ${clock(last.Time)}`} while you were editing.</b> Your draft is kept.
    <button type="button" @click=${() => {
      drafts.set(name, { text: mine, base: now });
      me.step = 'compare';
    }}>Compare with my draft</button>
    <button type="button" @click=${() => {
      drafts.delete(name);
      me.step = 'write';
    }}>Discard my draft</button></p></div>`;
  /** @param {any} h @param {number} i */
  const step = (h, i) => html`<li><button type="button" class="plain" aria-pressed=${me.seen === i} data-tip=${full(ms(h.Time))}
      @click=${() => (me.seen = me.seen === i ? -1 : i)}>${clock(h.Time)}</button>
    <span>${h.By}${h.Note && html` <span class="dim">${h.Note}</span>`}</span>${tally(history[i + 1]?.Value ?? '', h.Value ?? '')}</li>`;
  return html`<div class="editor" @keydown=${key}>
    <div>
      <header>
        <h2>${parts.map((p, i) => (i < parts.length - 1 ? html`<span class="dim">${p}/</span>` : p))}</h2>
        <p class="dim">${says}${entry?.Session && html` Locked by session <b>${entry.Session}</b>.`}</p>
      </header>
      ${moved && warning()}${face()}
    </div>
    ${history.length > 0 && html`<aside><h3>History</h3><ol class="changes history">${each(history, (h) => h.Index, step)}</ol></aside>`}
  </div>`;
}

/** Shows what would come back, and brings it back in one step. @param {string} prefix @param {string} to an age or a time */
async function bringBack(prefix, to) {
  const path = `x/kv-undo/${encodeURIComponent(prefix)}?recurse&to=${encodeURIComponent(to)}`;
  const plan = await request('PUT', `${path}&dry-run`);
  const keys = plan.body?.Keys || [];
  if (plan.status !== 200 || !keys.length) {
    told(plan, 'No keys have changed since that time.');
    return;
  }
  const send = async () => {
    closeDialog();
    told(await request('PUT', `${path}&cas=${plan.body.Index}`), `Reverted ${count(keys.length, 'key')}.`);
    stir();
  };
  const list = keys.slice(0, 20).map((/** @type {any} */ k) => html`<li><span class="dim">${k.Act}</span> ${k.Key}</li>`);
  const text = html`<p>These changes are applied in one transaction, which fails if another client modifies one of the keys first:</p>
    <ul>${list}${keys.length > 20 && html`<li>and ${count(keys.length - 20, 'more key')}</li>`}</ul>
    <footer>${cancel()}${button('Revert', send, false, 'main')}</footer>`;
  ask(() => dialog(`Revert ${count(keys.length, 'key')}`, text));
}
/** A folder: a new key in it, what was in it, or an end to all of it. @param {string} prefix */
function folderPane(prefix) {
  const me = own(`folder ${prefix}`, () => ({ name: '', to: '-10m' }));
  const { data } = read(`${pathOf(prefix)}?keys`);
  const all = Array.isArray(data) ? data.length : 0;
  const remove = () =>
    confirmByName({
      title: `Delete ${count(all, 'key')}`,
      text: html`All keys with the prefix <b>${prefix}</b> will be deleted, including keys created after this dialog opened.`,
      name: prefix,
      verb: 'Delete all',
      act: async () => {
        if (told(await request('DELETE', `${pathOf(prefix)}?recurse`), `Deleted all keys under ${prefix}.`)) go(['keys']);
        stir();
      },
    });
  /** @param {Event} e */
  const make = (e) => {
    e.preventDefault();
    if (me.name) go(['keys', prefix + me.name]);
  };
  return html`<h2>${prefix}</h2><p class="dim">${count(all, 'key')}</p>
    <form class="inline" @submit=${make}>
      <input aria-label="New key name" placeholder="New key name" spellcheck="false" value=${me.name} @input=${typed((v) => (me.name = v))}>
      <button disabled=${!me.name || past() > 0}>Create key…</button>
    </form>
    <div class="inline">
      <input aria-label="Time to revert to" size="8" value=${me.to} @input=${typed((v) => (me.to = v))}>
      ${button('Revert to this time…', () => bringBack(prefix, me.to), writeBlocked('key', prefix))}
      ${button('Delete all…', remove, writeBlocked('key', prefix, 'write-prefix') || !all)}
    </div>`;
}

/** @param {any} r */
const endSession = (r) =>
  confirmByName({
    title: `Invalidate session ${r.Name || r.ID}`,
    text: 'The locks of this session are released immediately. The lock holder may not notice and may keep running.',
    name: r.Name || r.ID,
    verb: 'Invalidate',
    act: async () => {
      told(await request('PUT', `session/destroy/${encodeURIComponent(r.ID)}`), 'Session invalidated.');
      stir();
    },
  });
const sessions = () => html`<h2>Lock sessions</h2>${table({
  url: 'x/list/sessions',
  what: 'session',
  empty: 'No locks are held.',
  key: (r) => `${r.ID} ${r.Key}`,
  columns: [
    { sort: 'Key', title: 'Key', cell: (r) => (r.Key ? html`<a href=${to(['keys', r.Key])}>${r.Key}</a>` : html`<span class="dim">none</span>`) },
    { sort: 'Name', title: 'Session', cell: (r) => r.Name || html`<span class="dim">${r.ID}</span>` },
    { sort: 'Node', title: 'Node', hide: 's', cell: (r) => html`<a href=${to(['node', r.Node])}>${r.Node}</a>` },
    { title: 'Session TTL', hide: 'm', number: true, cell: (r) => shortDuration(r.TTL || '') || html`<span class="dim">–</span>` },
    {
      title: html`<span class="unseen">Actions</span>`,
      width: 'w-has',
      number: true,
      cell: (r) => button('Invalidate…', () => endSession(r), writeBlocked('session', r.Node), 'plain'),
    },
  ],
})}`;

/** What tells of changes here. */
export function keysRead() {
  const name = place.args.join('/');
  return !name || name.endsWith('/') ? `${pathOf(name)}?keys&separator=/` : pathOf(name);
}
export function keys() {
  const name = place.args.join('/');
  const text = asked('find');
  const back = button('‹ All keys', () => go(['keys']), false, 'plain only-s');
  const pane = !name ? sessions() : name.endsWith('/') ? folderPane(name) : editor(name);
  return html`<div class="head"><h1>Key/Value</h1></div>
    <div class="split tree ${name && !name.endsWith('/') ? 'open' : ''}">
      <nav aria-label="Keys">
        <input type="search" class="filter" data-filter placeholder="Search by name or value" aria-label="Search keys by name or value"
          value=${text} @input=${typed((v) => set({ find: v }))}>
        ${text ? found(text) : folder('', name)}
      </nav>
      <div class="pane">${name && back}${[{ ...html`${pane}`, key: name }]}</div>
    </div>`;
}
