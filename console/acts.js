/** Acting on instances: the server says beforehand what would happen, and afterwards there is a way back. */

import { instanceKey } from './instance_key.js';
import { go, to } from './place.js';
import { read, request, stir, writeBlocked } from './server.js';
import { ask, button, cancel, closeDialog, confirmationText, confirms, datacenterLine, dialog, firstItems, lookupScope, say, submit, told, typed } from './talk.js';
import { count, names, parseDuration, SECOND, sentence, untilText } from './time.js';
import { draw, html, own } from './view.js';

/** @typedef {{ service: string, ids?: string[], node?: string, held?: boolean }} Aim without ids: the whole service */

/** x/impact is only a preview, so it has no ?dry-run. @param {string} act @param {any} body */
const requestPreview = (act, body) => request('PUT', act === 'impact' ? 'x/impact' : `x/${act}?dry-run`, body);
/**
 * What the server says would happen.
 * @param {string} act @param {any} body @param {number} [round] a new value repeats the request
 */
export function rehearse(act, body, round = 0) {
  const me = own(`rehearse ${act} ${round} ${JSON.stringify(body)}`, () => {
    const it = { dry: /** @type {any} */ (null), error: '' };
    void requestPreview(act, body).then((a) => {
      it.dry = a.status === 200 ? { ...a.body, filtered: a.filtered } : null;
      it.error = a.error?.Message || '';
      draw();
    });
    return it;
  });
  return me;
}
/** Returns the parts of a preview that the user has confirmed. Health changes too often to be one of them. @param {any} dry */
const confirmedParts = ({ Changes, Warning, Instances, Periods = [], Services = [] }) =>
  JSON.stringify([Changes, Warning, Array.isArray(Instances) && Instances.map(instanceKey), Periods, Services.map((/** @type {any} */ service) => service.Warning).filter(Boolean)]);
/**
 * Repeats the preview just before an action. Returns true and closes the dialog if the action can proceed. If another
 * client has changed its effect, the dialog stays open with its inputs, and shows the new preview.
 * @param {Element} form @param {string} act @param {any} body @param {any} dry the preview on the screen @param {{ round: number }} me
 */
