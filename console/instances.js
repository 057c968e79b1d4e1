/** The instances of a service, a node, an address or a zone: their table, and the details of the selected instance. */

import { acts } from './acts.js';
import { checkList } from './checks.js';
import { instancePeriods } from './host_maintenance.js';
import { instanceKey, parseInstanceKey } from './instance_key.js';
import { asked, here, set, to } from './place.js';
import { read } from './server.js';
import { age, axis, lane, sign, STATES, WORDS } from './signs.js';
import { firstRow, table } from './table.js';
import { button, copy, facts, firstItems, mayBeHidden, oneLine, trouble } from './talk.js';
import { amount, clock, count, full, iso, past, SECOND, shortId, span } from './time.js';
import { html, own } from './view.js';

/** @typedef {'service' | 'node' | 'address' | 'zone'} Scope the parameter of x/list/instances that selects the instances */

const STATUS_CHANGES_MAX = 12;
const narrowScreen = matchMedia('(max-width: 899px)');

/** Returns "2 of 3 instances". @param {number} some @param {number} all */
export const share = (some, all) => `${amount(some)} of ${count(all, 'instance')}`;
export const closeDetail = () => button('Close', () => set({ i: '' }), false, 'plain only-s');

/** @param {string[] | null | undefined} tags */
export const tagList = (tags) => !!tags?.length && html`<ul class="chips tags" aria-label="Tags">${tags.map((tag) => html`<li>${tag}</li>`)}</ul>`;

/** Renders a map sorted by key, or returns false if it is empty. @param {Record<string, unknown> | null | undefined} map */
export function pairs(map) {
  const entries = Object.entries(map || {}).sort(([a], [b]) => a.localeCompare(b));
  /** @param {[string, unknown]} entry */
  const row = ([key, value]) => html`<dt>${key}</dt><dd>${value || html`<span class="dim">(empty)</span>`}</dd>`;
  return entries.length > 0 && html`<dl class="facts pairs">${entries.map(row)}</dl>`;
}

/** @param {string} screen @param {string} name */
const nameLink = (screen, name) => html`<a href=${to([screen, name])}>${oneLine(name)}</a>`;
/** @param {any} row */
const tagLine = ({ Tags }) => Tags?.length > 0 && html`<div class="under">${oneLine(Tags.join(', '), Tags.join('\n'))}</div>`;

/** An instance takes at most two lines. @param {Scope} scope @param {string} name @returns {import('./table.js').Table} */
function instanceTable(scope, name) {
  /** @type {(row: any) => string} */
  const key = scope === 'node' ? (row) => row.ID : instanceKey;
  return {
    url: `x/list/instances?${scope}=${encodeURIComponent(name)}&from=${iso(span().from)}`,
    what: 'instance',
    find: 'Filter by ID, address, tag or metadata',
    key,
    href: (row) => here({ i: key(row) }),
    empty: 'No instances.',
    columns: [
      {
        sort: 'ID',
        title: 'Instance',
        cell: (row) => html`<span class="who">${sign(row.State)}${oneLine(shortId(row.ID), row.ID)}</span>`,
        under: tagLine,
        more: (row) => html`${row.Address}${row.Why && html`<span class="two-lines">${row.Why}</span>`}${narrowScreen.matches && lane(row.History || [])}`,
      },
      scope !== 'service'
        ? { sort: 'Service', title: 'Service', width: 'w-place', hide: 'm', cell: (row) => nameLink('service', row.Service) }
        : { sort: 'Node', title: 'Node', width: 'w-place', hide: 'm', cell: (row) => nameLink('node', row.Node) },
      { sort: 'Address', title: 'Address', width: 'w-place', hide: 's', cell: (row) => html`<div class="two-lines">${copy(row.Address)}</div>` },
      { sort: 'Zone', title: 'Zone', width: 'w-zone', hide: 'l', isSet: (row) => row.Zone, cell: (row) => oneLine(row.Zone) },
      { sort: 'Weight', title: 'Weight', width: 'w-last', number: true, hide: 'l', isSet: (row) => row.Weight !== 1, cell: (row) => row.Weight },
      { title: axis(), width: 'w-lane', hide: 's', cell: (row) => lane(row.History || []) },
      { sort: 'Since', title: 'Since', width: 'w-number', number: true, cell: (row) => age(row.Since) },
    ],
  };
}

/** @param {any} row */
function statusChanges(row) {
  /** @param {[number, number, string, string?]} change */
  const item = ([time, state, reason, author]) => {
    const url = to(['service', row.Service], { at: iso(time + SECOND - 1), i: instanceKey(row) });
    return html`<li><a href=${url} data-tip=${`${full(time)}\nView the state at this time`}>${clock(time)}</a>
      <span>${sign(STATES[state], true)} ${reason || WORDS[STATES[state]]}${author && html` <span class="dim">(${author})</span>`}</span></li>`;
  };
  const { shown, note } = firstItems(`changes ${instanceKey(row)}`, [...(row.History || [])].reverse(), STATUS_CHANGES_MAX, 'change');
  return html`<h3>Status changes</h3><ol class="changes">${shown.map(item)}</ol>${note}
    <p class="hint"><a href=${to(['history'], { name: row.Service })}>Full history of ${row.Service}</a></p>`;
}

