/** The editor for ACL rules, with completion. Only the server interprets rules: see permissions.js. */

import { codeEditor, LINE_HEIGHT_PX } from '../code.js';
import { request } from '../server.js';
import { draw, html, own } from '../view.js';

/** Resources whose rules have no name. */
export const UNNAMED_RESOURCES = ['acl', 'operator', 'keyring', 'mesh', 'peering'];

/** @type {[string, string][]} */
const BEGINNINGS = [
  ['key_prefix', 'keys by prefix'],
  ['key', 'one key'],
  ['service_prefix', 'services by prefix'],
  ['service', 'one service'],
  ['node_prefix', 'nodes by prefix'],
  ['node', 'one node'],
  ['session_prefix', 'sessions'],
  ['event_prefix', 'events'],
  ['query_prefix', 'prepared queries'],
  ['agent_prefix', 'agent endpoints'],
  ['operator', 'cluster operations'],
  ['acl', 'tokens and policies'],
];
/** @type {[string, string][]} */
const GRANTS = [
  ['read', 'read only'],
  ['write', 'read and write'],
  ['deny', 'no access'],
];

/** Names that exist and begin so. @param {string} kind @param {string} begins @returns {Promise<string[]>} */
export async function known(kind, begins) {
  const a = await request('GET', `x/complete?resource=${kind}&q=${encodeURIComponent(begins)}`);
  return Array.isArray(a.body) ? a.body : [];
}

/**
 * @typedef {{ text: string, note: string, from: number, insert: string, caret: number }} Hint
 * from: where in the text what it replaces begins. caret: where to go on, counted from there.
 */
/**
 * What could stand at the caret. An empty line has suggestions only on request.
 * @param {string} text @param {number} at @param {boolean} requested @returns {Promise<Hint[]>}
 */
async function hints(text, at, requested) {
  const line = text.slice(text.lastIndexOf('\n', at - 1) + 1, at);
  const free = /^\s*(\n|$)/.test(text.slice(at));
  const word = line.match(/^\s*(\w*)$/);
  if (word && free && (word[1] || requested)) {
    return BEGINNINGS.filter(([s]) => s.startsWith(word[1])).map(([s, note]) => {
      const whole = UNNAMED_RESOURCES.includes(s);
      const insert = whole ? `${s} = "read"` : `${s} "" { policy = "read" }`;
      return { text: s, note, from: at - word[1].length, insert, caret: whole ? insert.length : s.length + 2 };
    });
  }
  const level = line.match(/(?:policy|acl|operator|keyring)\s*=\s*"(\w*)$/);
  if (level) {
    return GRANTS.filter(([l]) => l.startsWith(level[1]) && l !== level[1]).map(([l, note]) => ({
      text: l,
      note,
      from: at - level[1].length,
      insert: l,
      caret: l.length,
    }));
  }
  const name = line.match(/(key|service|node)(?:_prefix)?\s+"([^"]*)$/);
  if (!name) return [];
  const names = await known(name[1], name[2]);
  return names
    .filter((n) => n !== name[2] && !/["\\\n]/.test(n))
    .map((n) => ({ text: n, note: '', from: at - name[2].length, insert: n, caret: n.length }));
}

/**
 * Renders the editor.
 * @param {string} label @param {string} text @param {(text: string) => void} change
 * @param {{ readonly: boolean, errorLine: number }} options
 */
export function rulesField(label, text, change, { readonly, errorLine }) {
  const me = own(`rules ${label}`, () => ({ hints: /** @type {Hint[]} */ ([]), on: -1, caret: 0, x: 0, y: 0, asked: 0 }));
  /** @param {HTMLTextAreaElement} field */
  const look = async (field, requested = false) => {
    const asked = ++me.asked;
    const at = field.selectionStart;
    const found = (await hints(field.value, at, requested)).slice(0, 8);
    if (asked !== me.asked) return;
    const lines = field.value.slice(0, at).split('\n');
    me.hints = document.activeElement === field ? found : [];
    me.on = -1;
    me.caret = at;
    me.x = Math.min(40, lines[lines.length - 1].length);
    me.y = lines.length * LINE_HEIGHT_PX + 10 - field.scrollTop;
    draw();
  };
  /** Discards the suggestions if the caret has left their place, and then returns true. @param {HTMLTextAreaElement} field */
  const discardIfMoved = (field) => {
    const hasMoved = me.hints.length > 0 && (field.selectionStart !== me.caret || field.selectionEnd !== me.caret);
    if (hasMoved) me.hints = [];
    return hasMoved;
  };
  /** @param {HTMLTextAreaElement} field @param {Hint} h */
  const take = (field, h) => {
    if (discardIfMoved(field)) return;
    field.setRangeText(h.insert, h.from, field.selectionStart, 'end');
    field.setSelectionRange(h.from + h.caret, h.from + h.caret);
    change(field.value);
    me.hints = [];
    field.focus();
    void look(field);
  };
  /** @param {KeyboardEvent} e */
  const key = (e) => {
    const field = /** @type {HTMLTextAreaElement} */ (e.currentTarget);
    if (e.key === ' ' && e.ctrlKey && !readonly) void look(field, true);
    if (discardIfMoved(field)) return true;
    const n = me.hints.length;
    const act = {
      ArrowDown: () => (me.on = (me.on + 1) % n),
      ArrowUp: () => (me.on = (Math.max(me.on, 0) + n - 1) % n),
      Enter: () => take(field, me.hints[me.on]),
      Tab: () => take(field, me.hints[me.on]),
      Escape: () => (me.hints = []),
    }[e.key];
    // Enter and Tab accept only a suggestion that the user has selected.
    if (!n || !act || (me.on < 0 && ['Enter', 'Tab'].includes(e.key))) return false;
    e.preventDefault();
    e.stopPropagation();
    act();
    return true;
  };
  /** @param {HTMLElement} list */
  const place = (list) => {
    list.style.translate = `${me.x}ch ${me.y}px`;
  };
  /** @param {Hint} h @param {number} i */
  const option = (h, i) => html`<li role="option" aria-selected=${i === me.on} @pointerdown=${(/** @type {Event} */ e) => {
    e.preventDefault();
    const box = /** @type {Element} */ (e.currentTarget).closest('.code');
    take(/** @type {HTMLTextAreaElement} */ (box?.querySelector('textarea')), h);
  }}><b>${h.text}</b> <span class="dim">${h.note}</span></li>`;
  const shown = me.hints.length > 0 && [
    { ...html`<ul class="hints" role="listbox" aria-label="Suggestions" use=${place}>${me.hints.map(option)}</ul>`, key: me.asked },
  ];
  /** @param {HTMLTextAreaElement} field */
  const input = (field) => {
    change(field.value);
    me.on = -1;
    void look(field);
  };
  const format = text.trimStart().startsWith('{') ? 'json' : 'hcl';
  return codeEditor({ label, text, format, readonly, errorLine, input, keydown: key, blur: () => (me.hints = []), overlay: shown });
}
