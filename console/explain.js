/** The Explain screen: which instances a query returns, and which filter stage excludes each of the others. */

import { instancePeriods } from './host_maintenance.js';
import { instanceKey } from './instance_key.js';
import { closeDetail, readInstance, share } from './instances.js';
import { asked, datacenter, here, place, serverUrl, set, to } from './place.js';
import { read } from './server.js';
import { sign } from './signs.js';
import { outdatedSyncs } from './syncs.js';
import { choose, copy, facts, mayBeHidden, moreNote, oneLine, trouble } from './talk.js';
import { amount, clock, shortId } from './time.js';
import { each, html, own } from './view.js';

/** The server's default and maximum number of listed instances, and its limit of tags. */
const FIRST_INSTANCES = 200;
const INSTANCES_MAX = 10000;
const TAGS_MAX = 100;
/** @type {[string, string][]} */
const QUERY_TYPES = [
  ['http', 'An HTTP query'],
  ['dns', 'A DNS query'],
  ['gateway', 'A gateway lookup'],
];

/** @param {any} result a response of x/explain @param {any} instance */
const exclusionLabel = (result, instance) => (instance.Pending ? 'check pending' : result.Stages[instance.Stage]?.Else || 'excluded');

/** Renders the stages that an instance passes, up to the stage that excludes it. @param {any} x @param {any} chosen */
const stageRow = (x, chosen) => (/** @type {any} */ r) => {
  const { Stages } = x;
  /** @param {any} _ @param {number} i */
  const cell = (_, i) => {
    if (i < r.Stage) {
      const end = r.In && i === Stages.length - 1 && sign(r.Why ? 'warning' : 'passing', true);
      return html`<td class="number through"><span class="unseen">passed</span>${end}</td>`;
    }
    if (i > r.Stage) return html`<td></td>`;
    return html`<td class="number out">${sign(r.State === 'passing' ? 'warning' : r.State, true)}<span class="unseen">excluded at this stage</span></td>`;
  };
  const on = r === chosen;
  const id = instanceKey(r);
  const more = [r.In ? 'included' : exclusionLabel(x, r), r.Why].filter(Boolean).join(': ');
  /** @param {MouseEvent} e */
  const pick = (e) => void (/** @type {Element} */ (e.target).closest('a') || set({ i: id }));
  return html`<tr class="${on ? 'on' : ''} ${r.In ? 'in' : ''}" @click=${pick}>
    <td><a data-row href=${here({ i: id })} aria-current=${on ? 'true' : null}>${oneLine(shortId(r.ID), r.ID)}</a><div class="more">${more}</div></td>
    ${Stages.map(cell)}
  </tr>`;
};
/** @param {any} x @param {number} i */
function stageClass(x, i) {
  const left = x.Stages[i].Left;
  if (left === (i ? x.Stages[i - 1].Left : x.Total)) return '';
  return left ? 'fewer' : 'bad';
}
/** @param {any} x */
function stages(x) {
  /** @param {any} s @param {number} i */
  const head = (s, i) => html`<th scope="col" class="number">${s.Name}<b class=${stageClass(x, i)}>${amount(s.Left)}</b></th>`;
  return x.Stages.map(head);
}
/** @param {any} x @param {any} r @param {string} name */
function detail(x, r, name) {
  const result = r.In
    ? html`Included in the response with the address <b>${r.Address}</b>.`
    : html`Excluded${r.Since && ` since ${clock(r.Since)}`}: <b>${exclusionLabel(x, r)}</b>${r.By && ` (by ${r.By})`}`;
  const row = r.State === 'maintenance' && readInstance({ service: name, node: r.Node }, r.ID).row;
  return html`<header><h2>${r.ID}</h2>${closeDetail()}</header>
    <p>${result}</p>
    ${r.Why && html`<pre class="output ${r.In ? 'warning' : 'critical'}" tabindex="0" aria-label="Reason">${r.Why}</pre>`}
    ${row && facts([['Maintenance', instancePeriods(row)]])}
    ${r.Fix && html`<h3>Suggested fix</h3><p>${r.Fix}</p>`}${r.Command && html`<pre>${copy(r.Command)}</pre>`}
    <div class="acts"><a class="button" href=${to(['service', name], { i: instanceKey(r) })}>View health checks</a></div>`;
}

