/** Traffic splits: the shares of a service's tags, and the dialog that changes them. */

import { datacenter, to } from './place.js';
import { read, request, stir, writeBlocked } from './server.js';
import { sign } from './signs.js';
import { fixedTable } from './table.js';
import { ask, button, cancel, closeDialog, datacenterLine, dialog, firstItems, say, submit, typed } from './talk.js';
import { amount } from './time.js';
import { html } from './view.js';

const TAGS_MAX = 8;
const SERVICES_SHOWN = 10;

/** @typedef {{ Tag: string, Weight: number | string, Instances?: number, Share?: number }} Group */
/** An invalid split has no groups. @typedef {{ Service: string, Key: string, ModifyIndex: number, Splits: Group[], Other: Group, Lookups?: boolean, Warnings: string[] }} Split */
/**
 * The state of the dialog. base: the split that a write replaces. step: the question or error that the dialog shows.
 * lookups: the new value of that option. Without it, the server keeps the stored value, or uses true for a new split.
 * @typedef {{ service: string, base?: Split, rows: Group[], lookups?: boolean, note: string, step?: 'conflict' | 'force' | 'delete' | 'error', message?: string, busy?: boolean }} Form
 */

/** Returns undefined while loading, and after an error. @returns {Split[] | undefined} */
const allSplits = () => read('routes/splits').data;
/** @param {string} service */
export const splitKey = (service) => `routes/${service.replace(/[A-Z]/g, (letter) => letter.toLowerCase())}/_split`;
/** @param {string} service */
export const splitOf = (service) => allSplits()?.find((split) => split.Key === splitKey(service));
/** Returns the requested shares: "stable 95%, canary 5%". @param {Group[]} groups */
export const describeSplit = (groups) => groups.map((group) => `${group.Tag} ${group.Weight}%`).join(', ') || 'invalid';
/** Returns the callers to which a split applies. @param {Split} split */
const splitScope = (split) => (split.Lookups ? 'gateways, DNS and health queries' : 'gateways only. Consumers that use DNS, health queries or xDS ignore it');
/** @param {Split} split */
const warnings = (split) => split.Warnings.map((text) => html`<p class="cause">${sign('warning', true)} ${text}.</p>`);

// ---- changes ----

/** Writes @groups, or deletes the split if they are null. After a failure, the dialog shows the reason. @param {Form} form @param {Group[] | null} groups */
async function write(form, groups, force = false) {
  const { service, base, lookups, note } = form;
  const path = `routes/split/${encodeURIComponent(service)}`;
  const query = new URLSearchParams({ cas: String(base?.ModifyIndex ?? 0), ...(note && { note }), ...(force && { force: '' }) });
  const selected = datacenter();
  if (form.busy) return;
  form.busy = true;
  const response = await request(groups ? 'PUT' : 'DELETE', `${path}?${query}`, groups ? { Splits: groups, Lookups: lookups } : undefined);
  // The response has no index, which an undo and a second attempt need.
  const reread = response.error ? response : await request('GET', path, undefined, { current: true });
  const error = response.error || (reread.status === 404 ? undefined : reread.error);
  /** @type {Split | undefined} */
  const current = error ? base : (reread.body ?? undefined);
  form.busy = false;
  stir();
  const result = groups ? `Traffic split of ${service} set to ${describeSplit(groups)}.` : `Traffic split of ${service} deleted.`;
  if (selected !== datacenter()) {
    say(response.body === true ? result : `The change of the traffic split of ${service} failed.`);
  } else if (response.body === true) {
    // An undo never deletes the split, because that would raise the share of a canary. It must not revert another client's write either.
    const canUndo = base?.Splits.length && (!groups || (!error && current && describeSplit(current.Splits) === describeSplit(groups)));
    const earlierLookups = !groups || lookups !== undefined ? base?.Lookups : undefined;
    const undo = () => save({ service, base: groups ? current : undefined, rows: base?.Splits ?? [], lookups: earlierLookups, note: 'undo' });
    closeDialog();
    say(result, canUndo ? undo : undefined);
  } else {
    const step = response.status === 409 ? 'force' : error ? 'error' : 'conflict';
    if (!current && base?.Splits.length) form.lookups ??= base.Lookups; // the server has no value to keep
    Object.assign(form, { base: current, step, message: error?.Message });
    ask(() => splitDialog(form));
  }
}
/** Rows without a tag and a share are ignored. @param {Form} form */
function save(form, force = false) {
  const groups = form.rows.map((row) => ({ Tag: row.Tag.trim(), Weight: +row.Weight })).filter((row) => row.Tag || row.Weight);
  return write(form, groups, force);
}

