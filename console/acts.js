/** Acting on instances: the server says beforehand what would happen, and afterwards there is a way back. */

import { go } from './place.js';
import { request, stir, writeBlocked } from './server.js';
import { ask, button, cancel, closeDialog, datacenterLine, dialog, firstItems, lookupScope, submit, told, typed } from './talk.js';
import { count, minute, MINUTE, names } from './time.js';
import { draw, html, own } from './view.js';

/** @typedef {{ service: string, ids?: string[], node?: string, held?: boolean }} Aim without ids: the whole service */

/**
 * What the server says would happen.
 * @param {string} act @param {any} body @param {number} [round] a new value repeats the request
 */
function rehearse(act, body, round = 0) {
  const me = own(`rehearse ${act} ${round} ${JSON.stringify(body)}`, () => {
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
/** Returns the parts of a preview that the user has confirmed. Health changes too often to be one of them. @param {any} dry */
const confirmedParts = ({ Changes, Warning, Periods = [] }) =>
  JSON.stringify([Changes, Warning, Periods.map((/** @type {any} */ p) => [p.Period, p.Reason, p.Until, p.Instances, p.Ends])]);
/**
 * Repeats the preview just before an action. Returns true and closes the dialog if the action can proceed. If another
 * client has changed its effect, the dialog stays open with its inputs, and shows the new preview.
 * @param {Element} form @param {string} act @param {any} body @param {any} dry the preview on the screen @param {{ round: number }} me
 */
async function stillApplies(form, act, body, dry, me) {
  const again = await request('PUT', `x/${act}?dry-run`, body);
  if (!form.isConnected) return false; // The user has canceled.
  // A period that has ended in the meantime is refused with one of these statuses.
  if ([404, 409].includes(again.status) || (again.status === 200 && confirmedParts(again.body) !== confirmedParts(dry))) {
    me.round++;
    draw();
    return false;
  }
  closeDialog();
  return again.status === 200 || told(again, '');
}
/** @param {{ round: number }} me */
const changedNotice = ({ round }) =>
  round > 0 && html`<p class="banner warns conflict" role="alert">Nothing was changed, because the service changed while this dialog was open. Review the new preview.</p>`;
/** @param {any} period */
const describe = (period) =>
  `${period.Reason} (${count(period.Instances, 'instance')}, until ${period.Until ? minute(+new Date(period.Until)) : 'disabled'})`;
/** Lists the current maintenance periods. @param {any} dry @param {string} continues */
const periods = (dry, continues) =>
  html`${(dry.Periods ?? []).map((/** @type {any} */ p) => html`<p><b>${p.Ends ? 'Ends' : continues}:</b> ${describe(p)}</p>`)}${
    dry.MorePeriods && html`<p>More maintenance periods exist than this list shows.</p>`
  }`;
/** Offers the periods that the action can end, if there are several. @param {any[]} all @param {string} chosen @param {{ period: string }} me */
function periodChoice(all, chosen, me) {
  const labels = new Map(all.map((p) => [p.Period, names(all.filter((q) => q.Period === p.Period).map((q) => q.Reason))]));
  return html`<fieldset class="choice"><legend>Period to end</legend>${[...labels.set('all', 'All periods')].map(
    ([value, text]) =>
      html`<label><input type="radio" name="period" value=${value} checked=${chosen === value} @change=${typed((v) => (me.period = v))}> <span>${text}</span></label>`,
  )}</fieldset>`;
}
/** @param {any} dry @param {string} error @param {boolean} back */
function preview(dry, error, back) {
  if (error) return html`<div class="preview risky"><p>${error}</p></div>`;
  if (!dry) return html`<div class="preview"></div>`;
  if (dry.filtered) return preview(null, 'This action also changes instances that your token cannot read.', back);
  const readers = [...new Set(dry.Readers)];
  const left = dry.HealthyAfter;
  if (back) return html`<div class="preview"><p>Healthy instances: <b>${dry.HealthyNow} → ${left}</b></p>${periods(dry, 'Continues')}</div>`;
  const healthy = dry.HealthyNow
    ? html`Healthy instances: <b>${dry.HealthyNow} → ${left}</b>`
    : `The service has no healthy instances${dry.Risky ? '' : ', so query results do not change'}.`;
  const hurt = `${dry.Risky || !left ? 'Affected consumers' : 'Consumers that will use the remaining instances'}: ${names(readers.slice(0, 4), readers.length)}`;
  return html`<div class="preview ${dry.Risky ? 'risky' : ''}">
    <p>${healthy}</p>
    ${periods(dry, 'Existing maintenance continues')}
    ${readers.length > 0 ? html`<p>${hurt}.</p>` : left > 0 && !dry.Risky && html`<p>Clients will use the remaining instances.</p>`}
    ${lookupScope(dry.Lookups)}
  </div>`;
}
/** @param {string} why @param {string} service @param {{ sure: string }} me */
const sureField = (why, service, me) => html`<label class="field">
  <span>${why} Type <b>${service}</b> to confirm</span>
  <input spellcheck="false" autocomplete="off" value=${me.sure} @input=${typed((v) => (me.sure = v))}>
</label>`;

const ENDS = [
  ['15', '15 min'],
  ['60', '1 h'],
  ['240', '4 h'],
  ['', 'until disabled'],
];
/** @param {Aim} aim */
function maintenance({ service, ids, node, held = false }) {
  const me = own('maintenance', () => ({ reason: '', minutes: '60', sure: '', period: '', round: 0 }));
  const what = ids?.length === 1 ? ids[0] : `all instances of ${service}`;
  const selection = { Service: service, IDs: ids, Node: node, Enable: !held, Period: '' };
  /** @type {any[]} */
  const current = held ? (rehearse('maintenance', selection, me.round).dry?.Periods ?? []).filter((/** @type {any} */ p) => p.Period) : [];
  // The request names its period, so that it cannot end one that started after the preview.
  const body = { ...selection, Period: me.period || (current.find((p) => p.Ends) ?? current[0])?.Period || '' };
  const { dry, error } = rehearse('maintenance', body, me.round);
  const risky = !held && dry?.Risky;
  const verb = held ? 'End maintenance' : 'Start maintenance';
  /** @param {Element} form */
  const send = async (form) => {
    if (!(await stillApplies(form, 'maintenance', body, dry, me))) {
      me.period = ''; // The chosen period may have ended.
      return;
    }
    const until = !held && me.minutes ? Date.now() + +me.minutes * MINUTE : 0;
    const a = await request('PUT', 'x/maintenance', { ...body, Reason: me.reason, ...(until ? { Duration: `${me.minutes}m` } : {}) });
    const said = `Maintenance ${held ? 'period ended' : 'started'} for ${what}${until ? `, until ${minute(until)}` : ''}.`;
    const undo = async () => {
      const reverse = { ...body, Enable: held, Reason: me.reason, Undo: true, Since: a.undoIndex, Period: a.body?.Period ?? body.Period };
      told(await request('PUT', 'x/maintenance', reverse), 'Maintenance change reverted.');
      stir();
    };
    told(a, said, undo);
    stir();
  };
  const why = html`<label class="field"><span>Reason</span>
      <input required autofocus value=${me.reason} @input=${typed((v) => (me.reason = v))} placeholder="Shown to other operators"></label>
    <fieldset class="choice"><legend>Duration</legend>${ENDS.map(
      ([v, text]) => html`<label><input type="radio" name="ends" checked=${me.minutes === v} @change=${() => (me.minutes = v)}> <span>${text}</span></label>`,
    )}</fieldset>`;
  return dialog(
    `${verb} for ${what}`,
    html`<form @submit=${submit(send)}>
      ${datacenterLine()}${changedNotice(me)}${!held && why}${current.length > 1 && periodChoice(current, body.Period, me)}${preview(dry, error, held)}
      ${risky && sureField(dry.Warning, service, me)}
      <footer>
        ${cancel()}
        <button class="main" disabled=${!dry || (risky && me.sure !== service)}>${verb}</button>
      </footer>
    </form>`,
  );
}

/** @param {Aim} aim */
function deregister({ service, ids, node }) {
  const me = own('deregister', () => ({ sure: '', round: 0 }));
  const what = ids ? ids[0] : service;
  const body = { Service: service, IDs: ids, Node: node };
  const { dry, error } = rehearse('deregister', body, me.round);
  const must = !ids || dry?.Risky;
  /** @param {Element} form */
  const send = async (form) => {
    if (!(await stillApplies(form, 'deregister', body, dry, me))) return;
    const a = await request('PUT', 'x/deregister', body);
    const undo = async () => {
      const back = await request('PUT', 'x/deregister', { ...body, IDs: a.body?.Removed, Since: a.undoIndex, Undo: true });
      const restored = back.body?.Restored?.length > 0;
      told(back, restored ? `Restored ${what}. Its checks are critical until they report a new result.` : `Nothing to restore: ${what} is already registered.`);
      stir();
    };
    if (told(a, `Deregistered ${what}.`, a.body?.Removed && undo) && !ids) go(['services']);
    stir();
  };
  const why = dry?.Warning || 'All instances will be removed.';
  return dialog(
    `Deregister ${what}`,
    html`<form @submit=${submit(send)}>
      ${datacenterLine()}<p>Deregistration removes instances from the catalog. The application keeps running and can register again.</p>
      ${changedNotice(me)}${preview(dry, error, false)}
      ${must && sureField(why, service, me)}
      <footer>
        ${cancel()}
        <button class="main ${must ? 'risky' : ''}" disabled=${!dry || (must && me.sure !== service)}>Deregister${
          dry?.Changes > 1 && ` ${dry.Changes} instances`
        }</button>
      </footer>
    </form>`,
  );
}

/** Opens the dialog that ends a maintenance period. @param {Aim} aim */
export const endMaintenance = (aim) => ask(() => maintenance({ ...aim, held: true }));

/** Lists the instances that an undo would restore. @param {any} dry */
function restoredInstances(dry) {
  const { shown, note } = firstItems('restored', dry.Instances || [], 20, 'instance');
  const item = (/** @type {any} */ { ID, Node }) => html`<li>${ID} <span class="dim">on ${Node}</span></li>`;
  return html`<div class="preview">
    <p>${dry.Changes ? `Instances to restore: ${dry.Changes}. Their checks are critical until they report a new result.` : 'No instances need to be restored.'}</p>
    <ul class="revert-keys">${shown.map(item)}</ul>${note}
    ${dry.filtered && html`<p>Instances on nodes that your token cannot read are skipped.</p>`}
  </div>`;
}
/**
 * Opens the dialog that restores deregistered instances, or resumes a maintenance that has ended.
 * @param {'deregister' | 'maintenance'} act @param {Aim} aim @param {string} since the index or time after which changes are undone
 */
export function undoInstances(act, { service, ids, node }, since) {
  const me = { sure: '', round: 0 };
  const restores = act === 'deregister';
  const what = ids ? ids[0] : `instances of ${service}`;
  const verb = restores ? 'Restore' : 'Resume maintenance';
  const body = { Service: service, IDs: ids, Node: node, Undo: true, Since: since, ...(!restores && { Enable: true }) };
  ask(() => {
    const { dry, error } = rehearse(act, body, me.round);
    const risky = !restores && dry?.Risky;
    /** @param {Element} form */
    const send = async (form) => {
      if (!(await stillApplies(form, act, body, dry, me))) return;
      told(await request('PUT', `x/${act}`, body), restores ? `Restored ${what}.` : `Maintenance resumed for ${what}.`);
      stir();
    };
    return dialog(
      restores ? `Restore ${what}` : `${verb} for ${what}`,
      html`<form @submit=${submit(send)}>
        ${datacenterLine()}${changedNotice(me)}${restores && dry ? restoredInstances(dry) : preview(dry, error, false)}
        ${risky && sureField(dry.Warning, service, me)}
        <footer>${cancel()}<button class="main" disabled=${!dry?.Changes || (risky && me.sure !== service)}>${verb}</button></footer>
      </form>`,
    );
  });
}

/** The two buttons. @param {Aim} aim */
export function acts(aim) {
  const blocked = writeBlocked('service', aim.service);
  return html`<button type="button" disabled=${!!blocked} data-tip=${blocked} data-maintenance=${aim.ids ? null : ''}
      @click=${() => ask(() => maintenance(aim))}>${aim.held ? 'End maintenance' : 'Maintenance'}…</button>
    ${button('Deregister…', () => ask(() => deregister(aim)), blocked)}`;
}