/** Returns the note for a table that lacks instances. @param {any} x @param {{ limit: number }} state */
function omittedInstances(x, state) {
  const text = `The table lists ${share(x.Instances.length, x.Total)}. The counts include all of them.`;
  const more = () => void (state.limit = Math.min(INSTANCES_MAX, 5 * state.limit));
  return state.limit < INSTANCES_MAX ? moreNote(text, more) : html`<p class="hint cut">${text}</p>`;
}

/** Lists the instances that were deregistered within the last hour. @param {any} x */
function deregistered(x) {
  /** @param {any} gone */
  const row = (gone) => html`<tr><td>${oneLine(shortId(gone.ID), gone.ID)}</td><td>${clock(gone.Since)}</td><td>${gone.Why}${gone.By && ` (${gone.By})`}</td></tr>`;
  return x.Gone?.length > 0 && html`<table aria-label="Deregistered instances">
    <thead><tr><th scope="col">Deregistered instance</th><th scope="col">Since</th><th scope="col">Reason</th></tr></thead>
    <tbody>${each(x.Gone, instanceKey, row)}</tbody>
  </table>
  ${x.GoneTotal > x.Gone.length && html`<p class="hint">and ${amount(x.GoneTotal - x.Gone.length)} more</p>`}`;
}

/** Describes the instance of a link, if it is not in the table. @param {any} x @param {string} key */
function missingInstance(x, key) {
  const gone = x.Gone?.find((/** @type {any} */ g) => instanceKey(g) === key);
  return html`<header><h2>${gone?.ID || 'Instance not listed'}</h2>${closeDetail()}</header>
    <p>${gone ? `This instance was ${gone.Why} (${clock(gone.Since)}).` : 'The table does not list the selected instance.'}</p>`;
}

export function explain() {
  const [name] = place.args;
  const as = asked('as') || 'http';
  const tag = asked('tag');
  const state = own(`explain ${name}`, () => ({ limit: FIRST_INSTANCES }));
  // The suggested commands name no datacenter, so they must not use this server's URL for another one.
  const query = new URLSearchParams({ service: name, as, tag, limit: String(state.limit), ...(!datacenter() && { here: serverUrl }) });
  const { data: x, error } = read(`x/explain?${query}`);
  const crumb = html`<p class="crumb"><a href=${to(['service', name])}>${name}</a></p>`;
  if (!x) return html`<div class="head">${crumb}<h1>Explain</h1></div>${trouble(error)}`;
  const list = x.Instances || [];
  const id = asked('i');
  const chosen = id ? list.find((/** @type {any} */ r) => instanceKey(r) === id) : list.find((/** @type {any} */ r) => !r.In) || list[0];
  const tags = [...new Set([...(x.Tags || []), tag])].filter(Boolean);
  const all = /** @type {[string, string][]} */ ([['', 'without a tag filter'], ...tags.map((t) => [t, `for the tag ${t}`])]);
  return html`<div class="head">
      ${crumb}
      <h1 class="question">${choose('Query type', as, QUERY_TYPES, (v) => set({ as: v }))} ${choose('Tag filter', tag, all, (v) => set({ tag: v }))} returns <b class=${x.In ? '' : 'bad'}>${share(x.In, x.Total)}</b>.</h1>
      <p class="lead">${x.Ask && copy(x.Ask)}</p>
      ${x.Tags?.length >= TAGS_MAX && html`<p class="lead">The menu has the first ${TAGS_MAX} tags. For another tag, set <code>tag</code> in the URL.</p>`}
      ${x.Note && html`<p class="lead">${x.Note}</p>`}
      ${outdatedSyncs(x.OutdatedSyncs)}
    </div>
    <div class="split ${id ? 'open' : ''}">
      <div class="list">
        <ol class="funnel">${x.Stages.map(
          (/** @type {any} */ s, /** @type {number} */ i) => html`<li><span>${s.Name}</span><b class=${stageClass(x, i)}>${amount(s.Left)}</b></li>`,
        )}</ol>
        <table class="sieve" aria-label="Instances by filter stage">
          <colgroup><col class="w-id">${x.Stages.map(() => html`<col>`)}</colgroup>
          <thead><tr><th scope="col">Instance</th>${stages(x)}</tr></thead>
          <tbody>${each(list, instanceKey, stageRow(x, chosen))}</tbody>
        </table>
        ${list.length ? list.length < x.Total && omittedInstances(x, state) : mayBeHidden('instances')}
        ${deregistered(x)}
      </div>
      <aside class="detail">${chosen ? detail(x, chosen, name) : id && missingInstance(x, id)}</aside>
    </div>`;
}