/** @param {Form} form */
function stepNotice(form) {
  const { step, base, message } = form;
  /** @param {unknown} text @param {unknown} [action] */
  const notice = (text, action) => html`<div class="banner warns conflict" role="alert"><p>${text}</p>${action}</div>`;
  if (step === 'force') return notice(`Nothing was changed. ${message}.`, button('Force the change', () => save(form, true), form.busy));
  if (step === 'delete') {
    const text = `Without the split, all passing instances of ${form.service} receive requests, including those with 0%.`;
    return notice(text, button('Delete the split', () => write(form, null), form.busy, 'main risky'));
  }
  if (step !== 'conflict') return step && notice(message);
  if (!base) return notice(`Nothing was changed, because another client deleted the split, or a pinned route uses the key ${splitKey(form.service)}. Your input is kept.`);
  return notice(`Nothing was changed, because another client set the split to ${describeSplit(base.Splits)}. Your input is kept. Save again to replace that split.`);
}
/** @param {Form} form */
function splitDialog(form) {
  const { service, base, rows } = form;
  const tags = read(`x/explain?${new URLSearchParams({ service, limit: '1' })}`, { still: true }).data?.Tags ?? [];
  const lookups = form.lookups ?? (!base?.Splits.length || !!base.Lookups);
  const total = rows.reduce((sum, row) => sum + +row.Weight, 0);
  /** A confirmation applies only to the rows for which it was requested. @param {Group[]} changed */
  const edit = (changed) => void Object.assign(form, { rows: changed, step: form.step === 'conflict' ? form.step : undefined });
  /** @param {Group} row @param {number} i */
  const fields = (row, i) => {
    /** @param {string} name */
    const input = (name) => typed((value) => edit(form.rows.map((other, k) => (k === i ? { ...other, [name]: value } : other))));
    return html`<div class="split-row">
      <input name="tag-${i}" aria-label="Tag ${i + 1}" list="split-tags" autocomplete="off" spellcheck="false" required=${+row.Weight > 0}
        autofocus=${!i && !row.Tag} value=${row.Tag} @input=${input('Tag')}>
      <input name="share-${i}" aria-label="Percentage ${i + 1}" type="number" min="0" max="100" autofocus=${!i && !!row.Tag}
        value=${String(row.Weight)} @input=${input('Weight')}>
      ${button('Send all', () => edit(form.rows.map((other, k) => ({ ...other, Weight: k === i ? 100 : 0 }))))}
      <button type="button" class="plain" aria-label="Remove tag ${i + 1}" disabled=${rows.length === 1} @click=${() => edit(form.rows.filter((_, k) => k !== i))}>×</button>
    </div>`;
  };
  const content = html`<form class="split-form" @submit=${submit(() => save(form))}>
    ${datacenterLine()}<p>${lookups ? 'Gateways and lookups' : 'Gateways'} divide the requests among these tags. Instances with 0%, or without one of the tags, receive none.</p>
    <div class="split-row dim" aria-hidden="true"><span>Tag</span><span>Percentage</span></div>
    ${rows.map(fields)}
    <datalist id="split-tags">${tags.map((/** @type {string} */ tag) => html`<option value=${tag}></option>`)}</datalist>
    <div class="split-row">
      <span>${button('Add tag', () => edit([...form.rows, { Tag: '', Weight: 0 }]), rows.length >= TAGS_MAX && `A split has at most ${TAGS_MAX} tags`)}</span>
      <b role="status" class=${total === 100 ? '' : 'bad'}>Total: ${amount(total)}%${total !== 100 && ' (must be 100%)'}</b>
    </div>
    <label class="check field"><input type="checkbox" name="lookups" checked=${lookups} @change=${() => { form.lookups = !lookups; edit(rows); }}>
      Also apply to lookups: DNS, health queries, xDS and the C library</label>
    <label class="field"><span>Reason (optional)</span>
      <input name="note" placeholder="Shown in the history" value=${form.note} @input=${typed((value) => (form.note = value))}></label>
    ${stepNotice(form)}
    <footer>
      ${base && button('Delete…', () => (form.step = 'delete'))}<span class="push"></span>
      ${cancel()}<button class="main" disabled=${total !== 100 || !!form.busy}>Save</button>
    </footer>
  </form>`;
  return dialog(`Split traffic of ${service}`, content, { firm: true });
}