/** Renders the parts of the registration that the list does not have. @param {any} row */
function registration(row) {
  const filter = `ID == ${JSON.stringify(row.ID)}`;
  const { data, error } = read(`catalog/node-services/${encodeURIComponent(row.Node)}?${new URLSearchParams({ filter })}`);
  const service = data?.Services?.[0];
  if (!service) return trouble(error);
  const tagged = Object.entries(service.TaggedAddresses || {}).map(([tag, { Address, Port }]) => [
    tag,
    `${Address.includes(':') ? `[${Address}]` : Address}:${Port}`,
  ]);
  return html`<h3>Metadata</h3>${pairs(service.Meta) || html`<p class="dim">No metadata.</p>`}
    ${tagged.length > 0 && html`<h3>Tagged addresses</h3>${pairs(Object.fromEntries(tagged))}`}`;
}

/** Reads the instance with an ID. @param {{ service?: string, node?: string }} selection @param {string} id */
export function readInstance(selection, id) {
  const terms = id.split(/\s+/).filter((term) => term[0] !== '-'); // A leading "-" would negate the term.
  /** @param {number} limit */
  const search = (limit) => {
    const query = new URLSearchParams({ ...selection, from: iso(span().from), q: terms.join(' '), sort: 'ID', limit: String(limit) });
    const { data, error } = read(`x/list/instances?${query}`, { exact: true });
    return { data, error, row: data?.Rows?.find((/** @type {any} */ candidate) => candidate.ID === id) };
  };
  const first = search(100);
  return !first.row && first.data?.Total > 100 ? search(1000) : first; // A short ID is a part of many others.
}

/** Reads the instance that ?i selects: by ID or SERVICE/ID on a node, and otherwise by NODE/ID or ID. @param {Scope} scope @param {string} name @param {string} id */
function readSelected(scope, name, id) {
  const parts = parseInstanceKey(id);
  const byId = () => readInstance({ [scope]: name }, id);
  if (!parts) return byId();
  const byParts = () => readInstance(scope === 'node' ? { node: name, service: parts.Node } : { [scope]: name, node: parts.Node }, parts.ID);
  const [usual, other] = scope === 'node' ? [byId, byParts] : [byParts, byId];
  const result = usual();
  return result.data && !result.row ? other() : result;
}

/** @param {Scope} scope @param {string} name @param {string} id the value of ?i */
function instanceDetail(scope, name, id) {
  const { data, error, row } = readSelected(scope, name, id);
  const header = html`<header><h2>${row?.ID || id}</h2>${closeDetail()}</header>`;
  if (!row) {
    const missing = html`<p class="none">Instance ${id} was not found${past() > 0 && ' at this time'}.</p>${mayBeHidden('this instance')}`;
    return html`${header}${error ? trouble(error) : data && missing}`;
  }
  const filter = `ServiceID == ${JSON.stringify(row.ID)} or ServiceID == ""`;
  const checks = read(`health/node/${encodeURIComponent(row.Node)}?${new URLSearchParams({ filter })}`);
  return html`${header}
    ${checkList(Array.isArray(checks.data) ? checks.data : [])}${trouble(checks.error)}
    ${facts([
      ['Service', html`<a href=${to(['service', row.Service], { i: instanceKey(row) })}>${row.Service}</a>`],
      ['Address', copy(row.Address)],
      ['Maintenance', instancePeriods(row)],
      ['Weight', row.Weight],
      ['Node', html`<a href=${to(['node', row.Node])}>${row.Node}</a>`],
      ['Zone', row.Zone],
      ['Tags', tagList(row.Tags)],
    ])}
    <div class="acts">
      <a class="button" href=${to(['explain', row.Service], { i: instanceKey(row) })}>Explain</a>
      ${acts({ service: row.Service, ids: [row.ID], node: row.Node, held: row.State === 'maintenance' })}
    </div>
    ${registration(row)}${statusChanges(row)}`;
}

/**
 * Returns the key of the instance that was first when the page opened or the filter changed. It stays while the instance exists.
 * @param {Scope} scope @param {string} name @param {import('./table.js').Table} instances
 */
function defaultSelection(scope, name, instances) {
  const pin = own(`first instance ${scope} ${name} ${asked('q')}`, () => ({ key: '' }));
  const first = firstRow(instances);
  pin.key ||= first ? instances.key(first) : '';
  const pinned = pin.key && readSelected(scope, name, pin.key);
  if (pinned && pinned.data && !pinned.row) pin.key = first && instances.key(first) !== pin.key ? instances.key(first) : '';
  return pin.key;
}

/**
 * Renders the table and, beside it, the instance that the URL selects, or else the default selection.
 * @param {Scope} scope @param {string} name @param {unknown} [below] content below the table
 */
export function instanceBrowser(scope, name, below) {
  const instances = instanceTable(scope, name);
  const chosen = asked('i') || defaultSelection(scope, name, instances);
  return html`<div class="split ${asked('i') ? 'open' : ''}">
    <div>${table({ ...instances, chosen })}${below}</div>
    <aside class="detail">${chosen && [{ ...instanceDetail(scope, name, chosen), key: chosen }]}</aside>
  </div>`;
}
