/** Services and the machines they run on: instances with their past, what their checks say, and who reads them. */

import { acts } from './acts.js';
import { asked, here, place, set, to } from './place.js';
import { read } from './server.js';
import { age, axis, lane, of, sign, STATES, strip, WORDS } from './signs.js';
import { firstRow, table } from './table.js';
import { button, choose, copy, facts, trouble } from './talk.js';
import { amount, clock, count, full, iso, minute, past, SECOND, sentence, shortDuration, span } from './time.js';
import { each, html } from './view.js';

export function services() {
  const bad = asked('state') === 'bad';
  return html`<div class="head"><h1>Services</h1></div>${table({
    url: `x/list/services${bad ? '?state=bad' : ''}`,
    what: 'service',
    find: 'Filter by name, owner or reason',
    key: (r) => r.Service,
    href: (r) => to(['service', r.Service]),
    tools: html`<label class="check"><input type="checkbox" checked=${bad}
      @change=${(/** @type {any} */ e) => set({ state: e.target.checked && 'bad' })}> Hide passing services</label>`,
    empty: bad ? 'All services are passing.' : 'No services are registered.',
    columns: [
      {
        sort: 'Service',
        title: 'Service',
        width: 'w-name',
        cell: (r) => html`${sign(r.State)} ${r.Service}`,
        more: (r) => r.Why || (r.Owner && `Owner: ${r.Owner}`),
      },
      { sort: 'Healthy', title: 'Healthy', width: 'w-of', number: true, cell: (r) => of(r.Healthy, r.Total) },
      { width: 'w-strip', hide: 's', cell: (r) => strip(r.Marks || '') },
      { sort: 'Since', title: 'Since', width: 'w-age', number: true, cell: (r) => age(r.Since) },
      { sort: 'Why', title: 'Reason', hide: 's', cell: (r) => r.Why },
      { sort: 'Owner', title: 'Owner', width: 'w-team', hide: 'm', cell: (r) => r.Owner },
      { sort: 'Readers', title: 'Consumers', width: 'w-has', number: true, hide: 'm', cell: (r) => amount(r.Readers) },
      { sort: 'LastRead', title: 'Last lookup', width: 'w-has', number: true, hide: 's', cell: (r) => age(r.LastRead, { never: 'none seen' }) },
      { sort: 'Routes', title: 'Routes', width: 'w-number', number: true, hide: 'm', cell: (r) => r.Routes || html`<span class="dim">–</span>` },
    ],
  })}`;
}

// ---- instances, of a service or on a node ----

/** Two nodes may each have an instance of one name. @param {any} r */
const placeOf = (r) => `${r.Node}/${r.ID}`;
const narrow = matchMedia('(max-width: 899px)');
/**
 * @param {'service' | 'node'} by @param {string} name @param {string} chosen
 * @returns {import('./table.js').Table}
 */
const instancesOf = (by, name, chosen) => ({
  url: `x/list/instances?${by}=${encodeURIComponent(name)}&from=${iso(span().from)}`,
  what: 'instance',
  find: 'Filter by ID, address, tag or zone',
  chosen,
  key: by === 'node' ? (r) => `${r.Service}/${r.ID}` : placeOf,
  href: (r) => here({ i: by === 'node' ? `${r.Service}/${r.ID}` : placeOf(r) }),
  empty: 'No instances.',
  columns: [
    {
      sort: 'ID',
      title: 'Instance',
      width: 'w-instance',
      cell: (r) => html`${sign(r.State)} ${r.ID}`,
      more: (r) => html`${r.Address}${r.Why && html`<br>${r.Why}`}${narrow.matches && lane(r.History || [])}`,
    },
    { sort: 'Address', title: 'Address', width: 'w-address', hide: 's', cell: (r) => copy(r.Address) },
    { sort: 'Zone', title: 'Zone', width: 'w-zone', hide: 'm', cell: (r) => r.Zone },
    { title: 'Tags', width: 'w-tags', hide: 'm', cell: (r) => (r.Tags || []).join('  ') },
    { sort: 'Weight', title: 'Weight', width: 'w-number', number: true, hide: 'm', cell: (r) => r.Weight },
    { title: axis(), hide: 's', cell: (r) => lane(r.History || []) },
    { sort: 'Since', title: 'Since', width: 'w-age', number: true, cell: (r) => age(r.Since) },
  ],
});

