/** Dialogs, notices with an undo action, and error messages. */

import { hideTip, showTip, sign } from './signs.js';
import { datacenter, loginAddress } from './place.js';
import { cluster, datacenterNames, hasAcls, hasToken, self, useToken } from './server.js';
import { count, names } from './time.js';
import { draw, drawNow, html, own } from './view.js';

// ---- dialogs: the browser's own, so that focus and Escape behave ----

/** @type {(() => unknown) | null} */
let open = null;
/** A dialog must not act on another datacenter than the one in which it was opened. */
let openedIn = '';
/** Opens the dialog that @f draws; the one before closes. @param {(() => unknown) | null} f */
export function ask(f) {
  hideTip();
  open = f;
  openedIn = datacenter();
  drawNow();
}
export const closeDialog = () => ask(null);
/** Returns a function to call after an await. It returns true if the datacenter is the same and no other dialog is open. */
export function dialogGuard() {
  const selected = datacenter();
  return () => selected === datacenter() && !open;
}
export function dialogs() {
  if (openedIn !== datacenter()) open = null;
  return open ? open() : null;
}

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
/** What a form does: once, however often it is asked meanwhile. @param {(form: Element) => unknown} f */
export const submit = (f) => async (/** @type {Event} */ e) => {
  const form = /** @type {Element} */ (e.currentTarget);
  e.preventDefault();
  if (busy.has(form)) return;
  busy.add(form);
  await f(form);
  busy.delete(form);
};
/** @param {(value: string) => void} f */
export const typed = (f) => (/** @type {Event} */ e) => f(/** @type {HTMLInputElement} */ (e.target).value);

/** Returns the line that names the datacenter on which a dialog acts. @param {boolean} [replicated] the object is a global ACL object */
export function datacenterLine(replicated = false) {
  const known = datacenterNames();
  const name = datacenter() || known[0];
  const others = replicated && known.length > 1 && ', and all datacenters that share its ACLs';
  return name && html`<p class="target">Datacenter: <b>${name}</b>${others}</p>`;
}

/** Returns a name as a user can type it: without line breaks, control characters and surplus spaces. @param {string} name */
const typable = (name) => name.replace(/[\s\p{Cc}\p{Cf}]+/gu, ' ').trim();
/** Returns the text that confirms an action on a name, which may be blank. @param {string} name */
export const confirmationText = (name) => typable(name) || 'yes';
/** Returns true if the user has typed a name as it is shown. @param {string} text @param {string} name */
export const confirms = (text, name) => typable(text) === confirmationText(name);

/**
 * Asks before something that cannot be taken back: @name has to be typed.
 * @param {{ title: string, text: unknown, name: string, verb: string, act: () => Promise<unknown>, replicated?: boolean }} o
 */
export const confirmByName = ({ title, text, name, verb, act, replicated }) =>
  ask(() => {
    const me = own(`confirm ${title}`, () => ({ typed: '' }));
    const done = async () => {
      closeDialog();
      await act();
    };
    return dialog(
      title,
      html`<form @submit=${submit(done)}>
        ${datacenterLine(replicated)}<p>${text}</p>
        <label class="field">
          <span>Type <b>${confirmationText(name)}</b> to confirm</span>
          <input autofocus spellcheck="false" autocomplete="off" value=${me.typed} @input=${typed((v) => (me.typed = v))}>
        </label>
        <footer>
          ${cancel()}
          <button class="main risky" disabled=${!confirms(me.typed, name)}>${verb}</button>
        </footer>
      </form>`,
    );
  });

// ---- messages ----

/** @type {{ text: string, undo?: () => unknown, id: number, dc: string }[]} */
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
  notes = [...notes.slice(-2), { text, undo, id, dc: datacenter() }];
  setTimeout(drop, undo ? 12000 : 6000, id);
  draw();
}
export const messages = () => html`<div class="notes" role="status">
  ${notes.map((n) => ({
    ...html`<div>${n.text}${
      n.undo &&
      n.dc === datacenter() &&
      html`<button type="button" @click=${() => {
        drop(n.id);
        void n.undo?.();
      }}>Undo</button>`
    }</div>`,
    key: n.id,
  }))}
</div>`;
/** Keeps the message on the screen, because it explains how to finish or revert the change. @param {string} message */
const showPartialResult = (message) =>
  ask(() => dialog('The change is incomplete', html`<p role="alert">${message}</p><footer>${button('Close', closeDialog)}</footer>`, { firm: true }));
