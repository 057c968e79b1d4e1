/** The Key/Value screen: the tree of keys, the search by name or value, and the actions on a folder. */

import { createBlocked, createKeyForm } from './key_create.js';
import { keyEditor } from './key_editor.js';
import { revertKeys } from './key_revert.js';
import { keyPath } from './key_values.js';
import { asked, datacenter, go, place, set, to } from '../place.js';
import { read, request, stir, writeBlocked } from '../server.js';
import { sessionTable } from '../sessions.js';
import { button, confirmByName, dialogGuard, firstItems, mayBeHidden, moreNote, say, submit, told, trouble, typed } from '../talk.js';
import { count } from '../time.js';
import { each, html, own } from '../view.js';

const FOLDER_ENTRIES_MAX = 500;
/** The first page of a search is small, because it is requested for each typed character. */
const FIRST_HITS = 60;
const FURTHER_HITS = 500;
/** The folders that the user has expanded or collapsed. @type {Map<string, boolean>} */
const expanded = new Map();

/** @param {string} prefix @param {string} selected @returns {unknown} */
function folderTree(prefix, selected) {
  const { data, error, filtered } = read(`${keyPath(prefix)}?keys&separator=/`);
  const empty = Array.isArray(data) && !data.length;
  if ((empty && !error) || error?.Status === 404) return prefix === '' && html`<p class="none">No keys.</p>${mayBeHidden('keys')}`;
  // The pane suggests the rule for the selected key or folder, which is narrower than the rule for this list.
  if (error?.Status === 403 && selected) return html`<p class="hint">You lack permission to list these keys.</p>`;
  if (empty || !Array.isArray(data)) return trouble(error);
  /** @param {string} key */
  const entry = (key) => {
    const name = key.slice(prefix.length);
    if (!key.endsWith('/') || key === prefix) {
      return html`<li><a data-row href=${to(['keys', key], { value: key === prefix && '1' })} aria-current=${selected === key ? 'true' : null}>${name || '(folder key)'}</a></li>`;
    }
    const open = expanded.get(key) ?? selected.startsWith(key);
    const toggle = () => {
      const collapses = open && selected === key && !asked('value');
      expanded.set(key, !collapses);
      if (!collapses) go(['keys', key]);
    };
    return html`<li><button type="button" class="folder" data-row aria-expanded=${open} @click=${toggle}><svg viewBox="0 0 8 8"
      aria-hidden="true"><path d="M2 1l4 3-4 3z"></path></svg>${name}</button>${open && folderTree(key, selected)}</li>`;
  };
  const { shown, note } = firstItems(`folder ${prefix}`, data, FOLDER_ENTRIES_MAX, 'entry', 'entries');
  return html`<ul>${each(shown, (key) => key, entry)}</ul>${note}${filtered && prefix === '' && mayBeHidden('some keys')}`;
}

/**
 * Reads the first pages of a search. Each page continues after the key at which the previous one stopped.
 * @param {string} text @param {number} pages
 */
function searchPages(text, pages) {
  const path = `x/kv-search?q=${encodeURIComponent(text)}`;
  const hits = [];
  let page = read(`${path}&limit=${FIRST_HITS}`);
  for (let n = 1; ; n++) {
    hits.push(...(Array.isArray(page.data) ? page.data : []));
    const after = page.headers?.get('X-Rollcall-After'); // It is already percent-encoded.
    if (n === pages || !after) return { hits, after, last: page };
    page = read(`${path}&limit=${FURTHER_HITS}&after=${after}`);
  }
}

/** @param {string} text */
function searchResults(text) {
  const state = own(`key search ${text}`, () => ({ pages: 1 }));
  const { hits, after, last } = searchPages(text, state.pages);
  /** @param {any} hit */
  const item = (hit) => html`<li><a data-row href=${to(['keys', hit.Key], { find: text })}>${hit.Key}${hit.Line && html`<code>${hit.Line}</code>`}</a></li>`;
  const isCut = last.headers?.has('X-Rollcall-Cut');
  if (!hits.length && (last.error || !last.data)) return trouble(last.error);
  if (!hits.length && !isCut) return html`<p class="none">No results for “${text}”.</p>${mayBeHidden('keys')}`;
  const stopped = `The search stopped after ${count(hits.length, 'match', 'matches')}. More keys may match.`;
  const note = after ? moreNote(stopped, () => void state.pages++) : html`<p class="hint cut">${stopped}</p>`;
  return html`${isCut && html`<p class="list-note" role="status">First ${count(hits.length, 'match', 'matches')}</p>`}
    <ul class="found">${each(hits, (hit) => hit.Key, item)}</ul>
    ${isCut && note}${trouble(last.error)}${last.filtered && mayBeHidden('some keys')}`;
}

/** The latest deletion of a folder on this page, until it is undone. @type {{ dc: string, prefix: string, index: number } | null} */
let ownDeletion = null;
/** @param {string} prefix */
const folderEventsPath = (prefix) => `x/events?${new URLSearchParams({ type: 'key', key: prefix, limit: '20' })}`;
/** Returns the indexes of the deletions, newest first. @param {any} events a response of x/events @returns {number[]} */
const deletionIndexes = (events) => (Array.isArray(events) ? events : []).filter((event) => event.Text.startsWith('deleted')).map((event) => event.Index);
/** Opens the preview of the folder as it was just before a deletion. @param {string} prefix @param {number} index */
function undoDeletion(prefix, index) {
  const note = 'This restores the folder as it was just before the deletion, and so also reverts later changes.';
  revertKeys(prefix, String(index - 1), { recurse: true, note, done: () => void (ownDeletion = null) });
}

