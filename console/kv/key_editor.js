/** The page of one key: the editor, the review of a change before it is saved, and the key's history. */

import { checkSyntax, codeEditor, formatSelector, syntaxWarning } from '../code.js';
import { changes, tally } from '../diff.js';
import { createDrafts } from '../drafts.js';
import { revertKeys } from './key_revert.js';
import { baseOf, decodeBytes, decodeText, hasMixedEndings, isBinary, keyPath, putKey, storedText } from './key_values.js';
import { to } from '../place.js';
import { read, request, stir, writeBlocked } from '../server.js';
import { lockHolder } from '../sessions.js';
import { age, sign } from '../signs.js';
import { detectFormat } from '../syntax.js';
import { button, confirmByName, download, moreNote, say, told, trouble, typed } from '../talk.js';
import { clock, count, full, ms, past } from '../time.js';
import { draw, each, html, own } from '../view.js';

/** @typedef {import('./key_values.js').Base} Base */
/** @typedef {import('../syntax.js').Format} Format */
/**
 * The inputs of one drawing. `entry` is null if the key does not exist. `selected` is the index of a version, or 0.
 * @typedef {{ key: string, entry: any, stored: Base, base: Base, text: string, format: Format, history: any[],
 *             historyCut: boolean, historySince: string,
 *             blocked: string | null, conflict: boolean,
 *             state: { reviewing: boolean, note: string, selected: number, format: Format | null, versionLimit: number } }} Editor
 */

/** The server recognizes this note, and marks the version as an undo. */
const UNDO_NOTE = 'undo';
/** The server's default and maximum number of versions, and the size at which it ends their list. */
const FIRST_VERSIONS = 100;
const VERSIONS_MAX = 1000;
const VERSIONS_BYTES_MAX = 4 * 1024 * 1024;

/** Unsaved edits by key. @type {ReturnType<typeof createDrafts<{ text: string, base: Base }>>} */
const drafts = createDrafts();

/**
 * Restores the exact bytes and flags of `previous`, or deletes the key if `previous` is null.
 * @param {string} key @param {any} previous @param {number} index the ModifyIndex that the key must have
 */
async function restore(key, previous, index) {
  const response = previous
    ? await putKey(key, new Blob([decodeBytes(previous.Value)]), { index, flags: previous.Flags, note: UNDO_NOTE })
    : await request('DELETE', `${keyPath(key)}?cas=${index}&note=${UNDO_NOTE}`);
  const success = !previous ? `Deleted ${key}.` : index ? 'Reverted to the previous value.' : `Restored ${key}.`;
  told(response, response.body === false ? 'Not reverted: another client modified the key.' : success);
  stir();
}

/** Undoes a save, unless another client has since changed or locked the key. @param {string} key @param {any} previous @param {string} saved */
async function undoSave(key, previous, saved) {
  const response = await request('GET', keyPath(key), undefined, { current: true });
  const current = response.body?.[0];
  if (!current && response.status !== 404) told(response, '');
  else if (!current || decodeText(current.Value) !== saved || current.Session !== previous?.Session) {
    say('Not reverted: another client modified the key.');
  } else await restore(key, previous, current.ModifyIndex);
}

/** Returns the value that saving would store. The result is cached between drawings. @param {Editor} editor */
function valueToStore({ key, base, text }) {
  const cache = own(`value to store ${key} ${base.index}`, () => ({ text, value: storedText(base, text) }));
  if (cache.text !== text) Object.assign(cache, { text, value: storedText(base, text) });
  return cache.value;
}

/** @param {Editor} editor */
async function save({ key, entry, base, text, state }) {
  const value = storedText(base, text);
  const response = await putKey(key, value, { ...base, note: state.note });
  if (response.body === false) {
    state.reviewing = false; // The conflict banner appears when the new value has been read.
  } else if (told(response, 'Saved.', () => undoSave(key, entry, value))) {
    drafts.delete(key);
    Object.assign(state, { reviewing: false, note: '' });
  }
  stir();
  draw();
}

/** @param {Editor} editor */
function deleteButton({ key, entry, blocked }) {
  const act = async () => {
    const response = await request('DELETE', `${keyPath(key)}?cas=${entry.ModifyIndex}`);
    // Undo cannot give a lock back to its session.
    const undo = entry.Session ? undefined : () => restore(key, entry, 0);
    if (response.body === false) say('Not deleted: another client modified the key.');
    else if (told(response, `Deleted ${key}.`, undo)) drafts.delete(key);
    stir();
  };
  const text = `Requests for this key will return 404.${entry.Session ? ' A session holds a lock on this key, and will lose it.' : ''}`;
  return button('Delete…', () => confirmByName({ title: `Delete ${key}`, text, name: key, verb: 'Delete', act }), blocked);
}

