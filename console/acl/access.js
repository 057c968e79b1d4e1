/** The ACL screen: tabs for tokens, policies, roles and auth methods, each with a list and the selected object. */

import { aclButton, TABS } from './acl_common.js';
import { authMethodDetail } from './auth_methods.js';
import { asked, go, place, set, to } from '../place.js';
import { policyDetail } from './policies.js';
import { editRole, roleDetail } from './roles.js';
import { read } from '../server.js';
import { firstRow, table } from '../table.js';
import { firstItems, trouble, typed } from '../talk.js';
import { count } from '../time.js';
import { createToken, tokenDetail, tokenTable } from './tokens.js';
import { afterDraw, each, html } from '../view.js';

/** @typedef {'policy' | 'role' | 'method'} NamedKind */

const ROWS_MAX = 200;
const TITLES = { token: 'Tokens', policy: 'Policies', role: 'Roles', method: 'Auth methods' };
/** @type {Record<NamedKind, { noun: string, detail: (name: string) => unknown, create?: () => void, introduction: unknown }>} */
const NAMED_KINDS = {
  policy: {
    noun: 'policy',
    detail: policyDetail,
    create: () => go(['access'], { tab: TABS.policy, create: '1' }),
    introduction: 'A policy is a named set of rules.',
  },
  role: {
    noun: 'role',
    detail: roleDetail,
    create: () => editRole(null),
    introduction: 'A role is a named set of policies and identities that tokens can share.',
  },
  method: {
    noun: 'auth method',
    detail: authMethodDetail,
    introduction: html`An auth method exchanges a JWT for an ACL token. Create one with <code>rollcall acl auth-method create</code>.`,
  },
};

/** Opens a dialog that the URL requests with ?create, and removes the parameter. @param {() => void} [open] */
function openRequestedDialog(open) {
  if (!asked('create')) return;
  afterDraw(() => {
    set({ create: '' });
    open?.();
  });
}

/** @param {boolean} open whether the details cover the list on a narrow screen @param {string} style @param {unknown} list @param {string} key @param {unknown} detail */
const listWithDetail = (open, style, list, key, detail) => html`<div class="split acl ${style} ${open ? 'open' : ''}">
  <div>${list}</div><aside class="detail">${[{ ...html`${detail}`, key }]}</aside>
</div>`;

function tokensTab() {
  const [accessor] = place.args;
  const tokens = tokenTable();
  const chosen = accessor || firstRow(tokens)?.AccessorID || '';
  openRequestedDialog(createToken);
  return listWithDetail(!!accessor, '', table({ ...tokens, chosen }), chosen, chosen && tokenDetail(chosen));
}

/** @param {NamedKind} kind */
function namedTab(kind) {
  const { noun, detail, create, introduction } = NAMED_KINDS[kind];
  const plural = TITLES[kind].toLowerCase();
  const { data, error } = read(`acl/${TABS[kind]}`);
  if (!Array.isArray(data)) return trouble(error);
  const filter = asked('q');
  const matches = data
    .filter(({ Name, Description = '' }) => `${Name} ${Description}`.toLowerCase().includes(filter.toLowerCase()))
    .sort((a, b) => a.Name.localeCompare(b.Name));
  const creating = kind === 'policy' && !!asked('create');
  if (!creating) openRequestedDialog(create);
  const chosen = creating ? '' : asked(kind) || matches[0]?.Name || '';
  /** @param {any} object */
  const row = ({ Name, ID, Description }) => {
    const selected = Name === chosen || ID === chosen;
    return html`<tr class=${selected ? 'on' : ''}><td>
      <a data-row href=${to(['access'], { [kind]: Name, q: filter })} aria-current=${selected ? 'true' : null}>${Name}</a>
      <div class="under">${Description}</div></td></tr>`;
  };
  const { shown, note } = firstItems(plural, matches, ROWS_MAX, noun, plural);
  const list = html`<div class="list">
    <input type="search" class="filter" data-filter placeholder="Filter by name or description" aria-label="Filter ${plural}"
      value=${filter} @input=${typed((q) => set({ q }))}>
    <div class="tools"><span class="dim" role="status">${filter ? count(matches.length, 'match', 'matches') : count(data.length, noun, plural)}</span>
      <span class="push"></span>${create && aclButton(`Create ${noun}…`, create)}</div>
    <table aria-label=${plural}><tbody>${each(shown, ({ Name }) => Name, row)}</tbody></table>
    ${note}
    ${!data.length && html`<p class="none">${introduction}</p>`}
  </div>`;
  return listWithDetail(creating || !!asked(kind), 'narrow', list, `${kind} ${chosen}`, (creating || chosen) && detail(chosen));
}

export function access() {
  const { data, error } = read('acl/policies');
  if (error && !data) {
    const disabled = error.Status === 401;
    const hint = html`<p class="lead">ACLs are disabled, so all requests are allowed. Set <code>acl.enabled</code> to enable them.</p>`;
    return html`<div class="head"><h1>ACL</h1>${disabled && hint}</div>${!disabled && trouble(error)}`;
  }
  const named = /** @type {NamedKind[]} */ (Object.keys(NAMED_KINDS));
  const current = named.find((kind) => asked(kind) || asked('tab') === TABS[kind]) || 'token';
  /** @param {keyof TABS} kind */
  const tab = (kind) => html`<a href=${to(['access'], { tab: TABS[kind] })} aria-current=${kind === current ? 'page' : null}>${TITLES[kind]}</a>`;
  return html`<div class="head"><h1>ACL</h1><nav class="tabs" aria-label="ACL">${tab('token')}${named.map(tab)}</nav></div>
    ${current === 'token' ? tokensTab() : namedTab(current)}`;
}
