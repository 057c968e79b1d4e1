/** The details of an auth method and its binding rules. As in Consul's UI, both are read-only. */

import { detailHeader } from './acl_common.js';
import { codeBlock } from '../code.js';
import { read } from '../server.js';
import { copy, facts, trouble } from '../talk.js';
import { shortDuration } from '../time.js';
import { each, html } from '../view.js';

/** @param {any} rule */
const bindingRule = (rule) =>
  html`${facts([
    ['Description', rule.Description],
    ['Selector', rule.Selector ? html`<code>${rule.Selector}</code>` : 'none (matches every login)'],
    ['Bind type', rule.BindType],
    ['Bind name', html`<code>${rule.BindName}</code>`],
    ['Bind variables', rule.BindVars && html`<code>${JSON.stringify(rule.BindVars)}</code>`],
    ['ID', copy(rule.ID)],
  ])}`;

/** @param {string} method */
function bindingRules(method) {
  const { data, error } = read(`acl/binding-rules?authmethod=${encodeURIComponent(method)}`);
  if (!Array.isArray(data)) return trouble(error);
  return data.length ? each(data, (rule) => rule.ID, bindingRule) : html`<p class="dim">No binding rules. Every login with this auth method is denied.</p>`;
}

/** @param {string} name */
export function authMethodDetail(name) {
  const { data: method, error } = read(`acl/auth-method/${encodeURIComponent(name)}`);
  if (!method) return html`${detailHeader(name, 'method')}${trouble(error)}`;
  return html`${detailHeader(method.Name, 'method')}
    ${facts([
      ['Display name', method.DisplayName],
      ['Description', method.Description],
      ['Type', method.Type],
      ['Token locality', method.TokenLocality || 'local'],
      ['Maximum token TTL', shortDuration(method.MaxTokenTTL || '') || 'none'],
      ['Token name format', method.TokenNameFormat],
    ])}
    <section class="binding-rules"><h3>Binding rules</h3>${bindingRules(method.Name)}</section>
    <h3>Configuration</h3>${codeBlock(JSON.stringify(method.Config ?? {}, null, 2), 'json')}`;
}
