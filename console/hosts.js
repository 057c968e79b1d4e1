/** The list of hosts that run no agent, and the pages with the instances of one host or one zone. */

import { hostMaintenance } from './host_maintenance.js';
import { instanceBrowser } from './instances.js';
import { asked, place, set, to } from './place.js';
import { age, sign, strip } from './signs.js';
import { table } from './table.js';
import { oneLine, reason } from './talk.js';
import { amount, names } from './time.js';
import { html } from './view.js';

/** Returns the reason of a host or node, after the name of the service that reports it. @param {any} row */
export const attributedReason = ({ Why, WhyService }) => reason([WhyService, Why].filter(Boolean).join(': '));

/** @type {import('./table.js').Column} */
export const failingColumn = {
  sort: 'Failing',
  title: 'Failing',
  width: 'w-of',
  number: true,
  cell: (row) => (row.Failing ? html`<b class="bad">${amount(row.Failing)}</b>` : html`<span class="dim">–</span>`),
};

/** @param {any} row */
const serviceNames = (row) => names(row.ServiceNames, row.Services);

/** Removes the port from the address of an instance. @param {string} text */
const withoutPort = (text) => text.replace(/(\d+\.\d+):\d*|\[([\da-f:]+)\](?::\d*)?/gi, '$1$2');

export function hostTable() {
  const hidesPassing = asked('h.state') === 'bad';
  return table({
    id: 'h.',
    url: `x/list/hosts${hidesPassing ? '?state=bad' : ''}`,
    what: 'host',
    suggestsRules: true,
    find: 'Filter by address, zone or reason',
    terms: withoutPort,
    key: (row) => row.Address,
    href: (row) => to(['host', row.Address]),
    tools: html`<label class="check"><input type="checkbox" checked=${hidesPassing}
      @change=${(/** @type {any} */ e) => set({ 'h.state': e.target.checked && 'bad' })}> Hide passing hosts</label>`,
    empty: hidesPassing ? 'All hosts are passing.' : 'No instance has registered with a server from another host.',
    columns: [
      {
        sort: 'Address',
        title: 'Host',
        width: 'w-group',
        cell: (row) => html`<span class="who">${sign(row.State)}<span>${row.Address}</span></span>`,
        more: (row) => attributedReason(row) || serviceNames(row),
      },
      { title: 'Services', hide: 's', cell: (row) => reason(serviceNames(row)) },
      { sort: 'Zone', title: 'Zone', width: 'w-zone', hide: 's', isSet: (row) => row.Zone, cell: (row) => oneLine(row.Zone) },
      { sort: 'Instances', title: 'Instances', width: 'w-of', number: true, cell: (row) => amount(row.Instances) },
      failingColumn,
      { width: 'w-strip', hide: 'm', cell: (row) => strip(row.Marks) },
      { sort: 'Why', title: 'Reason', hide: 's', cell: attributedReason },
      { sort: 'Since', title: 'Since', width: 'w-age', number: true, hide: 's', cell: (row) => age(row.Since) },
    ],
  });
}

/** @param {string} title @param {'address' | 'zone'} scope */
function instancesOf(title, scope) {
  const [name] = place.args;
  const maintenance = scope === 'address' && name ? hostMaintenance({ kind: 'host', name }) : null;
  return html`<div class="head with-acts">
      <div><h1>${title} ${name}</h1><p class="lead">The service instances ${scope === 'zone' ? 'in this zone' : 'at this address'}.</p>${maintenance?.status}</div>
      ${maintenance?.action}
    </div>
    ${name && instanceBrowser(scope, name)}`;
}
export const host = () => instancesOf('Host', 'address');
export const zone = () => instancesOf('Zone', 'zone');