const closeDetail = () => button('Close', () => set({ i: '' }), false, 'plain only-s');
/** @param {any} c */
const held = (c) => c.Type === 'maintenance' || /^_(node|service)_maintenance/.test(c.CheckID);
/** @param {any} c */
function check(c) {
  const often = c.Interval && c.Interval !== '0s' && `Interval: ${shortDuration(c.Interval)}`;
  return html`<div class="check-row">
    ${sign(held(c) ? 'maintenance' : c.Status)}<b>${c.Name || c.CheckID}</b><span class="dim">${often}</span>
    <span class="push"></span>${age(c.LastChange, { never: '' })}
  </div>`;
}
/** @param {any} c */
const output = (c) => (c.Output || c.Notes) && html`<pre class="output ${c.Status}" tabindex="0" aria-label="Check output">${c.Output || c.Notes}</pre>`;

/** @param {any} row */
const history = (row) => html`<h3>Status changes</h3><ol class="changes">${(row.History || [])
  .slice(-12)
  .reverse()
  .map((/** @type {any} */ [time, state, why, by]) => {
    const then = to(['service', row.Service], { at: iso(time + SECOND - 1), i: placeOf(row) });
    return html`<li><a href=${then} data-tip=${`${full(time)}\nView the state at this time`}>${clock(time)}</a>
      <span>${sign(STATES[state], true)} ${why || WORDS[STATES[state]]}${by && html` <span class="dim">${by}</span>`}</span></li>`;
  })}</ol>`;

/** What one instance's checks say, and what one can do. @param {string} service @param {string} id its name, or node/name */
export function instance(service, id) {
  const words = id.split(/[\s/]+/).filter((w) => w[0] !== '-');
  const query = new URLSearchParams({ service, from: iso(span().from), q: words.join(' '), limit: '100' });
  const { data, error } = read(`x/list/instances?${query}`, { exact: true });
  const x = data?.Rows?.find((/** @type {any} */ r) => r.ID === id || placeOf(r) === id);
  const filter = x && `ServiceID == ${JSON.stringify(x.ID)} or ServiceID == ""`;
  const checks = read(x && `health/node/${encodeURIComponent(x.Node)}?${new URLSearchParams({ filter })}`);
  const head = html`<header><h2>${x?.ID || id}</h2>${closeDetail()}</header>`;
  if (!x) {
    const text = data && `Instance ${id} ${past() ? 'was not registered at this time' : 'is not registered'}.`;
    return html`${head}${error ? trouble(error) : html`<p class="none">${text}</p>`}`;
  }
  const all = Array.isArray(checks.data) ? checks.data : [];
  return html`${head}
    ${all.filter((c) => c.Status !== 'passing').map((c) => html`${check(c)}${output(c)}`)}
    ${all.filter((c) => c.Status === 'passing').map((c) => html`<details><summary>${check(c)}</summary>${output(c)}</details>`)}
    ${checks.error && trouble(checks.error)}
    ${facts([
      ['Address', copy(x.Address)],
      ['Node', html`<a href=${to(['node', x.Node])}>${x.Node}</a>${x.Zone && `, zone ${x.Zone}`}`],
      ['Tags', (x.Tags || []).join(', ')],
      ['Weight', x.Weight],
    ])}
    <div class="acts">
      <a class="button" href=${to(['explain', service], { i: placeOf(x) })}>Explain</a>
      ${acts({ service, ids: [x.ID], node: x.Node, held: x.State === 'maintenance' })}
    </div>
    ${history(x)}`;
}

