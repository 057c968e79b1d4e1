/** The maintenance of a whole node, or of a host without an agent: its status line, its button and its dialog. */

import { changedNotice, periodFields, periodRequest, rehearse, stillApplies, sureField } from './acts.js';
import { clusterBlocked, read, request, stir, writeBlocked } from './server.js';
import { sign } from './signs.js';
import { ask, button, cancel, closeDialog, confirms, datacenterLine, dialog, firstItems, say, submit, told } from './talk.js';
import { count, names, past, untilText } from './time.js';
import { html, own } from './view.js';

/** @typedef {{ kind: 'node' | 'host', name: string }} Target */

/** @param {Target} target */
const periodsPath = ({ kind, name }) => `x/maintenance?${kind}=${encodeURIComponent(name)}`;
/** Returns the period of the node or host itself. @param {any} data a response of GET x/maintenance */
const ownPeriod = (data) => data?.Periods.find((/** @type {any} */ period) => !period.ID);
/** @param {Target} target */
const selection = ({ kind, name }) => ({ [kind === 'node' ? 'Node' : 'Host']: name });
/** @param {any} period */
const describe = (period) => `${period.Reason} (${untilText(period.Until)})`;

/** Returns the periods that keep an instance in maintenance. @param {any} row a row of x/list/instances */
export function instancePeriods(row) {
  const { data } = read(row.State === 'maintenance' && !past() && periodsPath(row.Host ? { kind: 'host', name: row.Host } : { kind: 'node', name: row.Node }));
  const periods = data?.Periods.filter((/** @type {any} */ period) => period.ID === row.ID || (!period.ID && !row.Host));
  return periods?.length > 0 && periods.map((/** @type {any} */ period) => html`<div>${describe(period)}</div>`);
}

/** @param {any[]} services the member of x/impact @param {boolean} isFiltered */
function impactView(services, isFiltered) {
  const { shown, note } = firstItems('impact', [...services].sort((a, b) => b.Warning.length - a.Warning.length), 10, 'service');
  /** @param {any} service */
  const item = ({ Name, Warning, Consumers, MoreConsumers }) =>
    html`<li><b>${Name}</b>${Warning && `: ${Warning}`}${Consumers.length > 0 && html` <span class="dim">Consumers: ${names(MoreConsumers ? [...Consumers, 'others'] : Consumers)}</span>`}</li>`;
  return html`<div class="preview ${services.some((service) => service.Warning) ? 'risky' : ''}">
    <p>${services.length ? `Instances of ${count(services.length, 'service')} will stop receiving requests.` : 'No instance that receives requests now is affected.'}</p>
    <ul class="revert-keys">${shown.map(item)}</ul>${note}
    ${isFiltered && html`<p>Services that your token cannot read are not listed.</p>`}
  </div>`;
}

/** @param {Target} target */
function startDialog(target) {
  const { kind, name } = target;
  const me = own('host maintenance', () => ({ reason: '', duration: '1h', sure: '', round: 0 }));
  const { dry, error } = rehearse('impact', selection(target), me.round);
  const risky = dry?.Services.some((/** @type {any} */ service) => service.Warning);
  /** @param {Element} form */
  const send = async (form) => {
    if (!(await stillApplies(form, 'impact', selection(target), dry, me))) return;
    const response = await request('PUT', 'x/maintenance', { ...selection(target), Period: 'node', Enable: true, ...periodRequest(me) });
    // If another client has just started a longer period, that one applies.
    const period = ownPeriod((await request('GET', periodsPath(target), undefined, { current: true })).body);
    told(response, `Maintenance started for ${kind} ${name}${period ? `, ${untilText(period.Until)}` : ''}.`);
    stir();
  };
  return dialog(
    `Start maintenance for ${kind} ${name}`,
    html`<form @submit=${submit(send)}>
      ${datacenterLine()}${changedNotice(me)}${periodFields(me)}
      ${dry ? impactView(dry.Services, dry.filtered) : html`<div class="preview ${error ? 'risky' : ''}">${error}</div>`}
      ${risky && sureField('A service will lose its last usable instance.', name, me)}
      <footer>${cancel()}<button class="main" disabled=${!dry || !periodRequest(me) || (risky && !confirms(me.sure, name))}>Start maintenance</button></footer>
    </form>`,
  );
}

/** @param {Target} target @param {any} shown the period on the page */
function endDialog(target, shown) {
  const { kind, name } = target;
  const send = async () => {
    closeDialog();
    const current = await request('GET', periodsPath(target), undefined, { current: true });
    const period = ownPeriod(current.body);
    if (current.status !== 200) told(current, '');
    else if (period?.Reason !== shown.Reason || period.Until !== shown.Until) say('Nothing was changed, because this maintenance has already ended or was changed.');
    else told(await request('PUT', 'x/maintenance', { ...selection(target), Period: 'node', Enable: false }), `Maintenance ended for ${kind} ${name}.`);
    stir();
  };
  return dialog(
    `End maintenance for ${kind} ${name}`,
    html`<form @submit=${submit(send)}>
      ${datacenterLine()}
      <div class="preview"><p><b>Ends:</b> ${describe(shown)}</p><p>Instances with a maintenance period of their own stay in maintenance.</p></div>
      <footer>${cancel()}<button class="main">End maintenance</button></footer>
    </form>`,
  );
}

/** Returns the reason why the host cannot be drained, or false. @param {string} address */
function drainBlocked(address) {
  if (!/^[\d.]+$|:/.test(address)) return 'Only a host with an IP address can be put into maintenance. Select its instances instead.';
  const { data } = read(`x/list/instances?address=${encodeURIComponent(address)}&limit=1000`);
  return !!data && !data.Rows.some((/** @type {any} */ row) => row.Host) && 'No cluster-owned instance has this address. Use the page of the node.';
}

/** Returns the status line and the button for the head of a page. @param {Target} target */
export function hostMaintenance(target) {
  const { kind, name } = target;
  const period = ownPeriod(read(!past() && periodsPath(target)).data);
  // A host has a second way to be authorized, which only the server can check.
  const blocked = kind === 'node' ? writeBlocked('node', name) : clusterBlocked() || (!period && drainBlocked(name));
  return {
    status: period && html`<p class="lead">${sign('maintenance', true)} In maintenance: ${describe(period)}</p>`,
    action: html`<div class="acts">${button(period ? 'End maintenance…' : 'Maintenance…', () => ask(() => (period ? endDialog(target, period) : startDialog(target))), blocked)}</div>`,
  };
}