/** @param {Editor} editor */
function editView(editor) {
  const { key, entry, base, text, format, blocked, state } = editor;
  const flags = entry?.Flags ? ` · Flags: ${entry.Flags}` : '';
  if (entry && isBinary(entry.Value)) {
    const bytes = decodeBytes(entry.Value);
    const saveFile = () => download(key.slice(key.lastIndexOf('/') + 1), new Blob([bytes], { type: 'application/octet-stream' }));
    return html`<p class="none">Binary value: ${count(bytes.length, 'byte')}.${flags}</p>
      <footer>${button('Download', saveFile)}${deleteButton(editor)}</footer>`;
  }
  const modified = drafts.has(key);
  const problem = checkSyntax(text, format);
  /** @param {HTMLTextAreaElement} field */
  const input = ({ value }) => (value === base.text ? drafts.delete(key) : drafts.set(key, { text: value, base }));
  const review = () => {
    drafts.set(key, { text, base });
    state.reviewing = true;
  };
  return html`${codeEditor({ label: `Value of ${key}`, text, format, readonly: !!blocked, errorLine: problem?.line, input })}
    ${syntaxWarning(problem, format)}
    <footer>
      ${formatSelector(format, (chosen) => (state.format = chosen))}
      <span class="dim">${count(new TextEncoder().encode(valueToStore(editor)).length, 'byte')}${flags}</span><span class="push"></span>
      ${modified ? button('Discard changes', () => void drafts.delete(key)) : entry && deleteButton(editor)}
      ${button(html`Review and save… <kbd>Ctrl S</kbd>`, review, blocked || (!modified && !!entry), 'main')}
    </footer>`;
}

/** @param {Editor} editor */
function reviewView(editor) {
  const { base, text, format, blocked, conflict, state } = editor;
  const problem = checkSyntax(text, format);
  const [before, after] = hasMixedEndings(base) ? [storedText(base, base.text), valueToStore(editor)].map(shownText) : [base.text, text];
  return html`<div class="compare">
    ${changes(before, after, format)}${syntaxWarning(problem, format)}
    <label class="field"><span>Note</span><input value=${state.note} use=${(/** @type {HTMLElement} */ field) => field.focus()}
      @input=${typed((note) => (state.note = note))} placeholder="Optional; stored in the history of the key"></label>
    <footer>
      ${button('Continue editing', () => void (state.reviewing = false))}
      ${button(html`${problem ? 'Save anyway' : 'Save'} <kbd>Ctrl ↵</kbd>`, () => save(editor), blocked || conflict, 'main')}
    </footer>
  </div>`;
}

/** @param {Editor} editor @param {number} position the position of the version in the history, which is newest first */
function versionView({ key, history, format, blocked, state }, position) {
  const version = history[position];
  const previous = history[position + 1];
  const close = () => void (state.selected = 0);
  /** @param {string} current */
  const diff = (current) => changes(shownText(current), shownText(version.Value), format);
  const revert = () => revertKeys(key, String(version.Index), { diff, done: close });
  const gap = previous?.Purged ? 'was purged' : previous?.Withheld && 'needs write permission';
  const content = version.Purged
    ? html`<p class="none">Purged. The value of this version was erased and cannot be restored.</p>`
    : version.Withheld
      ? html`<p class="none">Earlier values need write permission on this key.</p>`
      : html`${gap && html`<p class="hint">The preceding version ${gap}, so all lines are shown as added.</p>`}
        ${changes(shownText(previous?.Value), shownText(version.Value), format)}`;
  return html`<div class="compare">
    <p>${version.By && html`<b>${version.By}</b>, `}${full(ms(version.Time))}${version.Note && `: ${version.Note}`} ${versionLabels(version)}</p>
    ${content}
    <footer>${button('Close', close)}${position > 0 && version.Value !== null && button('Revert to this value…', revert, blocked, 'main')}</footer>
  </div>`;
}
/** Makes carriage returns visible, so that a diff shows a change of line endings. @param {string | null | undefined} value */
const shownText = (value) => (value ?? '').replaceAll('\r', '␍');

/** Returns true if the server does not return the value that a version had. @param {any} version */
const lacksValue = (version) => !!(version?.Purged || version?.Withheld);

/** @param {any} version */
const versionLabels = (version) =>
  [version.Undo && 'undo', version.Purged ? 'purged' : version.Value === null && !version.Withheld && 'deleted'].map((label) => label && html`<span class="badge">${label}</span>`);

/** Returns true if the server may have omitted older versions. @param {any[]} versions @param {number} limit */
function isCut(versions, limit) {
  const measured = own('history size', () => ({ versions: /** @type {any[]} */ ([]), bytes: 0 }));
  // The server escapes more characters than JSON.stringify() does.
  const encoded = () => JSON.stringify(versions).replace(/[<>&]/g, '\\u0000');
  if (measured.versions !== versions) Object.assign(measured, { versions, bytes: new Blob([encoded()]).size });
  return versions.length >= limit || measured.bytes >= VERSIONS_BYTES_MAX;
}

/** Returns the note on the versions that the history omits. @param {Editor} editor */
function historyNote({ key, history, historyCut, historySince, state }) {
  if (!historyCut) return historySince && html`<p class="hint">History starts at ${clock(historySince)}. Earlier versions are not retained.</p>`;
  const text = `The newest ${count(history.length, 'version is', 'versions are')} listed.`;
  if (history.length >= state.versionLimit && state.versionLimit < VERSIONS_MAX) return moreNote(text, () => void (state.versionLimit = VERSIONS_MAX));
  const older = to(['history'], { object: 'key', name: key, before: history.at(-1).Time });
  return html`<p class="hint cut">${text} <a href=${older}>View older changes</a></p>`;
}