// ---- one service ----

/** @param {string} name */
const related = (name) => html`<div class="related">
  <section><h2>Consumers</h2>${table({
    id: 'r.',
    url: `x/list/readers?service=${encodeURIComponent(name)}`,
    what: 'consumer',
    empty: 'No lookups seen on this server.',
    key: (r) => r.Reader,
    columns: [
      {
        sort: 'Reader',
        title: 'Client',
        cell: (r) => (r.State ? html`${sign(r.State)}<a href=${to(['service', r.Reader])}>${r.Reader}</a>` : r.Reader),
      },
      { sort: 'PerMinute', title: 'Lookups per minute', width: 'w-team', number: true, cell: (r) => (r.PerMinute < 1 ? '<1' : amount(Math.round(r.PerMinute))) },
      { sort: 'Last', title: 'Last lookup', width: 'w-last', number: true, cell: (r) => age(r.Last) },
    ],
  })}</section>
  <section><h2>Dependencies</h2>${table({
    id: 's.',
    url: `x/list/reads?service=${encodeURIComponent(name)}`,
    what: 'service',
    empty: 'No lookups by this service seen on this server.',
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
        cell: (r) => html`<a href=${to(['routes'], { q: r.Path })}>${r.Path}</a> <span class="dim">${(r.Methods || []).join(' ') || 'any method'}</span>`,
      },
      { title: 'Gateways', width: 'w-number', number: true, cell: (r) => amount(r.Gateways?.length) },
    ],
  })}</section>
</div>`;

/** Returns "2 of 3 instances". @param {number} some @param {number} all */
const share = (some, all) => `${amount(some)} of ${count(all, 'instance')}`;
/** What the title says of a service. @param {any} s */
function summary(s) {
  const some = s.Total ? share(s.Healthy, s.Total) : 'No instances';
  const bad = s.State !== 'passing' && s.Total > 0;
  const cause = s.Cause?.Service;
  const why = cause && (s.Reads || []).find((/** @type {any} */ r) => r.Service === cause)?.Why;
  return html`<p class="lead">
      <b>${some}</b>${s.Total ? ' healthy' : ' at this time'}${bad && s.Since && html` since ${clock(s.Since)} (${age(s.Since)})`}.${
        s.Why && html` <span class="why">${sentence(s.Why)}.</span>`
      }${s.State === 'maintenance' && s.Until && ` In maintenance until ${minute(+new Date(s.Until))}.`}${s.Owner && ` Owner: ${s.Owner}.`}${
        s.Notes && html` <a href=${to(['keys', s.Notes])}>Runbook</a>`
      }</p>
    ${
      cause &&
      html`<p class="cause">${sign('critical', true)} Likely cause: the dependency <a href=${to(['service', cause])}>${cause}</a> failed first.${why && ` ${sentence(why)}.`}</p>`
    }`;
}

export function service() {
  const [name] = place.args;
  const { data: s, error } = read(`x/service/${encodeURIComponent(name)}`);
  if (!s) return html`<div class="head"><h1>${name}</h1></div>${trouble(error)}`;
  const all = instancesOf('service', name, '');
  const first = firstRow(all);
  const id = asked('i') || (first && placeOf(first)) || '';
  return html`<div class="head with-acts">
      <div><h1>${s.State !== 'passing' && sign(s.State)} ${s.Service || name}</h1>${summary(s)}</div>
      <div class="acts">
        <a class="button" href=${to(['explain', name])}>Explain <kbd>E</kbd></a>
        ${acts({ service: name, held: s.State === 'maintenance' })}
      </div>
    </div>
    <div class="split ${asked('i') ? 'open' : ''}">
      <div>${table({ ...all, chosen: id })}${related(name)}</div>
      <aside class="detail">${id && [{ ...html`${instance(name, id)}`, key: id }]}</aside>
    </div>`;
}

// ---- why is this instance not in the answer? Each stage that it has to pass, and what brings it back ----

