/** The Nodes screen with its tabs for nodes and hosts, and the page of one node with its health checks, metadata, lock sessions and instances. */

import { checkList } from './checks.js';
import { hostMaintenance } from './host_maintenance.js';
import { attributedReason, failingColumn, hostTable } from './hosts.js';
import { instanceBrowser, pairs } from './instances.js';
import { asked, place, set, to } from './place.js';
import { cluster, read } from './server.js';
import { sessionTable } from './sessions.js';
import { age, sign, strip } from './signs.js';
import { table } from './table.js';
import { copy, mayBeHidden, trouble } from './talk.js';
import { amount, past } from './time.js';
import { html } from './view.js';

/** A server's row omits the cluster-owned instances, because they run on other hosts. */
const nodeTable = () => table({
  url: `x/list/nodes?node-bound${asked('state') === 'bad' ? '&state=bad' : ''}`,
  what: 'node',
  suggestsRules: true,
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
    failingColumn,
    { width: 'w-strip', hide: 'm', cell: (r) => strip(r.Marks || '') },
    { sort: 'Why', title: 'Reason', hide: 's', cell: attributedReason },
    { sort: 'Kind', title: 'Kind', width: 'w-number', hide: 'l', isSet: (r) => r.Kind, cell: (r) => r.Kind },
    { sort: 'Version', title: 'Version', width: 'w-number', hide: 'l', isSet: (r) => r.Version, cell: (r) => r.Version },
    { sort: 'Since', title: 'Since', width: 'w-age', number: true, hide: 's', cell: (r) => age(r.Since) },
  ],
});

/** Reads the length of a list once. It is null while it loads, and 0 after an error. @param {'hosts' | 'nodes'} kind @returns {number | null} */
function lengthOf(kind) {
  const { data, error } = read(`x/list/${kind}?limit=0`, { still: true });
  return data?.Total ?? (error ? 0 : null);
}

/** Returns the tab in the URL, or else the tab that has most of the applications' hosts. Returns null until that is known. */
function selectedTab() {
  if (asked('tab')) return asked('tab') === 'hosts' ? 'hosts' : 'nodes';
  if (asked('q') || asked('state') || asked('sort')) return 'nodes';
  const hosts = lengthOf('hosts');
  if (!hosts) return hosts === 0 ? 'nodes' : null;
  const all = lengthOf('nodes');
  if (all === null) return null;
  return hosts >= all - (cluster?.Servers.length || 0) ? 'hosts' : 'nodes';
}

export function nodes() {
  const selected = selectedTab();
  /** @param {string} tab @param {string} title */
  const link = (tab, title) => html`<a href=${to(['nodes'], { tab })} aria-current=${tab === selected ? 'page' : null}>${title}</a>`;
  return html`<div class="head"><h1>Nodes</h1>
      <nav class="tabs" aria-label="Nodes">${link('nodes', 'Catalog nodes')}${link('hosts', 'Hosts without an agent')}</nav></div>
    ${selected === 'nodes' && nodeTable()}${selected === 'hosts' && hostTable()}`;
}

/** Explains why a server's page has instances of other hosts. @param {string} name */
function owningServerNote(name) {
  const isServer = cluster?.Servers.some((server) => server.Name === name);
  return isServer && !!lengthOf('hosts') && html`<p class="hint">A server also runs the checks of instances on${' '}
    <a href=${to(['nodes'], { tab: 'hosts' })}>hosts without an agent</a>. Their failures do not mean that this server has failed.</p>`;
}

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
  const { status, action } = hostMaintenance({ kind: 'node', name: record.Node });
  return html`<div class="head with-acts"><div><h1>${record.Node}</h1><p class="lead">${copy(record.Address)}${record.ID && html` · ID ${copy(record.ID)}`}</p>
      ${status}${owningServerNote(record.Node)}</div>${action}</div>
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
