/** The list of services, and the page of one service with its instances, consumers, dependencies and routes. */

import { acts } from './acts.js';
import { instanceBrowser, share, tagList } from './instances.js';
import { asked, place, set, to } from './place.js';
import { routePath, unservedLabel } from './routes.js';
import { read } from './server.js';
import { age, of, sign, STATES, strip } from './signs.js';
import { serviceSplit, splitButton } from './splits.js';
import { outdatedSyncs } from './syncs.js';
import { table } from './table.js';
import { lookupScope, noConsumers, reason, trouble } from './talk.js';
import { amount, clock, past, sentence, untilText } from './time.js';
import { html } from './view.js';

export function services() {
  const bad = asked('state') === 'bad';
  return html`<div class="head"><h1>Services</h1></div>${table({
    url: `x/list/services${bad ? '?state=bad' : ''}`,
    what: 'service',
    suggestsRules: true,
    find: 'Filter by name, tag, address, owner or reason',
    key: (r) => r.Service,
    href: (r) => to(['service', r.Service]),
    tools: html`<label class="check"><input type="checkbox" checked=${bad}
      @change=${(/** @type {any} */ e) => set({ state: e.target.checked && 'bad' })}> Hide passing services</label>`,
    empty: bad ? 'All services are passing.' : 'No services are registered.',
    note: (data) => lookupScope(data.Lookups),
    columns: [
      {
        sort: 'Service',
        title: 'Service',
        width: 'w-group',
        cell: (r) => html`<span class="who">${sign(r.State)}<span>${r.Service}</span></span>${tagList(r.MatchedTags)}`,
        more: (r) => reason(r.Why) || (r.Owner && `Owner: ${r.Owner}`),
      },
      { sort: 'Healthy', title: 'Healthy', width: 'w-of', number: true, cell: (r) => of(r.Healthy, r.Total) },
      { width: 'w-strip', hide: 's', cell: (r) => strip(r.Marks || '') },
      { sort: 'Since', title: 'Since', width: 'w-age', number: true, cell: (r) => age(r.Since) },
      { sort: 'Why', title: 'Reason', hide: 's', cell: (r) => reason(r.Why) },
      { sort: 'Owner', title: 'Owner', width: 'w-team', hide: 'm', cell: (r) => r.Owner },
      { sort: 'Readers', title: 'Consumers', width: 'w-has', number: true, hide: 'm', cell: (r) => (past() ? '–' : amount(r.Readers)) },
      { sort: 'LastRead', title: 'Last lookup', width: 'w-has', number: true, hide: 's', cell: (r) => age(r.LastRead, { never: past() ? '–' : 'none seen' }) },
      { sort: 'Routes', title: 'Routes', width: 'w-number', number: true, hide: 'm', cell: (r) => r.Routes || html`<span class="dim">–</span>` },
    ],
  })}`;
}

// ---- one service ----

/** The server lists at most this many consumers or dependencies. */
const LOOKUP_ROWS_MAX = 1000;
/** Returns the notes on an incomplete list of consumers or dependencies. @param {any} data */
const lookupNotes = (data) =>
  data.Total >= LOOKUP_ROWS_MAX
    ? html`<p class="hint cut">The server lists at most ${amount(LOOKUP_ROWS_MAX)} rows, so more may exist.</p>${lookupScope(data.Lookups)}`
    : data.Total > 0 && lookupScope(data.Lookups);