/** @type {[string, string][]} */
const WAYS = [
  ['http', 'An HTTP query'],
  ['dns', 'A DNS query'],
  ['gateway', 'A gateway lookup'],
];

/** The way of one instance, from the left until where it falls out. @param {any} x @param {any} chosen */
const stageRow = (x, chosen) => (/** @type {any} */ r) => {
  const { Stages } = x;
  /** @param {any} _ @param {number} i */
  const cell = (_, i) => {
    if (i < r.Stage) {
      const end = r.In && i === Stages.length - 1 && sign('passing', true);
      return html`<td class="number through"><span class="unseen">passed</span>${end}</td>`;
    }
    if (i > r.Stage) return html`<td></td>`;
    return html`<td class="number out">${sign(r.State === 'passing' ? 'warning' : r.State, true)}<span class="unseen">excluded at this stage</span></td>`;
  };
  const on = r === chosen;
  const id = placeOf(r);
  const more = r.In ? 'included' : `${Stages[r.Stage]?.Else || 'excluded'}: ${r.Why}`;
  /** @param {MouseEvent} e */
  const pick = (e) => void (/** @type {Element} */ (e.target).closest('a') || set({ i: id }));
  return html`<tr class="${on ? 'on' : ''} ${r.In ? 'in' : ''}" @click=${pick}>
    <td><a data-row href=${here({ i: id })} aria-current=${on ? 'true' : null}>${r.ID}</a><div class="more">${more}</div></td>
    ${Stages.map(cell)}
  </tr>`;
};
/** @param {any} x */
function stages(x) {
  /** @param {any} s @param {number} i */
  const head = (s, i) => {
    const before = i ? x.Stages[i - 1].Left : x.Total;
    const kind = s.Left === 0 ? 'bad' : s.Left < before ? 'fewer' : '';
    return html`<th scope="col" class="number">${s.Name}<b class=${kind}>${amount(s.Left)}</b></th>`;
  };
  return x.Stages.map(head);
}
/** @param {any} x @param {any} r @param {string} name */
function detail(x, r, name) {
  const why = html`<p>Excluded${r.Since && ` since ${clock(r.Since)}`}: <b>${x.Stages[r.Stage]?.Else}</b></p>
    <pre class="output critical" tabindex="0" aria-label="Reason">${r.Why}</pre>
    ${r.Fix && html`<h3>Suggested fix</h3><p>${r.Fix}</p>`}${r.Command && html`<pre>${copy(r.Command)}</pre>`}`;
  return html`<header><h2>${r.ID}</h2>${closeDetail()}</header>
    ${r.In ? html`<p>Included in the response with the address <b>${r.Address}</b>.</p>` : why}
    <div class="acts"><a class="button" href=${to(['service', name], { i: placeOf(r) })}>View health checks</a></div>`;
}

export function explain() {
  const [name] = place.args;
  const as = asked('as') || 'http';
  const tag = asked('tag');
  const { data: x, error } = read(`x/explain?service=${encodeURIComponent(name)}&as=${as}&tag=${encodeURIComponent(tag)}`);
  const crumb = html`<p class="crumb"><a href=${to(['service', name])}>${name}</a></p>`;
  if (!x) return html`<div class="head">${crumb}<h1>Explain</h1></div>${trouble(error)}`;
  const list = x.Instances || [];
  const id = asked('i');
  const chosen = list.find((/** @type {any} */ r) => placeOf(r) === id) || list.find((/** @type {any} */ r) => !r.In) || list[0];
  const tags = [...new Set([...(x.Tags || []), tag])].filter(Boolean);
  const all = /** @type {[string, string][]} */ ([['', 'without a tag filter'], ...tags.map((t) => [t, `for the tag ${t}`])]);
  return html`<div class="head">
      ${crumb}
      <h1 class="question">${choose('Query type', as, WAYS, (v) => set({ as: v }))} ${choose('Tag filter', tag, all, (v) => set({ tag: v }))} returns <b class=${x.In ? '' : 'bad'}>${share(x.In, x.Total)}</b>.</h1>
      <p class="lead">${x.Ask && copy(x.Ask)}</p>
    </div>
    <div class="split ${id ? 'open' : ''}">
      <div class="list">
        <ol class="funnel">${x.Stages.map(
          (/** @type {any} */ s) => html`<li><span>${s.Name}</span><b class=${s.Left ? '' : 'bad'}>${amount(s.Left)}</b></li>`,
        )}</ol>
        <table class="sieve" aria-label="Instances by filter stage">
          <colgroup><col class="w-address">${x.Stages.map(() => html`<col>`)}</colgroup>
          <thead><tr><th scope="col">Instance</th>${stages(x)}</tr></thead>
          <tbody>${each(list, placeOf, stageRow(x, chosen))}</tbody>
        </table>
      </div>
      <aside class="detail">${chosen && detail(x, chosen, name)}</aside>
    </div>`;
}

