/** How the page talks with a person: dialogs, short messages with a way back, and what to do when something is refused. */

import { hideTip, showTip, sign } from './signs.js';
import { hasToken, useToken } from './server.js';
import { draw, drawNow, html, own } from './view.js';

// ---- dialogs: the browser's own, so that focus and Escape behave ----

/** @type {(() => unknown) | null} */
let open = null;
/** Opens the dialog that @f draws; the one before closes. @param {(() => unknown) | null} f */
export function ask(f) {
  hideTip();
  open = f;
  drawNow();
}
export const closeDialog = () => ask(null);
export const dialogs = () => (open ? open() : null);

/**
 * @param {string} title @param {unknown} content
 * @param {{ kind?: string, firm?: boolean }} [how] kind: "wide", or "search", which brings its own head.
 * firm: a click beside it does not close it.
 */
export function dialog(title, content, { kind = '', firm = false } = {}) {
  /** @param {HTMLDialogElement} d */
  const rise = (d) => {
    const before = /** @type {HTMLElement | null} */ (document.activeElement);
    d.showModal();
    /** @type {HTMLElement | null} */ (d.querySelector('[autofocus]'))?.focus();
    return () => before?.isConnected && before.focus({ preventScroll: true });
  };
  /** @param {MouseEvent} e */
  const beside = (e) => {
    if (firm || e.target !== e.currentTarget) return false;
    closeDialog();
    return true;
  };
  const head = html`<header>
    <h2>${title}</h2>
    <button type="button" class="plain" @click=${closeDialog}>Close <kbd>Esc</kbd></button>
  </header>`;
  return html`<dialog class=${kind} aria-label=${title} use=${rise} @close=${closeDialog} @pointerdown=${beside}>
    <div class="inner">${kind !== 'search' && head}${content}</div>
  </dialog>`;
}

const busy = new WeakSet();
/** What a form does: once, however often it is asked meanwhile. @param {() => unknown} f */
export const submit = (f) => async (/** @type {Event} */ e) => {
  const form = /** @type {Element} */ (e.currentTarget);
  e.preventDefault();
  if (busy.has(form)) return;
  busy.add(form);
  await f();
  busy.delete(form);
};
/** @param {(value: string) => void} f */
export const typed = (f) => (/** @type {Event} */ e) => f(/** @type {HTMLInputElement} */ (e.target).value);

/**
 * Asks before something that cannot be taken back: @name has to be typed.
 * @param {{ title: string, text: unknown, name: string, verb: string, act: () => Promise<unknown> }} o
 */
export const confirmByName = ({ title, text, name, verb, act }) =>
  ask(() => {
    const me = own(`confirm ${title}`, () => ({ typed: '' }));
    const done = async () => {
      closeDialog();
      await act();
    };
    return dialog(
      title,
      html`<form @submit=${submit(done)}>
        <p>${text}</p>
        <label class="field">
          <span>Type <b>${name}</b> to confirm</span>
          <input autofocus spellcheck="false" autocomplete="off" value=${me.typed} @input=${typed((v) => (me.typed = v))}>
        </label>
        <footer>
          ${cancel()}
          <button class="main risky" disabled=${me.typed !== name}>${verb}</button>
        </footer>
      </form>`,
    );
  });

// ---- messages ----

/** @type {{ text: string, undo?: () => unknown, id: number }[]} */
let notes = [];
let noted = 0;
/** @param {number} id */
const drop = (id) => {
  notes = notes.filter((n) => n.id !== id);
  draw();
};
/** Says @text for some seconds; @undo takes back what it tells of. @param {string} text @param {() => unknown} [undo] */
export function say(text, undo) {
  const id = ++noted;
  notes = [...notes.slice(-2), { text, undo, id }];
  setTimeout(drop, undo ? 12000 : 6000, id);
  draw();
}
export const messages = () => html`<div class="notes" role="status">
  ${notes.map((n) => ({
    ...html`<div>${n.text}${
      n.undo &&
      html`<button type="button" @click=${() => {
        drop(n.id);
        void n.undo?.();
      }}>Undo</button>`
    }</div>`,
    key: n.id,
  }))}
</div>`;
/** Says what came of a request, and whether it was done. @param {import('./server.js').Answer} a @param {string} text @param {() => unknown} [undo] */
export function told(a, text, undo) {
  const good = a.status >= 200 && a.status < 300;
  if (good) say(text, undo);
  else say(a.error?.Needs ? `${a.error.Message} Required rule: ${a.error.Needs}` : a.error?.Message || 'The request failed.');
  return good;
}