// ---- parts of screens ----

/** Returns the button that opens the dialog, if the service has instances or a split. @param {string} service @param {object} [summary] of its instances */
export function splitButton(service, summary) {
  const base = splitOf(service);
  if (!base && !(summary && allSplits())) return null;
  const rows = base?.Splits.length ? base.Splits : [100, 0].map((Weight) => ({ Tag: '', Weight }));
  const form = { service, base, rows, note: '' };
  const blocked = service.includes('/') ? 'A name with "/" cannot have a split' : writeBlocked('service', service) || writeBlocked('key', splitKey(service));
  return button('Split traffic…', () => ask(() => splitDialog(form)), blocked);
}

/** Renders the split on the page of its service. @param {string} service */
export function serviceSplit(service) {
  const split = splitOf(service);
  if (!split) return null;
  const rows = split.Other.Instances ? [...split.Splits, { ...split.Other, Tag: '' }] : split.Splits;
  /** @type {import('./table.js').Column[]} */
  const columns = [
    { title: 'Tag', cell: (row) => row.Tag || html`<span class="dim">(other)</span>` },
    { title: 'Requested', width: 'w-team', number: true, cell: (row) => (row.Tag ? `${row.Weight}%` : '–') },
    { title: 'Effective', width: 'w-number', number: true, cell: (row) => html`<b>${row.Share}%</b>` },
    { title: 'Passing instances', width: 'w-since', number: true, cell: (row) => amount(row.Instances) },
  ];
  return html`<section class="service-split">
    <h2>Traffic split <a class="dim" href=${to(['keys', split.Key])}>History</a></h2>
    ${rows.length > 0 && html`<p class="dim">Applies to ${splitScope(split)}.</p>`}
    ${rows.length > 0 && fixedTable({ what: 'share', columns, key: (row) => row.Tag }, rows)}${warnings(split)}
  </section>`;
}

/** Renders the valid splits for the Routes screen, which lists an invalid split among its problems. */
export function splitList() {
  const splits = (allSplits() ?? []).filter((split) => split.Splits.length);
  const { shown, note } = firstItems('splits', splits, SERVICES_SHOWN, 'split');
  /** @param {Group} group */
  const share = ({ Tag, Weight, Share }) => `${Tag} ${Weight}%${Share === Weight ? '' : ` (effective: ${Share}%)`}`;
  /** @param {Split} split */
  const item = (split) => html`<li><a href=${to(['service', split.Service])}>${split.Service}</a>: ${split.Splits.map(share).join(', ')}${!split.Lookups && html` <span class="dim">(gateways only)</span>`}${warnings(split)}</li>`;
  return splits.length > 0 && html`<section class="split-list"><h2>Traffic splits</h2><ul>${shown.map(item)}</ul>${note}</section>`;
}
