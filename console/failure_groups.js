/** The first table of the Overview: failed zones, hosts and nodes, each with the services that it affects. */

import { to } from './place.js';
import { age, sign } from './signs.js';
import { amount, count, names } from './time.js';
import { each, html } from './view.js';

const NODES_MAX = 10;
/** @type {Record<string, string>} */
const KIND_LABELS = { zone: 'Zone', node: 'Node', address: 'Host' };

/** @typedef {{ kind: string, name: string, services: any[], nodes: any[] }} Group */

/** Groups the services and the unhealthy nodes. The largest group is first. @param {any[]} services @param {any[]} nodes */
function groupsOf(services, nodes) {
  /** @type {Map<string, Group>} */
  const groups = new Map();
  /** @param {string} kind @param {string} name */
  const groupFor = (kind, name) => {
    const group = groups.get(`${kind} ${name}`) || { kind, name, services: [], nodes: [] };
    groups.set(`${kind} ${name}`, group);
    return group;
  };
  for (const service of services) if (service.Group) groupFor(service.Group.Kind, service.Group.Name).services.push(service);
  for (const node of nodes) (groups.get(`zone ${node.Zone}`) || groupFor('node', node.Node)).nodes.push(node);
  return [...groups.values()].sort((a, b) => b.services.length - a.services.length);
}

/** @param {Group} group */
function title({ kind, name }) {
  if (kind === 'address') return html`<b>${name}</b>`;
  return html`<a href=${kind === 'node' ? to(['node', name]) : to(['nodes'], { q: name })}><b>${name}</b></a>`;
}

/** @param {any} service */
const serviceItem = (service) => html`<li><a data-row href=${to(['service', service.Service])}>${service.Service}</a>${' '}
  <span class=${service.Healthy ? 'dim' : 'bad'}>${amount(service.Healthy)}/${amount(service.Total)}</span></li>`;

/** @param {Group} group */
function row(group) {
  const { kind, services, nodes } = group;
  const [first] = (nodes.length ? [...nodes] : [...services]).sort((a, b) => (a.Since || '').localeCompare(b.Since || ''));
  const unavailable = services.filter((service) => !service.Healthy).length;
  const nodeNames = kind === 'zone' && nodes.length > 0 && `${names(nodes.slice(0, 3).map((node) => node.Node), nodes.length)}: `;
  const impact = services.length > 0 && html`<p class="dim">Affects ${count(services.length, 'service')}${
    unavailable > 0 && html`, <b class="bad">${amount(unavailable)} without a healthy instance</b>`}:</p>
    <ul class="affected">${each(services, (service) => service.Service, serviceItem)}</ul>`;
  return html`<tr>
    <td><div class="who">${sign(services.length ? 'critical' : first.State)}<span>${KIND_LABELS[kind]} ${title(group)}</span></div></td>
    <td class="number since not-s">${age(first.Since, { both: true })}</td>
    <td><span class="few-lines" data-tip=${first.Why}>${nodeNames}${first.Why}</span>${impact}</td>
  </tr>`;
}

/**
 * Renders the table, or returns false if it would be empty.
 * @param {any[]} services the unhealthy services @param {any[]} nodes the unhealthy nodes @param {number} nodeTotal
 */
export function failureGroups(services, nodes, nodeTotal) {
  const shown = groupsOf(services, nodes).filter((group, i) => group.services.length > 0 || i < NODES_MAX);
  const hidden = nodeTotal - shown.reduce((sum, group) => sum + group.nodes.length, 0);
  return shown.length > 0 && html`<div class="failure-groups">
    <table aria-label="Unhealthy hosts and zones">
      <colgroup><col class="w-group"><col class="w-since not-s"><col></colgroup>
      <thead><tr><th scope="col">Host or zone</th><th scope="col" class="number not-s">Since</th><th scope="col">Reason</th></tr></thead>
      <tbody>${each(shown, (group) => `${group.kind} ${group.name}`, row)}</tbody>
    </table>
    ${hidden > 0 && html`<p class="hint">and ${count(hidden, 'more node')}: <a href=${to(['nodes'], { state: 'bad' })}>show all</a></p>`}
  </div>`;
}