/** Says what came of a request, and whether it was done. @param {import('./server.js').Answer} a @param {string} text @param {() => unknown} [undo] */
export function told(a, text, undo) {
  const good = a.status >= 200 && a.status < 300;
  const warning = a.headers?.get('X-Definition-Warnings');
  if (good) say(warning ? `${text} Warning: ${warning}` : text, undo);
  else if (a.error?.Message.startsWith('Partially applied:')) showPartialResult(a.error.Message);
  else say(a.error?.Needs ? `${a.error.Message} Required rule: ${a.error.Needs}` : a.error?.Message || 'The request failed.');
  return good;
}

// ---- refusals ----

/** Returns the checkbox that keeps a login in sessionStorage. @param {{ remember: boolean }} form */
export const rememberField = (form) => html`<div class="remember">
  <label class="check"><input type="checkbox" checked=${form.remember}
    @change=${(/** @type {any} */ e) => (form.remember = e.target.checked)}> Remember for this tab</label>
  <p class="dim">${
    form.remember
      ? 'The browser stores the token until you log out or close the tab.'
      : 'The token is kept in memory only. Reloading the page logs you out.'
  }</p>
</div>`;

/** Returns the form that logs in with a token. */
export function tokenForm(label = 'Token secret ID') {
  const form = own(`token ${label}`, () => ({ secret: '', remember: false, error: '' }));
  const send = async () => {
    const error = await useToken(form.secret.trim(), { remember: form.remember });
    form.error = error ? error.Message : '';
    if (!error) form.secret = '';
    draw();
  };
  return html`<form class="login" @submit=${submit(send)}>
    <input class="unseen" name="username" autocomplete="username" value="rollcall" tabindex="-1" aria-hidden="true">
    <label><span>${label}</span>
      <input type="password" name="password" autocomplete="current-password" required value=${form.secret}
        @input=${typed((v) => (form.secret = v))}></label>
    <button class="main">Log in</button>
    ${form.error && html`<p class="bad" role="alert">${form.error}</p>`}
    ${rememberField(form)}
  </form>`;
}
/** Shows an error, with a login form if another token could help. @param {import('./server.js').Trouble | undefined} error */
export function trouble(error) {
  if (!error) return null;
  const mayBeDenied = error.Status === 403 || (error.Status === 404 && error.Message.includes('lacks permission'));
  return html`<div class="trouble" role="status">
    ${sign('warning', true)}
    <div>
      <p>${error.Message || 'The request failed.'}</p>
      ${error.Needs && html`<p class="dim">To allow this request, ${hasToken() ? 'add this rule to a policy of your token' : 'log in with a token that has this rule'}:</p><pre>${error.Needs}</pre>`}
      ${mayBeDenied && tokenForm(hasToken() ? 'Secret ID of another token' : undefined)}
      ${error.Status === 0 && html`<p class="dim">The console reconnects automatically.</p>`}
    </div>
  </div>`;
}

const GLOBAL_MANAGEMENT_ID = '00000000-0000-0000-0000-000000000001';
const loginLink = () => !hasToken() && html` <a href=${loginAddress()}>Log in</a>`;
/** Returns a note that an empty result may be due to ACLs, or null if that is impossible. @param {string} things such as "sessions" */
export function mayBeHidden(things) {
  const readsAll = !hasAcls() || self?.Policies?.some((/** @type {any} */ policy) => policy.ID === GLOBAL_MANAGEMENT_ID);
  if (readsAll) return null;
  return html`<p class="hint">${hasToken() ? 'Your token' : 'The anonymous token'} may lack permission to read ${things}.${loginLink()}</p>`;
}
/**
 * Returns a note that ACLs limit a result, or null if the token has full access.
 * @param {{ Access?: string, MissingPermissions?: string[] } | undefined} data a response of x/overview or x/list
 */
export function accessNote(data) {
  if (!data?.MissingPermissions?.length) return null;
  const token = hasToken() ? 'Your token' : 'The anonymous token';
  const effect = data.Access === 'none' ? ', so no entries are shown' : ' for some names, so entries may be missing';
  // Hidden keys never hide a whole entry.
  const missing = data.MissingPermissions.filter((permission) => data.Access !== 'none' || !permission.startsWith('key:'));
  return html`<p class="hint">${token} lacks ${names(missing)}${effect}.${loginLink()}</p>`;
}

// ---- the scope of consumer data ----

/** @typedef {{ Available: boolean, Complete: boolean, Servers: string[], Missing: string[], Truncated: boolean, AgentsMissing: boolean, Unidentified?: object[] }} Lookups */

