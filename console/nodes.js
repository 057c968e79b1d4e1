/** The list of nodes, and the page of one node with its health checks, metadata, lock sessions and instances. */

import { checkList } from './checks.js';
import { instanceBrowser, pairs } from './instances.js';
import { asked, place, set, to } from './place.js';
import { read } from './server.js';
import { sessionTable } from './sessions.js';
import { age, sign, strip } from './signs.js';
import { table } from './table.js';
import { copy, mayBeHidden, reason, trouble } from './talk.js';
import { amount, past } from './time.js';
import { html } from './view.js';

export const nodes = () => html`<div class="head"><h1>Nodes</h1></div>${table({
  url: `x/list/nodes${asked('state') === 'bad' ? '?state=bad' : ''}`,
  what: 'node',
  find: 'Filter by name, address or metadata',
  key: (r) => r.Node,
  href: (r) => to(['node', r.Node]),
  tools: html`<label class="check"><input type="checkbox" checked=${asked('state') === 'bad'}
    @change=${(/** @type {any} */ e) => set({ state: e.target.checked && 'bad' })}> Hide passing nodes</label>`,
  empty: asked('state') === 'bad' ? 'All nodes are passing.' : 'No nodes are registered.',
  columns: [
    { sort: 'Node', title: 'Node', width: 'w-node', cell: (r) => html`<span class="who">${sign(r.State)}<span>${r.Node}</span></span>`, more: (r) => r.Address },
    { sort: 'Address', title: 'Address', width: 'w-place', hide: 's', cell: (r) => copy(r.Address) },
    { sort: 'Agent', title: 'Agent', width: 'w-number', hide: 's', cell: (r) => r.Agent },
    { sort: 'Zone', title: 'Zone', width: 'w-zone', isSet: (r) => r.Zone, cell: (r) => r.Zone },
    { sort: 'Instances', title: 'Instances', width: 'w-of', number: true, hide: 's', cell: (r) => amount(r.Instances) },
    {
      sort: 'Failing',
      title: 'Failing',
      width: 'w-of',
      number: true,
      cell: (r) => (r.Failing ? html`<b class="bad">${amount(r.Failing)}</b>` : html`<span class="dim">–</span>`),
    },
    { width: 'w-strip', hide: 'm', cell: (r) => strip(r.Marks || '') },
    { sort: 'Why', title: 'Reason', hide: 's', cell: (r) => reason(r.Why) },
    { sort: 'Kind', title: 'Kind', width: 'w-number', hide: 'l', isSet: (r) => r.Kind, cell: (r) => r.Kind },
    { sort: 'Version', title: 'Version', width: 'w-number', hide: 'l', isSet: (r) => r.Version, cell: (r) => r.Version },
    { sort: 'Since', title: 'Since', width: 'w-age', number: true, hide: 's', cell: (r) => age(r.Since) },
  ],
})}`;

/** Renders the node's own checks, and below them the checks of its instances that are not passing. @param {string} name */
function nodeChecks(name) {
  const filter = 'ServiceID == "" or Status != "passing"';
  const { data, error } = read(`health/node/${encodeURIComponent(name)}?${new URLSearchParams({ filter })}`);
  if (!Array.isArray(data)) return trouble(error);
  const ofNode = data.filter((check) => !check.ServiceID);
  const ofInstances = data.filter((check) => check.ServiceID);
  return html`${ofNode.length ? checkList(ofNode) : html`<p class="dim">No node checks.</p>`}
    ${ofInstances.length > 0 && html`<h3>Service checks that are not passing</h3>${checkList(ofInstances, true)}`}`;
}

export function node() {
  const [name = ''] = place.args;
  // The filter matches no instance, which keeps the response small for a node with thousands of instances.
  const { data, error } = read(`catalog/node/${encodeURIComponent(name)}?${new URLSearchParams({ filter: 'ID == ""' })}`);
  const record = data?.Node;
  if (!record) {
    const missing = html`<p class="lead">Node not found${past() > 0 && ' at this time'}. <a href=${to(['nodes'])}>All nodes</a></p>${mayBeHidden('this node')}`;
    return html`<div class="head"><h1>${name}</h1>${data === null && !error && missing}</div>${trouble(error)}`;
  }
  const addresses = pairs(record.TaggedAddresses);
  return html`<div class="head"><h1>${record.Node}</h1><p class="lead">${copy(record.Address)}${record.ID && html` · ID ${copy(record.ID)}`}</p></div>
    <div class="node-summary">
      <section class="node-checks"><h2>Health checks</h2>${nodeChecks(name)}</section>
      <section class="node-metadata">
        <h2>Metadata</h2>${pairs(record.Meta) || html`<p class="dim">No metadata.</p>`}
        ${addresses && html`<h3>Tagged addresses</h3>${addresses}`}
      </section>
    </div>
    <section class="node-sessions"><h2>Lock sessions</h2>${sessionTable(record.Node)}</section>
    <section><h2>Service instances</h2>${instanceBrowser('node', record.Node)}</section>`;
}
