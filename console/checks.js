/** Renders health checks with their status, definition and output. */

import { instanceKey } from './instance_key.js';
import { to } from './place.js';
import { age, sign } from './signs.js';
import { facts, firstItems } from './talk.js';
import { shortDuration, shortId } from './time.js';
import { each, html } from './view.js';

const CHECKS_MAX = 50;
const SEVERITY_ORDER = ['critical', 'warning', 'passing'];

/** @param {any} check */
const isMaintenance = (check) => check.Type === 'maintenance' || /^_(node|service)_maintenance/.test(check.CheckID);

/** @param {any} check @param {boolean} withInstance */
function renderCheck(check, withInstance) {
  const interval = check.Interval && check.Interval !== '0s' && `Interval: ${shortDuration(check.Interval)}`;
  const instanceUrl = to(['service', check.ServiceName], { i: instanceKey({ Node: check.Node, ID: check.ServiceID }) });
  const summary = html`<summary class="check-row">
    ${sign(isMaintenance(check) ? 'maintenance' : check.Status)}<b>${check.Name || check.CheckID}</b>
    <span class="dim">${withInstance ? [shortId(check.ServiceID), check.Output?.slice(0, 200)].filter(Boolean).join(': ') : interval}</span><span class="push"></span>${age(check.LastChange, { never: '' })}
  </summary>`;
  const output = check.Output || check.Notes;
  return html`<details class="health-check" open=${check.Status !== 'passing' && !withInstance}>${summary}
    ${output && html`<pre class="output ${check.Status}" tabindex="0" aria-label="Check output">${output}</pre>`}
    ${facts([
      ['Instance', withInstance && html`<a href=${instanceUrl}>${check.ServiceID}</a>`],
      ['Check ID', check.CheckID],
      ['Type', check.Type],
      ['Notes', check.Output && check.Notes],
    ])}
  </details>`;
}

/**
 * Renders checks in order of severity. Passing checks are collapsed.
 * @param {any[]} checks @param {boolean} [withInstance] whether to show each check as one collapsed line that names its instance
 */
export function checkList(checks, withInstance = false) {
  const sorted = [...checks].sort((a, b) => SEVERITY_ORDER.indexOf(a.Status) - SEVERITY_ORDER.indexOf(b.Status));
  const { shown, note } = firstItems(`checks ${withInstance} ${checks[0]?.Node} ${checks.at(-1)?.ServiceID}`, sorted, CHECKS_MAX, 'check');
  return html`${each(shown, (check) => check.CheckID, (check) => renderCheck(check, withInstance))}${note}`;
}