/** @param {Editor} editor */
function historyList(editor) {
  const { key, history, historyCut, state } = editor;
  // A version never changes, so each pair is compared once, however often the list is drawn or reloaded.
  const tallies = own(`tallies ${key}`, () => /** @type {Map<string, unknown>} */ (new Map()));
  if (tallies.size > 2 * VERSIONS_MAX) tallies.clear();
  /** @param {any} previous @param {any} version */
  const tallyOf = (previous, version) => {
    const id = `${previous?.Index} ${version.Index} ${version.Time}`;
    if (!tallies.has(id)) tallies.set(id, tally(previous?.Value ?? '', version.Value ?? ''));
    return tallies.get(id);
  };
  /** @param {any} version @param {number} position */
  const item = (version, position) => {
    const previous = history[position + 1];
    const selected = state.selected === version.Index;
    return html`<li><button type="button" class="plain" aria-pressed=${selected} data-tip=${full(ms(version.Time))}
        @click=${() => (state.selected = selected ? 0 : version.Index)}>${clock(version.Time)}</button>
      <span>${version.By} ${versionLabels(version)} <span class="dim">${version.Note}</span></span>
      ${!lacksValue(version) && !lacksValue(previous) && (previous || !historyCut) && tallyOf(previous, version)}</li>`;
  };
  return html`<h3>History</h3><ol class="changes history">${each(history, (version) => version.Index, item)}</ol>${historyNote(editor)}`;
}

/** @param {Editor} editor */
function conflictBanner({ key, stored, text, history: [latest], state }) {
  const compare = () => {
    drafts.set(key, { text, base: stored });
    state.reviewing = true;
  };
  const discard = () => {
    drafts.delete(key);
    state.reviewing = false;
  };
  return html`<div class="banner warns">${sign('warning', true)}<p>
    <b>${latest?.By || 'Another client'} modified this key${latest && ` at ${clock(latest.Time)}`} while you were editing.</b> Your draft is kept.
    ${button('Compare with my draft', compare)}${button('Discard my draft', discard)}</p></div>`;
}

/** @param {Editor} editor */
function header({ key, entry, blocked, history: [latest] }) {
  const folderLength = key.lastIndexOf('/') + 1;
  const status = entry
    ? latest && html`Modified ${age(latest.Time)} ago${latest.By && ` by ${latest.By}`}${latest.Note && `: ${latest.Note}`}.`
    : `This key ${past() ? 'did not exist at this time' : 'does not exist'}.${blocked ? '' : ' Save a value to create it.'}`;
  return html`<header>
    <h2><span class="dim">${key.slice(0, folderLength)}</span>${key.slice(folderLength)}</h2>
    <p class="dim">${status}${entry?.Session && html` <b>Locked by a session.</b>`}</p>
  </header>`;
}

/** @param {string} key */
export function keyEditor(key) {
  const state = own(`key ${key}`, () => /** @type {Editor['state']} */ ({ reviewing: false, note: '', selected: 0, format: null, versionLimit: FIRST_VERSIONS }));
  const { data, error } = read(keyPath(key));
  const versions = read(`x/kv-history/${encodeURIComponent(key)}?limit=${state.versionLimit}`);
  const entry = error?.Status === 404 ? null : data?.[0];
  if (entry === undefined) return trouble(error);
  const stored = baseOf(entry);
  const draft = past() ? undefined : drafts.get(key);
  const { text, base } = draft || { text: stored.text, base: stored };
  const format = state.format || detectFormat(key, base.text || text);
  const history = Array.isArray(versions.data) ? versions.data : [];
  const historyCut = isCut(history, state.versionLimit);
  const historySince = versions.headers?.get('X-Rollcall-Since') || '';
  const blocked = writeBlocked('key', key);
  const editor = { key, entry, stored, base, text, format, history, historyCut, historySince, blocked, conflict: stored.index !== base.index, state };

  /** @param {KeyboardEvent} e */
  const shortcut = (e) => {
    if (!e.ctrlKey && !e.metaKey) return false;
    if (e.key === 's') {
      e.preventDefault();
      state.reviewing = drafts.has(key);
    } else if (e.key === 'Enter' && state.reviewing && !editor.conflict && !blocked) void save({ ...editor, ...drafts.get(key) });
    return true;
  };
  const position = history.findIndex((version) => version.Index === state.selected);
  const view = position >= 0 ? versionView(editor, position) : state.reviewing && draft ? reviewView(editor) : editView(editor);
  const lock = entry?.Session && lockHolder(entry.Session);
  return html`<div class="editor" @keydown=${shortcut}>
    <div>${header(editor)}${editor.conflict && conflictBanner(editor)}${view}</div>
    ${(lock || history.length > 0) && html`<aside>${lock && html`<section class="lock-holder">${lock}</section>`}${history.length > 0 && historyList(editor)}</aside>`}
  </div>`;
}