/** Deletes a folder. The response has no index, so the deletion is the first one that the history has gained. @param {string} prefix */
async function deleteKeys(prefix) {
  const dc = datacenter();
  const readEvents = async () => (await request('GET', folderEventsPath(prefix), undefined, { current: true })).body;
  const before = await readEvents();
  if (dc !== datacenter()) {
    say(`${prefix} was not deleted, because you opened another datacenter.`);
    return;
  }
  const response = await request('DELETE', `${keyPath(prefix)}?recurse`);
  const after = response.status === 200 && Array.isArray(before) && dc === datacenter() && (await readEvents());
  const index = deletionIndexes(after).filter((other) => other > (before[0]?.Index ?? 0)).at(-1);
  if (index) ownDeletion = { dc, prefix, index };
  told(response, `Deleted all keys under ${prefix}.`, index && dc === datacenter() ? () => undoDeletion(prefix, index) : undefined);
  stir();
}

/** @param {string} prefix @param {number} total */
async function deleteFolder(prefix, total) {
  const mayOpen = dialogGuard();
  const { body: sessions } = await request('GET', `x/list/sessions?all&limit=1000&q=${encodeURIComponent(prefix)}`);
  if (!mayOpen()) return;
  const locks = sessions?.Rows?.filter((/** @type {any} */ row) => row.Key?.startsWith(prefix)).length;
  const lockWarning = locks ? `${count(locks, 'key is', 'keys are')} locked, and the sessions will lose their locks.` : sessions?.Access !== 'full' && 'Sessions lose their locks on these keys.';
  const text = html`All keys with the prefix <b>${prefix}</b> will be deleted, including keys created after this dialog opened. ${lockWarning}`;
  confirmByName({ title: `Delete ${count(total, 'key')}`, text, name: prefix, verb: 'Delete all', act: () => deleteKeys(prefix) });
}

/** @param {string} prefix */
function folderPane(prefix) {
  const form = own(`folder ${prefix}`, () => ({ target: '' }));
  const { data, error, filtered } = read(`${keyPath(prefix)}?keys`);
  const total = Array.isArray(data) ? data.length : 0;
  const remembered = ownDeletion?.prefix === prefix && ownDeletion.dc === datacenter() && ownDeletion.index;
  const deletion = remembered || deletionIndexes(read(error?.Status === 404 && folderEventsPath(prefix)).data)[0];
  const blocked = writeBlocked('key', prefix);
  const loaded = data || error?.Status === 404;
  const summary = html`<p class="dim">${count(total, 'key')}</p>${(!total || filtered) && mayBeHidden('keys in this folder')}`;
  // A folder that the token cannot list is reported as not found, with the missing rule.
  const denial = error?.Needs && trouble({ ...error, Status: 403, Message: 'You lack permission to read this folder.' });
  return html`<h2>${prefix}</h2>${denial || (loaded ? summary : trouble(error))}
    <form class="inline" @submit=${submit(() => revertKeys(prefix, form.target.trim(), { recurse: true }))}>
      <label>Earlier time or age <input required size="12" placeholder="Such as -10m" value=${form.target} @input=${typed((target) => (form.target = target))}></label>
      <button disabled=${!!blocked} data-tip=${blocked}>Revert to this time…</button>
      ${button('Delete all…', () => deleteFolder(prefix, total), writeBlocked('key', prefix, 'write-prefix') || !total)}
    </form>
    ${deletion && html`<div class="acts below">${button('Restore the deleted keys…', () => undoDeletion(prefix, deletion), blocked, 'main')}</div>`}`;
}

/** Returns the path of the blocking query that detects changes on this screen. */
export function keysRead() {
  const name = place.args.join('/');
  return !name || (name.endsWith('/') && !asked('value')) ? `${keyPath(name)}?keys&separator=/` : keyPath(name);
}

export function keys() {
  const name = place.args.join('/');
  const folder = name.slice(0, name.lastIndexOf('/') + 1);
  const creating = !!asked('create');
  const text = asked('find');
  const pane = () => {
    if (creating) return createKeyForm(folder);
    if (!name) return html`<h2>Lock sessions</h2>${sessionTable()}`;
    return name === folder && !asked('value') ? folderPane(name) : keyEditor(name);
  };
  return html`<div class="head with-acts key-head">
      <h1>Key/Value</h1>${button('Create key…', () => go(['keys', folder], { create: '1' }), createBlocked())}
    </div>
    <div class="split tree ${creating || name !== folder || asked('value') ? 'open' : ''}">
      <nav aria-label="Keys">
        <input type="search" class="filter" data-filter placeholder="Search by name or value" aria-label="Search keys by name or value"
          value=${text} @input=${typed((find) => set({ find }))}>
        ${text ? searchResults(text) : folderTree('', name)}
      </nav>
      <div class="pane">${name && button('‹ All keys', () => go(['keys']), false, 'plain only-s')}${[{ ...html`${pane()}`, key: name }]}</div>
    </div>`;
}