/** Lists the servers without lookup data. `Missing` has the address of a server that has never connected. @param {Lookups} lookups */
const missingServers = (lookups) => names(lookups.Missing.map((id) => cluster?.Servers.find((s) => s.Address === id)?.Name || id).sort());
/** Returns the text for an empty list of consumers. @param {Lookups | undefined} lookups */
export function noConsumers(lookups) {
  if (!lookups) return 'No lookups seen on this server';
  if (!lookups.Available) return 'Lookup data is not available for past times';
  if (lookups.Complete) return 'No lookups seen on any server';
  if (lookups.Unidentified?.length) return 'Unknown: lookups from a shared host or through a proxy could not be attributed';
  if (lookups.AgentsMissing && !lookups.Missing.length) return 'No lookups seen (no data from some client agents)';
  const seenOn = lookups.Servers.length ? names(lookups.Servers) : 'the servers that responded';
  return `No lookups seen on ${seenOn}${lookups.Missing.length ? ` (no data from ${missingServers(lookups)})` : ''}`;
}
/** Returns a note that the consumer data is incomplete, or null if it is complete. @param {Lookups | undefined} lookups */
export function lookupScope(lookups) {
  if (!lookups || (lookups.Available && lookups.Complete && !lookups.Truncated)) return null;
  if (!lookups.Available) return html`<p class="hint scope">Consumers are not available for past times.</p>`;
  if (lookups.Unidentified?.length) return html`<p class="hint scope">Dependencies may be missing: lookups from a shared host or through a proxy could not be attributed.</p>`;
  const cause = lookups.Missing.length
    ? `there is no lookup data from ${missingServers(lookups)}`
    : lookups.Truncated
      ? 'a server sent only its most recent lookups'
      : lookups.AgentsMissing
        ? 'a client agent is unreachable, or does not report all of its lookups'
        : 'not every server sent its lookup data';
  return html`<p class="hint scope">Consumers may be missing: ${cause}.</p>`;
}

// ---- incomplete lists ----

/** Returns the note below an incomplete list. @param {string} text @param {() => unknown} more shows further items */
export const moreNote = (text, more) => html`<p class="hint cut">${text} ${button('Show more', more, false, 'plain')}</p>`;
/**
 * Returns the first items of a list, and a note that counts the others and shows them on request.
 * @template T
 * @param {string} key identifies the list on the page @param {T[]} items @param {number} first the number of items at first
 * @param {string} noun @param {string} [plural]
 */
export function firstItems(key, items, first, noun, plural = `${noun}s`) {
  const state = own(`first items ${key}`, () => ({ limit: first }));
  const omitted = items.length - state.limit;
  const more = () => void (state.limit += Math.max(first, 100));
  return { shown: items.slice(0, state.limit), note: omitted > 0 && moreNote(`and ${count(omitted, `more ${noun}`, `more ${plural}`)}.`, more) };
}

// ---- small things ----

/** Returns a listener that ignores clicks until the previous one has finished. @param {() => unknown} click */
const once = (click) => (/** @type {Event} */ e) => {
  const target = /** @type {Element} */ (e.currentTarget);
  if (busy.has(target)) return;
  const result = click();
  if (!(result instanceof Promise)) return;
  busy.add(target);
  void result.finally(() => busy.delete(target));
};
/**
 * Returns a button. It is disabled if @blocked is truthy; a string is also shown as the tooltip.
 * @param {unknown} label @param {() => unknown} click @param {unknown} [blocked] @param {string} [kind]
 */
export const button = (label, click, blocked, kind) => html`<button type="button" class=${kind} disabled=${!!blocked}
  data-tip=${typeof blocked === 'string' ? blocked : null} @click=${once(click)}>${label}</button>`;
export const cancel = () => button('Cancel', closeDialog);

/** Returns one line that ends with an ellipsis if the text does not fit. The tooltip has the whole text. @param {string} text @param {string} [tip] */
export const oneLine = (text, tip = text) => html`<span class="one-line" data-tip=${tip.length > 12 ? tip : null}>${text}</span>`;

/** Returns at most two lines of a check's output. The tooltip has the whole text. @param {string} text */
export const reason = (text) => text && html`<span class="two-lines" data-tip=${text.length > 40 ? text : null}>${text}</span>`;

/** Saves data as a file. @param {string} name @param {Blob} data */
export function download(name, data) {
  const link = document.createElement('a');
  link.href = URL.createObjectURL(data);
  link.download = name;
  link.click();
  setTimeout(URL.revokeObjectURL, 60000, link.href);
}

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