// ---- machines ----

export const nodes = () => html`<div class="head"><h1>Nodes</h1></div>${table({
  url: 'x/list/nodes',
  what: 'node',
  find: 'Filter by name, address, zone or version',
  key: (r) => r.Node,
  href: (r) => to(['node', r.Node]),
  empty: 'No nodes are registered.',
  columns: [
    { sort: 'Node', title: 'Node', width: 'w-instance', cell: (r) => html`${sign(r.State)} ${r.Node}`, more: (r) => r.Address },
    { sort: 'Address', title: 'Address', width: 'w-address', hide: 's', cell: (r) => copy(r.Address) },
    { sort: 'Zone', title: 'Zone', width: 'w-zone', cell: (r) => r.Zone },
    { sort: 'Instances', title: 'Instances', width: 'w-of', number: true, hide: 's', cell: (r) => amount(r.Instances) },
    {
      sort: 'Failing',
      title: 'Failing',
      width: 'w-of',
      number: true,
      cell: (r) => (r.Failing ? html`<b class="bad">${amount(r.Failing)}</b>` : html`<span class="dim">–</span>`),
    },
    { width: 'w-strip', hide: 's', cell: (r) => strip(r.Marks || '') },
    { sort: 'Why', title: 'Reason', hide: 's', cell: (r) => r.Why },
    { sort: 'Kind', title: 'Kind', width: 'w-number', hide: 'm', cell: (r) => r.Kind },
    { sort: 'Version', title: 'Version', width: 'w-number', hide: 'm', cell: (r) => r.Version },
    { sort: 'Since', title: 'Since', width: 'w-age', number: true, hide: 's', cell: (r) => age(r.Since) },
  ],
})}`;

export function node() {
  const [name] = place.args;
  const { data, error } = read(`catalog/node/${encodeURIComponent(name)}`);
  const n = data?.Node;
  if (!n) {
    const none = data === null && html`<p class="lead">Node not found. <a href=${to(['nodes'])}>All nodes</a></p>`;
    return html`<div class="head"><h1>${name}</h1>${none}</div>${trouble(error)}`;
  }
  const all = instancesOf('node', name, '');
  const first = firstRow(all);
  const on = asked('i') || (first && all.key(first)) || '';
  const cut = on.indexOf('/');
  const meta = n.Meta || {};
  const more = [meta.zone && `zone ${meta.zone}`, meta.kind && `kind ${meta.kind}`].filter(Boolean).join(', ');
  return html`<div class="head"><h1>${name}</h1><p class="lead">${copy(n.Address)}${more && `, ${more}`}</p></div>
    <div class="split ${asked('i') ? 'open' : ''}">
      <div>${table({ ...all, chosen: on })}</div>
      <aside class="detail">${on && [{ ...html`${instance(on.slice(0, cut), `${name}/${on.slice(cut + 1)}`)}`, key: on }]}</aside>
    </div>`;
}
