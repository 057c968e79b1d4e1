/** The cluster's problems, as `rollcall status` lists them. */

import { STATUS_PATH, read } from './server.js';
import { age, sign } from './signs.js';
import { past, sentence } from './time.js';
import { each, html } from './view.js';

const SHOWN_PER_CONDITION = 3;

/**
 * @typedef {{ Condition: string, Severity: string, Node: string, Subject: string, Cause: string, NextStep: string,
 *   Since: string, UnsafeToRestart: boolean }} Problem
 * @typedef {{ Problems: Problem[], CutConditions: string[], UncheckedServers: string[], FilteredByACLs: boolean }} Status
 */

/** Only the present problems are known. A token without permission sees none. @returns {Status | undefined} */
const status = () => (past() ? undefined : read(STATUS_PATH, { now: true }).data);

export const problemCount = () => status()?.Problems?.length || 0;

/** Shows the commands in a next step, which are in backquotes, as code. @param {string} text */
const withCode = (text) => text.split('`').map((part, i) => (i % 2 ? html`<code>${part}</code>` : html`${part}`));

/** @param {Problem} problem */
const item = (problem) => html`<li>${problem.Node && html`<b>${problem.Node}:</b> `}${sentence(problem.Cause)}${' '}
  <span class="dim">(for ${age(problem.Since)})</span></li>`;
/** @param {Problem[]} problems */
const items = (problems) => html`<ul>${each(problems, (problem) => `${problem.Node} ${problem.Subject}`, item)}</ul>`;

/** @param {Problem[]} problems The problems of one condition. @param {boolean} isCut */
function condition(problems, isCut) {
  const [{ Condition, Severity, NextStep }] = problems;
  const isUnsafe = problems.some((problem) => problem.UnsafeToRestart);
  const rest = problems.slice(SHOWN_PER_CONDITION);
  return html`<div class="problem">
    <div class="who">${sign(Severity === 'critical' ? 'critical' : 'warning', true)}<b>${Condition}</b>
      <span class="dim">${Severity}${isUnsafe && ', do not restart a server'}</span></div>
    ${items(problems.slice(0, SHOWN_PER_CONDITION))}
    ${rest.length > 0 && html`<details><summary>Show ${rest.length} more</summary>${items(rest)}</details>`}
    ${isCut && html`<p class="dim">There are more, which appear when these are fixed.</p>`}
    <p class="dim">Next step: ${withCode(NextStep)}</p>
  </div>`;
}

/** Returns the list of problems, or nothing for a healthy cluster. */
export function problems() {
  const { Problems = [], CutConditions = [], UncheckedServers = [], FilteredByACLs = false } = status() || {};
  const names = [...new Set(Problems.map((problem) => problem.Condition))];
  /** @param {string} name */
  const group = (name) => condition(Problems.filter((problem) => problem.Condition === name), CutConditions.includes(name));
  return names.length > 0 && html`<section class="problems" aria-label="Problems">
    <h2>Problems of the cluster</h2>
    ${each(names, (name) => name, group)}
    ${UncheckedServers.length > 0 && html`<p class="hint">These servers have not reported their own problems: ${UncheckedServers.join(', ')}.</p>`}
    ${FilteredByACLs && html`<p class="hint">Some problems are hidden, because your token cannot read them.</p>`}
  </section>`;
}