/** @param {string} name */
const related = (name) => html`<div class="related">
  <section><h2>Consumers</h2>${table({
    id: 'r.',
    url: `x/list/readers?service=${encodeURIComponent(name)}`,
    what: 'consumer',
    empty: (data) => noConsumers(data.Lookups),
    note: lookupNotes,
    key: (r) => `${r.Reader} ${r.How}`,
    columns: [
      {
        sort: 'Reader',
        title: 'Client',
        cell: (r) => html`${r.State ? html`${sign(r.State)}<a href=${to(['service', r.Reader])}>${r.Reader}</a>` : r.Reader} <span class="dim">${r.How}</span>`,
      },
      { sort: 'PerMinute', title: 'Lookups per minute', width: 'w-team', number: true, cell: (r) => (r.PerMinute < 1 ? '<1' : amount(Math.round(r.PerMinute))) },
      { sort: 'Last', title: 'Last lookup', width: 'w-last', number: true, cell: (r) => age(r.Last) },
    ],
  })}</section>
  <section><h2>Dependencies</h2>${table({
    id: 's.',
    url: `x/list/reads?service=${encodeURIComponent(name)}`,
    what: 'service',
    empty: (data) => noConsumers(data.Lookups),
    note: lookupNotes,
    key: (r) => r.Service,
    columns: [
      { sort: 'Service', title: 'Service', cell: (r) => html`${sign(r.State)}<a href=${to(['service', r.Service])}>${r.Service}</a>` },
      { sort: 'Healthy', title: 'Healthy', width: 'w-number', number: true, cell: (r) => of(r.Healthy, r.Total) },
    ],
  })}</section>
  <section><h2>Routes</h2>${table({
    id: 'p.',
    url: `x/list/routes?service=${encodeURIComponent(name)}`,
    what: 'route',
    empty: 'No routes.',
    key: (r) => `${r.ID} ${r.Path}`,
    columns: [
      {
        sort: 'Path',
        title: 'Path',
        cell: (r) => html`<a href=${to(['routes'], { q: r.Path })}>${routePath(r)}</a>${unservedLabel(r)} <span class="dim">${(r.Methods || []).join(' ') || 'any method'}</span>`,
      },
      { title: 'Gateways', width: 'w-number', number: true, cell: (r) => amount(r.Gateways?.length) },
    ],
  })}</section>
</div>`;

/** Returns the start of the sentence that says when a service became unhealthy. @param {any} s */
function sinceLabel({ State, Healthy, Marks }) {
  if (State === 'maintenance') return 'In maintenance since';
  if (State !== 'warning') return Healthy ? 'An instance has been failing since' : 'Failing since';
  const onlyFlaps = !Marks.includes(String(STATES.indexOf('warning')));
  return onlyFlaps ? 'The last status change was at' : 'An instance has had a warning since';
}

/** Renders the health summary below the title. @param {any} s */
function summary(s) {
  const some = s.Total ? share(s.Healthy, s.Total) : 'No instances';
  const bad = s.State !== 'passing' && s.Total > 0;
  const cause = s.Cause?.Service;
  const why = cause && (s.Reads || []).find((/** @type {any} */ r) => r.Service === cause)?.Why;
  return html`<p class="lead">
      <b>${some}</b>${s.Total ? ' healthy' : ' at this time'}.${bad && s.Since && html` ${sinceLabel(s)} ${clock(s.Since)} (${age(s.Since)}).`}${
        s.Why && html` <span class="why">${sentence(s.Why)}.</span>`
      }${s.State === 'maintenance' && s.Until && ` In maintenance ${untilText(s.Until)}.`}${s.Owner && ` Owner: ${s.Owner}.`}${
        s.Notes && html` <a href=${to(['keys', s.Notes])}>Runbook</a>`
      }</p>
    ${
      cause &&
      html`<p class="cause">${sign('critical', true)} Likely cause: the dependency <a href=${to(['service', cause])}>${cause}</a> is failing.${why && ` ${sentence(why)}.`}</p>`
    }`;
}

export function service() {
  const [name] = place.args;
  const { data: s, error } = read(`x/service/${encodeURIComponent(name)}`);
  if (!s) {
    // A split remains when the last instance of its service is deregistered.
    const split = error && html`${serviceSplit(name)}${splitButton(name)}`;
    return html`<div class="head"><h1>${name}</h1></div>${trouble(error)}${split}`;
  }
  return html`<div class="head with-acts">
      <div><h1>${s.State !== 'passing' && sign(s.State)} ${s.Service || name}</h1>${summary(s)}${outdatedSyncs(s.OutdatedSyncs)}</div>
      <div class="acts">
        <a class="button" href=${to(['explain', name])}>Explain <kbd>E</kbd></a>
        ${splitButton(name, s)}
        ${acts({ service: name, held: s.State === 'maintenance' })}
      </div>
    </div>
    ${serviceSplit(name)}
    ${instanceBrowser('service', name, related(name))}`;
}
