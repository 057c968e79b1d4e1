/** The dialog that previews and then reverts a key or a folder to an earlier state, through x/kv-undo. */

import { decodeBytes, keyPath } from './key_values.js';
import { request, stir } from '../server.js';
import { sign } from '../signs.js';
import { ask, button, closeDialog, datacenterLine, dialog, firstItems, say } from '../talk.js';
import { amount, count, full, ms, parseLocalTime, SECOND } from '../time.js';
import { draw, html } from '../view.js';

const LISTED_KEYS_MAX = 20;
/** @type {Record<string, string>} */
const SKIP_REASONS = {
  locked: 'locked by a session',
  purged: 'the earlier value was purged',
  split_lookups: 'lookups would return instances with 0%; change the traffic split instead',
  split_unmet: 'the earlier traffic split gives a share to a tag without a passing instance',
};

/** @param {any[]} keys @param {(entry: any) => string} remark */
function keyList(keys, remark) {
  const { shown, note } = firstItems(`revert ${keys[0].Key}`, keys, LISTED_KEYS_MAX, 'key');
  return html`<ul class="revert-keys">${shown.map((entry) => html`<li>${entry.Key} <span class="dim">${remark(entry)}</span></li>`)}</ul>${note}`;
}

/** Returns "Restored 2 keys and deleted 1 key. Skipped 1 key." @param {any} result */
function resultText({ Keys, Skipped }) {
  const deleted = Keys.filter((/** @type {any} */ entry) => entry.Act === 'delete').length;
  const restored = Keys.length - deleted;
  const changes = [restored && `Restored ${count(restored, 'key')}.`, deleted && `Deleted ${count(deleted, 'key')}.`];
  return [...changes, Skipped?.length && `Skipped ${count(Skipped.length, 'key')}.`].filter(Boolean).join(' ') || 'No keys changed.';
}

/**
 * Opens the dialog.
 * @param {string} key a key, or with `recurse` a prefix
 * @param {string} target an index, an age, or a time, by default in the user's time zone
 * @param {{ recurse?: boolean, diff?: (current: string) => unknown, note?: string, done?: () => void }} options
 * diff: renders the change from the key's current value
 */
export function revertKeys(key, target, { recurse = false, diff, note, done }) {
  const localTime = parseLocalTime(target);
  const state = { plan: /** @type {any} */ (null), diff: /** @type {unknown} */ (null), filtered: false, force: false, busy: false, progress: '', error: '' };
  /** @param {Record<string, string>} parameters */
  const send = async (parameters) => {
    const query = new URLSearchParams({ ...parameters, 'skip-blocked': '', ...(recurse && { recurse: '' }), ...(state.force && { force: '' }) });
    Object.assign(state, { busy: true, error: '' });
    const response = await request('PUT', `x/kv-undo/${encodeURIComponent(key)}?${query}`);
    Object.assign(state, { busy: false, progress: '', error: response.error?.Message || '', filtered: !!response.filtered });
    draw();
    return response.status === 200 ? response.body : null;
  };
  const preview = async () => {
    const plan = await send({ to: localTime ? new Date(localTime).toISOString() : target, 'dry-run': '' });
    // The value is read after the plan, so the revert fails if it would replace a value that the diff does not show.
    const current = plan && diff && (await request('GET', keyPath(key), undefined, { current: true }));
    if (current?.error && current.status !== 404) state.error = current.error.Message;
    else Object.assign(state, { plan, diff: current && diff?.(new TextDecoder('utf-8', { ignoreBOM: true }).decode(decodeBytes(current.body?.[0].Value))) });
    draw();
  };
  /** @param {string} id */
  const showProgress = async (id) => {
    const { body } = await request('GET', `x/progress/${id}`, undefined, { local: true });
    if (!state.busy) return;
    if (body) state.progress = `${amount(body.Applied)} of ${count(body.Total, 'key')} done`;
    setTimeout(showProgress, SECOND, id);
  };
  const apply = async () => {
    const progress = Math.random().toString(16).slice(2);
    if (state.plan.Steps > 1) setTimeout(showProgress, SECOND, progress);
    // An age such as -10m moves while the dialog is open, so the request names the index that was previewed.
    const result = await send({ to: state.plan.To, cas: state.plan.Index, progress });
    stir();
    if (result) {
      closeDialog();
      say(resultText(result));
      done?.();
    } else {
      state.plan = null;
      ask(render); // The error may describe a partial result, so it is shown even if the dialog was closed.
    }
  };
  /** @param {any} e */
  const toggleForce = (e) => {
    state.force = e.target.checked;
    void preview();
  };
  /** @param {any} plan */
  const planView = ({ Keys, Skipped = [], Steps, To, ToTime }) => {
    const transactions = Steps > 1 ? `${amount(Steps)} transactions` : 'one transaction';
    const hasLocks = state.force || Skipped.some((/** @type {any} */ entry) => entry.Reason === 'locked');
    const deletesSplit = Keys.some((/** @type {any} */ entry) => entry.Act === 'delete' && /^routes\/[^/]+\/_split$/.test(entry.Key));
    const changes = () => html`<h3>Changes to ${count(Keys.length, 'key')}</h3>${keyList(Keys, (entry) => entry.Act)}${state.diff}
      <p class="hint">The changes are applied in ${transactions}. The revert stops if another client modifies one of the keys first.</p>`;
    const lastChange = ms(ToTime) ? full(ms(ToTime)) : `index ${To}`;
    const isIndex = /^\d+$/.test(target);
    return html`<p>Target: <b>${isIndex ? lastChange : localTime ? full(localTime) : target}</b>${!isIndex && html` <span class="dim">(last change before it: ${lastChange})</span>`}</p>
      ${Keys.length ? changes() : !Skipped.length && html`<p class="none">Nothing to revert: the keys are as they were at that time. Keys that were created and deleted since then need a later target.</p>`}
      ${deletesSplit && html`<p class="cause">${sign('warning', true)} This deletes a traffic split. All passing instances then receive requests, including those with 0%.</p>`}
      ${Skipped.length > 0 && html`<h3>${sign('warning', true)}Skipped: ${count(Skipped.length, 'key')}</h3>${keyList(Skipped, (entry) => SKIP_REASONS[entry.Reason] || entry.Reason)}`}
      ${state.filtered && html`<p class="hint">Keys that your token cannot read are not reverted.</p>`}
      ${hasLocks && html`<label class="check field"><input type="checkbox" checked=${state.force} disabled=${state.busy} @change=${toggleForce}> Also revert locked keys</label>`}`;
  };
  const render = () =>
    dialog(
      `Revert ${key}`,
      html`${datacenterLine()}${note && html`<p class="target">${note}</p>`}${state.plan && planView(state.plan)}${state.error && html`<p class="bad" role="alert">${state.error}</p>`}
        <footer>
          <span class="dim" role="status">${state.progress}</span>
          ${button(state.error || state.busy ? 'Close' : 'Cancel', closeDialog)}
          ${state.error ? button('Preview again', preview) : button('Revert', apply, state.busy || !state.plan?.Keys.length, 'main')}
        </footer>`,
      { kind: diff ? 'wide' : '', firm: true },
    );
  void preview();
  ask(render);
}
