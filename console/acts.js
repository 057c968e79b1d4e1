/** Acting on instances: the server says beforehand what would happen, and afterwards there is a way back. */

import { go } from './place.js';
import { request, stir } from './server.js';
import { ask, closeDialog, dialog, submit, told, typed } from './talk.js';
import { count, iso, minute, MINUTE, names, past } from './time.js';
import { draw, html, own } from './view.js';

/** @typedef {{ service: string, ids?: string[], node?: string, held?: boolean }} Aim without ids: the whole service */

/**
 * What the server says would happen.
 * @param {string} act @param {any} body
 */
function rehearse(act, body) {
  const me = own(`rehearse ${act} ${JSON.stringify(body)}`, () => {
    const it = { dry: /** @type {any} */ (null), error: '' };
    void request('PUT', `x/${act}?dry-run`, body).then((a) => {
      it.dry = a.status === 200 ? { ...a.body, filtered: a.filtered } : null;
      it.error = a.error?.Message || '';
      draw();
    });
    return it;
  });
  return me;
}
/** @param {any} dry @param {string} error @param {boolean} back */
function preview(dry, error, back) {
  if (error) return html`<div class="preview risky"><p>${error}</p></div>`;
  if (!dry) return html`<div class="preview"></div>`;
  if (dry.filtered) return preview(null, 'This also changes instances that your token cannot read.', back);
  const readers = dry.Readers || [];
  const left = dry.HealthyAfter;
  if (back) return html`<div class="preview"><p>${count(dry.Changes, 'instance')} may be asked again.</p></div>`;
  const healthy = dry.HealthyNow
    ? html`Healthy instances in the answers: <b>${dry.HealthyNow} → ${left}</b>`
    : 'None of its instances is healthy, so nobody loses an answer.';
  const routes = dry.Routes > 0 && `, and ${count(dry.Routes, 'route')}`;
  const hurt = `${left ? 'They go on with the others' : 'Without an answer'}: ${names(readers.slice(0, 4), readers.length)}`;
  return html`<div class="preview ${dry.Risky ? 'risky' : ''}">
    <p>${healthy}</p>
    ${readers.length > 0 ? html`<p>${hurt}${routes}.</p>` : left > 0 && html`<p>Nobody loses an answer.</p>`}
  </div>`;
}
/** @param {string} why @param {string} service @param {{ sure: string }} me */
const sureField = (why, service, me) => html`<label class="field">
  <span>${why} Type <b>${service}</b> to go on</span>
  <input spellcheck="false" autocomplete="off" value=${me.sure} @input=${typed((v) => (me.sure = v))}>
</label>`;

const ENDS = [
  ['15', 'in 15 min'],
  ['60', 'in 1 h'],
  ['240', 'in 4 h'],
  ['', 'when I say so'],
];
/** @param {Aim} aim */
function maintenance({ service, ids, node, held = false }) {
  const me = own('maintenance', () => ({ reason: '', minutes: '60', sure: '' }));
  const what = ids?.length === 1 ? ids[0] : `all of ${service}`;
  const body = { Service: service, IDs: ids, Node: node, Enable: !held };
  const { dry, error } = rehearse('maintenance', body);
  const risky = !held && dry?.Risky;
  const send = async () => {
    const until = !held && me.minutes ? Date.now() + +me.minutes * MINUTE : 0;
    closeDialog();
    const a = await request('PUT', 'x/maintenance', { ...body, Reason: me.reason, Until: until ? iso(until) : '' });
    const said = held ? `${what} is back.` : `${what} is in maintenance${until ? ` until ${minute(until)}` : ''}.`;
    const undo = async () => {
      told(await request('PUT', 'x/maintenance', { ...body, Enable: held, Reason: me.reason, Undo: held }), 'Taken back.');
      stir();
    };
    told(a, said, undo);
    stir();
  };
  const why = html`<label class="field"><span>Reason</span>
      <input required autofocus value=${me.reason} @input=${typed((v) => (me.reason = v))} placeholder="What others should know"></label>
    <fieldset class="choice"><legend>Ends</legend>${ENDS.map(
      ([v, text]) => html`<label><input type="radio" name="ends" checked=${me.minutes === v} @change=${() => (me.minutes = v)}> <span>${text}</span></label>`,
    )}</fieldset>`;
  return dialog(
    held ? `Bring ${what} back` : `Maintenance for ${what}`,
    html`<form @submit=${submit(send)}>
      ${!held && why}${preview(dry, error, held)}
      ${risky && sureField('This leaves nobody to answer.', service, me)}
      <footer>
        <button type="button" @click=${closeDialog}>Cancel</button>
        <button class="main" disabled=${!dry || (risky && me.sure !== service)}>${held ? 'Bring back' : 'Start maintenance'}</button>
      </footer>
    </form>`,
  );
}

/** @param {Aim} aim */
function deregister({ service, ids, node }) {
  const me = own('deregister', () => ({ sure: '' }));
  const what = ids ? ids[0] : service;
  const body = { Service: service, IDs: ids, Node: node };
  const { dry, error } = rehearse('deregister', body);
  const must = !ids || dry?.Risky;
  const send = async () => {
    closeDialog();
    const a = await request('PUT', 'x/deregister', body);
    const undo = async () => {
      const back = await request('PUT', 'x/deregister', { ...body, IDs: a.body?.Removed, Index: a.body?.Index, Undo: true });
      told(back, `${what} is registered again.`);
      stir();
    };
    if (told(a, `${what} is no longer registered.`, a.body?.Removed && undo) && !ids) go(['services']);
    stir();
  };
  const why = dry?.Risky ? 'This leaves nobody to answer.' : 'This removes every instance.';
  return dialog(
    `Deregister ${what}`,
    html`<form @submit=${submit(send)}>
      <p>It leaves the registry. The program itself goes on running, and may register again.</p>
      ${preview(dry, error, false)}
      ${must && sureField(why, service, me)}
      <footer>
        <button type="button" @click=${closeDialog}>Cancel</button>
        <button class="main ${must ? 'risky' : ''}" disabled=${!dry || (must && me.sure !== service)}>Deregister${
          dry?.Changes > 1 && ` ${dry.Changes} instances`
        }</button>
      </footer>
    </form>`,
  );
}

/** The two buttons. @param {Aim} aim */
export function acts(aim) {
  const no = past() > 0;
  const tip = no ? 'Not in the past' : null;
  return html`<button type="button" disabled=${no} data-tip=${tip} data-maintenance=${aim.ids ? null : ''}
      @click=${() => ask(() => maintenance(aim))}>${aim.held ? 'End maintenance' : 'Maintenance'}…</button>
    <button type="button" disabled=${no} data-tip=${tip} @click=${() => ask(() => deregister(aim))}>Deregister…</button>`;
}
