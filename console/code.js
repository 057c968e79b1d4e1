/**
 * A text area with line numbers and syntax highlighting.
 *
 * The text area has transparent text, and lies above a highlighted copy of its visible lines. Selection, undo and
 * assistive technology therefore work as in any other text area.
 */

import { sign } from './signs.js';
import { syntaxError, tokenizer } from './syntax.js';
import { choose } from './talk.js';
import { afterDraw, html, own } from './view.js';

/** @typedef {import('./syntax.js').Format} Format */
/** @typedef {import('./syntax.js').SyntaxProblem} SyntaxProblem */

/** The line height of .code in pages.css. */
export const LINE_HEIGHT_PX = 20;
const RENDERED_LINES = 120;
/** @type {[Format, string][]} */
const FORMATS = [
  ['text', 'Plain text'],
  ['json', 'JSON'],
  ['yaml', 'YAML'],
  ['hcl', 'HCL'],
];

/** Returns a function that renders one line of a text with highlighting. @param {string[]} lines @param {Format} format */
export function highlighter(lines, format) {
  const tokens = tokenizer(lines, format);
  return (/** @type {number} */ index) => tokens(index).map(({ kind, text }) => (kind ? html`<span class="syntax-${kind}">${text}</span>` : text));
}

/** Renders a highlighted, read-only text. @param {string} text @param {Format} format */
export function codeBlock(text, format) {
  const lines = text.split('\n');
  const highlight = highlighter(lines, format);
  return html`<pre>${lines.map((_, i) => html`${i > 0 && '\n'}${highlight(i)}`)}</pre>`;
}

/**
 * Renders the editor.
 * @param {{ label: string, text: string, format: Format, readonly?: boolean, errorLine?: number, overlay?: unknown,
 *           input: (field: HTMLTextAreaElement) => void, keydown?: (e: KeyboardEvent) => boolean, blur?: () => unknown }} options
 */
export function codeEditor({ label, text, format, readonly, errorLine, overlay, input, keydown, blur }) {
  const view = own(`code ${label}`, () => ({ field: /** @type {HTMLTextAreaElement | null} */ (null) }));
  const lines = text.split('\n');
  const highlight = highlighter(lines, format);
  const first = Math.max(0, Math.floor((view.field?.scrollTop || 0) / LINE_HEIGHT_PX) - 1);
  afterDraw(() => {
    const layer = /** @type {HTMLElement | null | undefined} */ (view.field?.previousElementSibling);
    if (!view.field || !layer) return;
    layer.style.setProperty('--scroll-x', `${-view.field.scrollLeft}px`);
    layer.style.setProperty('--scroll-y', `${first * LINE_HEIGHT_PX - view.field.scrollTop}px`);
  });
  /** @param {string} _ @param {number} offset */
  const line = (_, offset) => {
    const number = first + offset + 1;
    return html`<div class=${number === errorLine ? 'invalid' : null} data-line=${number}><span>${highlight(number - 1)}</span></div>`;
  };
  return html`<div class="code">
    <div class="code-layer" aria-hidden="true">${lines.slice(first, first + RENDERED_LINES).map(line)}</div>
    <textarea spellcheck="false" autocapitalize="off" wrap="off" aria-label=${label} readonly=${!!readonly}
      rows=${Math.min(28, Math.max(8, lines.length + 1))} value=${text}
      use=${(/** @type {HTMLTextAreaElement} */ field) => void (view.field = field)}
      @input=${(/** @type {any} */ e) => input(e.target)} @scroll=${() => true} @keydown=${keydown} @blur=${blur}></textarea>
    ${overlay}
  </div>`;
}

/** Returns the syntax error of the edited value. The result is cached between drawings. @param {string} text @param {Format} format */
export function checkSyntax(text, format) {
  const cache = own('syntax check', () => ({ text: '', format, problem: /** @type {SyntaxProblem | null} */ (null) }));
  if (cache.text !== text || cache.format !== format) Object.assign(cache, { text, format, problem: syntaxError(text, format) });
  return cache.problem;
}

/** @param {SyntaxProblem | null} problem @param {Format} format */
export const syntaxWarning = (problem, format) =>
  html`<p class="syntax-warning" role="status">${
    problem && html`${sign('warning', true)}Invalid ${format.toUpperCase()} on line ${problem.line}: ${problem.message}`
  }</p>`;

/** @param {Format} format @param {(format: Format) => void} change */
export const formatSelector = (format, change) => choose('Format', format, FORMATS, (value) => change(/** @type {Format} */ (value)));
