/** What changed between two texts, line by line. */

import { highlighter } from './code.js';
import { count } from './time.js';
import { html, own } from './view.js';

/** @typedef {{ op: ' ' | '+' | '-', text: string, line: number }} Line line: its number in the new text, 0 for what is gone */

const CELLS = 4e6; // lines times lines; what is longer is shown as replaced

/** @param {string} before @param {string} after @returns {Line[]} */
export function compare(before, after) {
  // An empty text has no lines. A final newline is a line of its own only if the other text ends without one.
  const terminated = [before, after].every((t) => !t || t.endsWith('\n'));
  const [a, b] = [before, after].map((t) => (t ? t.split('\n').slice(0, terminated ? -1 : undefined) : []));
  let head = 0;
  while (head < a.length && head < b.length && a[head] === b[head]) head++;
  let tail = 0;
  while (tail < Math.min(a.length, b.length) - head && a[a.length - 1 - tail] === b[b.length - 1 - tail]) tail++;
  /** @type {Line[]} */
  const out = b.slice(0, head).map((text, i) => ({ op: ' ', text, line: i + 1 }));
  const x = a.slice(head, a.length - tail);
  const y = b.slice(head, b.length - tail);
  const common = x.length * y.length <= CELLS ? longest(x, y) : [];
  let i = 0;
  let j = 0;
  for (const [p, q] of [...common, [x.length, y.length]]) {
    while (i < p) out.push({ op: '-', text: x[i++], line: 0 });
    while (j < q) out.push({ op: '+', text: y[j++], line: head + j });
    if (i < x.length && j < y.length) {
      out.push({ op: ' ', text: x[i++], line: head + ++j });
    }
  }
  for (let k = b.length - tail; k < b.length; k++) out.push({ op: ' ', text: b[k], line: k + 1 });
  return out;
}
/** The longest run of lines that both have in this order, as pairs of places. @param {string[]} x @param {string[]} y */
function longest(x, y) {
  // Numbers are compared much faster than lines.
  const numbers = new Map(x.map((line, i) => [line, i]));
  const [a, b] = [x, y].map((lines) => Int32Array.from(lines, (line) => numbers.get(line) ?? -1));
  const wide = y.length + 1;
  const size = new Uint32Array((x.length + 1) * wide);
  for (let i = x.length - 1; i >= 0; i--)
    for (let j = y.length - 1; j >= 0; j--) {
      const at = i * wide + j;
      size[at] = a[i] === b[j] ? size[at + wide + 1] + 1 : Math.max(size[at + wide], size[at + 1]);
    }
  const pairs = [];
  for (let i = 0, j = 0; i < x.length && j < y.length; ) {
    if (x[i] === y[j]) pairs.push([i++, j++]);
    else if (size[(i + 1) * wide + j] >= size[i * wide + j + 1]) i++;
    else j++;
  }
  return pairs;
}

/** "+2 −1" @param {string} before @param {string} after */
export function tally(before, after) {
  const lines = compare(before, after);
  const plus = lines.filter((l) => l.op === '+').length;
  const minus = lines.filter((l) => l.op === '-').length;
  return html`<span class="tally">${[plus && `+${plus}`, minus && `−${minus}`].filter(Boolean).join(' ')}</span>`;
}

const AROUND = 3;
const HIGHLIGHTED_LINES_MAX = 500;
/**
 * Renders the changed lines with their context. The result is cached between drawings.
 * @param {string} before @param {string} after @param {import('./syntax.js').Format} [format]
 */
export function changes(before, after, format = 'text') {
  const cache = own('changes', () => ({ before, after, format, view: renderChanges(before, after, format) }));
  if (cache.before !== before || cache.after !== after || cache.format !== format) {
    Object.assign(cache, { before, after, format, view: renderChanges(before, after, format) });
  }
  return cache.view;
}
/** @param {string} before @param {string} after @param {import('./syntax.js').Format} format */
function renderChanges(before, after, format) {
  const lines = compare(before, after);
  const highlightOld = highlighter(before.split('\n'), format);
  const highlightNew = highlighter(after.split('\n'), format);
  let oldIndex = 0;
  let highlighted = 0;
  const near = lines.map((_, i) => lines.slice(Math.max(0, i - AROUND), i + AROUND + 1).some((l) => l.op !== ' '));
  /** @type {unknown[]} */
  const out = [];
  for (let i = 0; i < lines.length; ) {
    let end = i;
    while (end < lines.length && !near[end]) end++;
    if (end - i >= 5) {
      out.push(html`<div class="same">${count(end - i, 'unchanged line')}</div>`);
      oldIndex += end - i;
      i = end;
      continue;
    }
    for (end = Math.max(end, i + 1); i < end; i++) {
      const { op, text, line } = lines[i];
      const kind = { '+': 'added', '-': 'gone', ' ': '' }[op];
      const content = ++highlighted > HIGHLIGHTED_LINES_MAX ? text : op === '-' ? highlightOld(oldIndex) : highlightNew(line - 1);
      if (op !== '+') oldIndex++;
      out.push(html`<div class=${kind}><span class="line">${line || ''}</span><span class="op">${op}</span><span>${content}</span></div>`);
    }
  }
  return html`<div class="diff" role="group" tabindex="0" aria-label="Changes">${out}</div>`;
}