export async function stillApplies(form, act, body, dry, me) {
  const again = await requestPreview(act, body);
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
export const changedNotice = ({ round }) =>
  round > 0 && html`<p class="banner warns conflict" role="alert">Nothing was changed, because the service changed while this dialog was open. Review the new preview.</p>`;
/** @param {any} period */
const describe = (period) =>
  `${period.Reason} (${count(period.Instances, 'instance')}, ${untilText(period.Until)})`;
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
/** Warns that unhealthy instances can still be in use. @param {string} service */
function lastResortLine(service) {
  const { data } = read(`x/service/${encodeURIComponent(service)}`, { now: true });
  return data?.LastResort && html`<p>${sentence(data.Why)}. <b>Unhealthy instances still receive requests</b>, until they are drained or deregistered.</p>`;
}
/** @param {string} service @param {any} dry @param {string} error @param {boolean} back */
function preview(service, dry, error, back) {
  if (error) return html`<div class="preview risky"><p>${error}</p></div>`;
  if (!dry) return html`<div class="preview"></div>`;
  if (dry.filtered) return preview(service, null, 'This action also changes instances that your token cannot read.', back);
  const readers = [...new Set(dry.Readers)];
  const left = dry.HealthyAfter;
  if (back) return html`<div class="preview"><p>Healthy instances: <b>${dry.HealthyNow} → ${left}</b></p>${periods(dry, 'Continues')}</div>`;
  const healthy = dry.HealthyNow ? html`Healthy instances: <b>${dry.HealthyNow} → ${left}</b>` : 'The service has no healthy instances.';
  const hurt = `${dry.Risky || !left ? 'Affected consumers' : 'Consumers that will use the remaining instances'}: ${names(readers.slice(0, 4), readers.length)}`;
  return html`<div class="preview ${dry.Risky ? 'risky' : ''}">
    <p>${healthy}</p>${lastResortLine(service)}
    ${periods(dry, 'Existing maintenance continues')}
    ${readers.length > 0 ? html`<p>${hurt}.</p>` : left > 0 && !dry.Risky && html`<p>Clients will use the remaining instances.</p>`}
    ${lookupScope(dry.Lookups)}
  </div>`;
}
/** @param {string} why @param {string} service @param {{ sure: string }} me */
export const sureField = (why, service, me) => html`<label class="field">
  <span>${why} Type <b>${confirmationText(service)}</b> to confirm</span>
  <input spellcheck="false" autocomplete="off" value=${me.sure} @input=${typed((v) => (me.sure = v))}>
</label>`;

/** Names the node and the address of a single instance, because its ID is unique only on its node. @param {Aim} aim */
function instanceLine({ service, ids, node }) {
  if (!ids || !node) return null;
  const rows = read(`x/list/instances?${new URLSearchParams({ service, node, id: ids[0] })}`).data?.Rows;
  const address = rows?.find((/** @type {any} */ row) => row.ID === ids[0])?.Address;
  return html`<p class="target">Node: <b>${node}</b>${address && html`, address: <b>${address}</b>`}</p>`;
}

/** @typedef {{ reason: string, duration: string }} PeriodForm */
/** Returns the members of the request that starts a period, or null if the duration is invalid. @param {PeriodForm} form */
export function periodRequest({ reason, duration }) {
  if (!duration.trim()) return { Reason: reason.trim() };
  return parseDuration(duration) ? { Reason: reason.trim(), Duration: `${parseDuration(duration) / SECOND}s` } : null;
}
/** @param {PeriodForm} form */
const periodEnd = ({ duration }) => untilText(parseDuration(duration) && Date.now() + parseDuration(duration));
/** @param {PeriodForm} form */
export const periodFields = (form) => html`<label class="field"><span>Reason</span>
    <input name="reason" required pattern=".*\\S.*" title="The reason must not be blank." autofocus value=${form.reason}
      @input=${typed((v) => (form.reason = v))} placeholder="Shown to other operators"></label>
  <label class="field"><span>Duration, such as 30m, 4h or 2d</span>
    <input name="duration" autocomplete="off" autocapitalize="off" value=${form.duration} @input=${typed((v) => (form.duration = v))} placeholder="No end time"></label>
  <p class="period-end ${periodRequest(form) ? 'dim' : 'bad'}" role="status">${
    periodRequest(form) ? `The maintenance lasts ${periodEnd(form)}.` : 'Enter a number with the unit s, m, h or d.'
  }</p>`;

/** Explains why no period can be ended. @param {any} dry @param {string} [node] */
function nothingToEnd(dry, node) {
  if (!dry.Periods.length) return html`<p class="bad">There is nothing to end: the maintenance is already over.</p>`;
  const link = node && html`<p><a class="button" href=${to(['node', node])} @click=${closeDialog}>Open ${node}</a></p>`;
  return html`<p class="bad">This maintenance belongs to the node. End it on the page of the node.</p>${link}`;
}
/** @param {Aim} aim */
function maintenance({ service, ids, node, held = false }) {
  const me = own('maintenance', () => ({ reason: '', duration: '1h', sure: '', period: '', round: 0 }));
  const what = ids?.length === 1 ? ids[0] : `all instances of ${service}`;
  const selection = { Service: service, IDs: ids, Node: node, Enable: !held, Period: '' };
  /** @type {any[]} */
  const current = held ? (rehearse('maintenance', selection, me.round).dry?.Periods ?? []).filter((/** @type {any} */ p) => p.Period) : [];
  // The request names its period, so that it cannot end one that started after the preview.
  const body = { ...selection, Period: me.period || (current.find((p) => p.Ends) ?? current[0])?.Period || '' };
  const { dry, error } = rehearse('maintenance', body, me.round);
  const risky = !held && dry?.Risky;
  const hasNoEffect = held && dry && !dry.Periods.some((/** @type {any} */ p) => p.Ends);
  const verb = held ? 'End maintenance' : 'Start maintenance';
  /** @param {Element} form */
  const send = async (form) => {
    if (!(await stillApplies(form, 'maintenance', body, dry, me))) {
      me.period = ''; // The chosen period may have ended.
      return;
    }
    const a = await request('PUT', 'x/maintenance', { ...body, ...(!held && periodRequest(me)) });
    const continues = dry.Periods.some((/** @type {any} */ p) => !p.Ends) ? ' Other maintenance continues.' : '';
    const said = held ? `Maintenance period ended for ${what}.${continues}` : `Maintenance started for ${what}, ${periodEnd(me)}.`;
    const undo = async () => {
      const reverse = { ...body, Enable: held, Reason: me.reason, Undo: true, Since: a.undoIndex, Period: a.body?.Period ?? body.Period };
      told(await request('PUT', 'x/maintenance', reverse), 'Maintenance change reverted.');
      stir();
    };
    told(a, said, undo);
    stir();
  };
  return dialog(
    `${verb} for ${what}`,
    html`<form @submit=${submit(send)}>
      ${datacenterLine()}${instanceLine({ service, ids, node })}${changedNotice(me)}${!held && periodFields(me)}
      ${current.length > 1 && periodChoice(current, body.Period, me)}${preview(service, dry, error, held)}
      ${risky && sureField(dry.Warning, service, me)}${hasNoEffect && nothingToEnd(dry, node)}
      <footer>
        ${cancel()}
        <button class="main" disabled=${!dry || hasNoEffect || !periodRequest(me) || (risky && !confirms(me.sure, service))}>${verb}</button>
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
      ${datacenterLine()}${instanceLine({ service, ids, node })}<p>Deregistration removes instances from the catalog. The application keeps running and can register again.</p>
      ${changedNotice(me)}${preview(service, dry, error, false)}
      ${must && sureField(why, service, me)}
      <footer>
        ${cancel()}
        <button class="main ${must ? 'risky' : ''}" disabled=${!dry || (must && !confirms(me.sure, service))}>Deregister${
          dry?.Changes > 1 && ` ${dry.Changes} instances`
        }</button>
      </footer>
    </form>`,
  );
}

/** Opens the dialog that ends a maintenance period. @param {Aim} aim */
export const endMaintenance = (aim) => ask(() => maintenance({ ...aim, held: true }));

/**
 * Restores instances, and reports how many were restored. An ID that several nodes had needs one request for each node.
 * @param {any} body @param {any[]} chosen @param {any[]} all
 */
async function restoreChosen(body, chosen, all) {
  /** @type {Map<string | undefined, string[]>} */
  const idsByNode = new Map();
  for (const { ID, Node } of chosen) {
    const node = all.some((other) => other.ID === ID && other.Node !== Node) ? Node : body.Node;
    idsByNode.set(node, [...(idsByNode.get(node) ?? []), ID]);
  }
  const restored = [];
  let hasFailed = false;
  for (const [Node, IDs] of idsByNode) {
    const response = await request('PUT', 'x/deregister', { ...body, IDs, Node });
    if (response.status !== 200) hasFailed = !told(response, '');
    restored.push(...(response.body?.Restored ?? []));
  }
  if (restored.length) say(`Restored ${names(restored.slice(0, 3), restored.length)}.`);
  else if (!hasFailed) say('No instance was restored.'); // A failed request may have been applied.
  stir();
}
/**
 * Opens the dialog that restores deregistered instances. Without `ids`, none is selected at first, because some may
 * have been retired on purpose.
 * @param {Aim} aim @param {string} since the index or time after which deregistrations are listed
 */
export function restoreInstances({ service, ids, node }, since) {
  const me = { round: 0, selected: new Set() };
  const body = { Service: service, IDs: ids, Node: node, Undo: true, Since: since };
  ask(() => {
    const { dry, error } = rehearse('deregister', body, me.round);
    /** @type {any[]} */
    const all = dry?.Instances ?? [];
    const hasChoice = all.length > (ids ? 1 : 0);
    const chosen = all.filter((instance) => !hasChoice || me.selected.has(instanceKey(instance)));
    /** @param {any} instance */
    const item = (instance) => {
      const key = instanceKey(instance);
      const label = html`<span>${instance.ID} <span class="dim">on ${instance.Node}</span></span>`;
      if (!hasChoice) return html`<li>${label}</li>`;
      return html`<li><label class="check"><input type="checkbox" checked=${me.selected.has(key)}
        @change=${() => void (me.selected.delete(key) || me.selected.add(key))}>${label}</label></li>`;
    };
    const { shown, note } = firstItems('restored', all, 20, 'instance');
    const list = () => html`<div class="preview">
      <p>${hasChoice && 'Select the instances to restore. The latest deregistration is first. '}${
        all.length ? 'Restored checks are critical until they report a new result.' : 'No instances need to be restored.'}</p>
      <ul class="revert-keys">${shown.map(item)}</ul>${note}
      ${all.length > 1 && button(`Select all ${all.length}`, () => (me.selected = new Set(all.map(instanceKey))))}
      ${dry.filtered && html`<p>Instances on nodes that your token cannot read are skipped.</p>`}
    </div>`;
    /** @param {Element} form */
    const send = async (form) => (await stillApplies(form, 'deregister', body, dry, me)) && restoreChosen(body, chosen, all);
    return dialog(
      `Restore ${ids ? ids[0] : `instances of ${service}`}`,
      html`<form @submit=${submit(send)}>
        ${datacenterLine()}${changedNotice(me)}${dry ? list() : preview(service, dry, error, false)}
        <footer>${cancel()}<button class="main" disabled=${!chosen.length}>Restore${chosen.length > 1 && ` ${chosen.length} instances`}</button></footer>
      </form>`,
    );
  });
}
/** Opens the dialog that resumes a maintenance that has ended. @param {Aim} aim @param {string} since the index or time before its end */
export function resumeMaintenance(aim, since) {
  const { service, ids, node } = aim;
  const me = { sure: '', round: 0 };
  const what = ids ? ids[0] : `instances of ${service}`;
  const body = { Service: service, IDs: ids, Node: node, Undo: true, Since: since, Enable: true };
  ask(() => {
    const { dry, error } = rehearse('maintenance', body, me.round);
    /** @param {Element} form */
    const send = async (form) => {
      if (!(await stillApplies(form, 'maintenance', body, dry, me))) return;
      told(await request('PUT', 'x/maintenance', body), `Maintenance resumed for ${what}.`);
      stir();
    };
    return dialog(
      `Resume maintenance for ${what}`,
      html`<form @submit=${submit(send)}>
        ${datacenterLine()}${instanceLine(aim)}${changedNotice(me)}${preview(service, dry, error, false)}
        ${dry?.Risky && sureField(dry.Warning, service, me)}
        ${dry?.Changes === 0 && html`<p class="bad">There is nothing to resume: the end time has passed, or the maintenance belonged to the node.</p>`}
        <footer>${cancel()}<button class="main" disabled=${!dry?.Changes || (dry.Risky && !confirms(me.sure, service))}>Resume maintenance</button></footer>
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