// ---- refusals ----

/** A field for a token, wherever one is missing. */
export function tokenForm(label = 'Token secret ID') {
  const me = own(`token ${label}`, () => ({ secret: '', says: '' }));
  const send = async () => {
    const e = await useToken(me.secret.trim());
    me.says = e ? e.Message : '';
    if (!e) me.secret = '';
    draw();
  };
  return html`<form class="login" @submit=${submit(send)}>
    <input class="unseen" name="username" autocomplete="username" value="rollcall" tabindex="-1" aria-hidden="true">
    <label><span>${label}</span>
      <input type="password" name="password" autocomplete="current-password" required value=${me.secret}
        @input=${typed((v) => (me.secret = v))}></label>
    <button class="main">Log in</button>
    ${me.says && html`<p class="bad" role="alert">${me.says}</p>`}
    <p class="dim">The token is kept in memory only. Reloading the page logs you out.</p>
  </form>`;
}
/** Why something is not shown, and what would help. @param {import('./server.js').Trouble | undefined} e */
export function trouble(e) {
  if (!e) return null;
  return html`<div class="trouble" role="status">
    ${sign('warning', true)}
    <div>
      <p>${e.Message || 'The request failed.'}</p>
      ${e.Needs && html`<p class="dim">To allow this request, add this rule to a policy of your token:</p><pre>${e.Needs}</pre>`}
      ${e.Status === 403 && tokenForm(hasToken() ? 'Secret ID of another token' : undefined)}
      ${e.Status === 0 && html`<p class="dim">The console retries every 2 seconds.</p>`}
    </div>
  </div>`;
}

// ---- small things ----

/**
 * Returns a button. It is disabled if @blocked is truthy; a string is also shown as the tooltip.
 * @param {unknown} label @param {() => unknown} click @param {unknown} [blocked] @param {string} [kind]
 */
export const button = (label, click, blocked, kind) => html`<button type="button" class=${kind} disabled=${!!blocked}
  data-tip=${typeof blocked === 'string' ? blocked : null} @click=${click}>${label}</button>`;
export const cancel = () => button('Cancel', closeDialog);

/** Text that a click copies. @param {string} text @param {unknown} [shown] */
export function copy(text, shown = text) {
  /** @param {MouseEvent} e */
  const act = async (e) => {
    const b = /** @type {Element} */ (e.currentTarget);
    try {
      await navigator.clipboard.writeText(text);
      showTip('Copied', b.getBoundingClientRect());
    } catch {
      getSelection()?.selectAllChildren(b); // without HTTPS browsers only let people copy by hand
    }
  };
  return html`<button type="button" class="copy" data-tip="Copy" @click=${act}>${shown}</button>`;
}
/**
 * @param {string} label @param {string} value @param {(string | [string, string])[]} options value, or value and text
 * @param {(value: string) => void} pick
 */
export const choose = (label, value, options, pick) => html`<select aria-label=${label} value=${value}
  @change=${typed(pick)}>
  ${options.map((o) => (typeof o === 'string' ? [o, o] : o)).map(([v, text]) => html`<option value=${v}>${text}</option>`)}
</select>`;
/** Terms and what they are; what is empty is left out. @param {[string, unknown][]} rows @param {string} [kind] */
export function facts(rows, kind = '') {
  const some = rows.filter((r) => r[1]);
  return some.length > 0 && html`<dl class="facts ${kind}">${some.map(([term, what]) => html`<dt>${term}</dt><dd>${what}</dd>`)}</dl>`;
}
