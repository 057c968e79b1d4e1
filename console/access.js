/** Who may do what: tokens in plain words, a question that the server answers, policies and roles. */

import { changes } from './diff.js';
import { asked, go, place, set, to } from './place.js';
import { read, request, stir, writeBlocked } from './server.js';
import { inWords, known, parse, rulesField } from './rules.js';
import { age, sign } from './signs.js';
import { firstRow, table } from './table.js';
import { ask, button, cancel, choose, closeDialog, confirmByName, copy, dialog, facts, submit, told, trouble, typed } from './talk.js';
import { count, names } from './time.js';
import { draw, each, html, own } from './view.js';

/** @typedef {{ ID: string, Name: string }} Link */
/** @param {any} list names, or links with names @returns {string[]} */
const named = (list) => (list || []).map((/** @type {any} */ x) => (typeof x === 'string' ? x : x.Name || x.ServiceName || x.NodeName));

// ---- choosing from names that exist ----

/** @param {string} label @param {string[]} chosen @param {string[]} all @param {(list: string[]) => void} change */
function chooser(label, chosen, all, change) {
  const me = own(`choose ${label}`, () => ({ text: '' }));
  const id = `all-${label.replace(/\W/g, '')}`;
  const add = () => {
    const name = me.text.trim();
    if (name && !chosen.includes(name)) change([...chosen, name]);
    me.text = '';
  };
  /** @param {KeyboardEvent} e */
  const key = (e) => {
    if (e.key !== 'Enter') return false;
    e.preventDefault(); // it adds a name, and does not send the form
    add();
    return true;
  };
  /** @param {string} value */
  const type = (value) => {
    me.text = value;
    if (all.includes(value)) add(); // picked from the list
  };
  /** @param {string} name */
  const chip = (name) => html`<li>${name} <button type="button" class="plain" aria-label="Remove ${name}"
    @click=${() => change(chosen.filter((n) => n !== name))}>×</button></li>`;
  return html`<div class="field"><label for=${`in-${id}`}>${label}</label>
    ${chosen.length > 0 && html`<ul class="chips">${each(chosen, (n) => n, chip)}</ul>`}
    <input id=${`in-${id}`} list=${id} autocomplete="off" spellcheck="false" value=${me.text} placeholder="Add by name" @input=${typed(type)}
      @keydown=${key} @change=${add}>
    <datalist id=${id}>${all.filter((n) => !chosen.includes(n)).map((n) => html`<option value=${n}></option>`)}</datalist></div>`;
}
/** Names of services, as far as somebody has typed. @param {string} label @param {string[]} chosen @param {(list: string[]) => void} change */
function services(label, chosen, change) {
  const me = own(`names ${label}`, () => {
    const it = { all: /** @type {string[]} */ ([]) };
    void known('service', '').then((all) => {
      it.all = all;
      draw();
    });
    return it;
  });
  return chooser(label, chosen, me.all, change);
}

// ---- tokens and roles: the same parts ----

/** @param {'policies' | 'roles'} kind */
const allNames = (kind) => named(read(`acl/${kind}`, { now: true }).data);

/**
 * Makes or changes a token or a role.
 * @param {'token' | 'role'} kind @param {any} [old]
 */
function edit(kind, old) {
  ask(() => {
    const me = own(`edit ${kind}`, () => ({
      name: old?.Name || '',
      description: old?.Description || '',
      policies: named(old?.Policies),
      roles: named(old?.Roles),
      services: named(old?.ServiceIdentities),
      ttl: '',
      says: '',
    }));
    const id = kind === 'token' ? old?.AccessorID : old?.ID;
    /** @param {string} name */
    const link = (name) => ({ Name: name });
    const send = async () => {
      const same = new Map((old?.ServiceIdentities || []).map((/** @type {any} */ s) => [s.ServiceName, s]));
      const body = {
        ...old,
        Description: me.description,
        Policies: me.policies.map(link),
        ServiceIdentities: me.services.map((n) => same.get(n) || { ServiceName: n }),
        ...(kind === 'role' ? { Name: me.name } : { Roles: me.roles.map(link) }),
        ...(me.ttl && { ExpirationTTL: me.ttl }),
      };
      const a = await request('PUT', `acl/${kind}${id ? `/${id}` : ''}`, body);
      if (a.status !== 200) {
        me.says = a.error?.Message || '';
        draw();
        return;
      }
      closeDialog();
      if (kind === 'token' && !old) ask(() => secretOnce(a.body));
      else told(a, `${old ? 'Saved' : 'Created'} ${kind} ${me.name || me.description || id}.`);
      go(['access', ...(kind === 'token' ? [a.body.AccessorID] : [])], kind === 'role' ? { role: me.name } : {});
      stir();
    };
    const title = old ? `Edit ${old.Name || old.Description || id}` : `Create ${kind}`;
    const ends = html`<label class="field"><span>Expiration TTL</span><input value=${me.ttl} @input=${typed((v) => (me.ttl = v))}
      pattern="[0-9]+(s|m|h)" placeholder="For example 8h; empty for no expiration"></label>`;
    return dialog(
      title,
      html`<form @submit=${submit(send)}>
        ${kind === 'role' && html`<label class="field"><span>Name</span><input required autofocus value=${me.name} @input=${typed((v) => (me.name = v))}></label>`}
        <label class="field"><span>Description</span>
          <input autofocus value=${me.description} @input=${typed((v) => (me.description = v))}></label>
        ${chooser('Policies', me.policies, allNames('policies'), (v) => (me.policies = v))}
        ${kind === 'token' && chooser('Roles', me.roles, allNames('roles'), (v) => (me.roles = v))}
        ${services('Service identities', me.services, (v) => (me.services = v))}
        ${kind === 'token' && !old && ends}
        ${me.says && html`<p class="bad" role="alert">${me.says}</p>`}
        <footer>${cancel()}<button class="main">${old ? 'Save' : 'Create'}</button></footer>
      </form>`,
    );
  });
}
/** @param {any} t */
const secretOnce = (t) =>
  dialog(
    'Secret ID of the new token',
    html`<p>Copy the secret ID now. The console does not show it again.</p>
      <pre>${copy(t.SecretID)}</pre>
      <footer><button type="button" class="main" autofocus @click=${closeDialog}>Done</button></footer>`,
    { firm: true },
  );

/** @param {'token' | 'role' | 'policy'} kind @param {string} id @param {string} name @param {string} text */
const remove = (kind, id, name, text) =>
  confirmByName({
    title: `Delete ${name}`,
    text,
    name,
    verb: 'Delete',
    act: async () => {
      if (told(await request('DELETE', `acl/${kind}/${encodeURIComponent(id)}`), `Deleted ${kind} ${name}.`)) go(['access']);
      stir();
    },
  });

// ---- one token ----

const RESOURCES = ['key', 'service', 'node', 'session', 'event', 'query', 'agent', 'operator', 'keyring', 'acl'];
const UNNAMED = ['operator', 'keyring', 'acl'];
/** "May it …?" @param {string} accessor */
function question(accessor) {
  const resource = asked('res') || 'key';
  const access = asked('may') || 'write';
  const whole = UNNAMED.includes(resource);
  const name = whole ? '' : asked('name');
  const query = new URLSearchParams({ accessor, resource, access, name });
  const { data: a, error } = read((whole || name) && `x/access?${query}`);
  const hits = read(!whole && `x/complete?resource=${resource}&q=${encodeURIComponent(name)}`).data;
  const because = a?.Rule
    ? html` by ${a.PolicyID === undefined && a.Policy ? html`<a href=${to(['access'], { policy: a.Policy })}>${a.Policy}</a>` : a.Policy}:`
    : ' by the default policy: no rule matches.';
  const answer =
    a &&
    html`<div class="verdict"><p>${sign(a.Allowed ? 'passing' : 'critical', true)} <b>${a.Allowed ? 'Allowed' : 'Denied'}</b>${because}</p>
      ${a.Rule && html`<pre>${a.Rule}</pre>`}
      ${a.Needs && html`<p>Narrowest rule that grants this access:</p><pre>${copy(a.Needs)}</pre>`}</div>`;
  return html`<div class="question-box">
    <p>Test a permission: ${choose('Access level', access, ['read', 'write'], (v) => set({ may: v }))} ${choose('Resource type', resource, RESOURCES, (v) => set({ res: v }))}</p>
    ${!whole && html`<input list="names" spellcheck="false" autocomplete="off" aria-label="Resource name" placeholder="Resource name" value=${name} @input=${typed((v) => set({ name: v }))}>`}
    <datalist id="names">${(Array.isArray(hits) ? hits : []).map((h) => html`<option value=${h}></option>`)}</datalist>
    ${answer || (error && html`<p class="dim">${error.Message}</p>`)}
  </div>`;
}
/** The rules of some policies, as one text. @param {string[]} policies */
function rulesOf(policies) {
  const texts = policies.slice(0, 20).map((n) => read(`acl/policy/name/${encodeURIComponent(n)}`).data?.Rules || '');
  return texts.join('\n');
}
/** @param {string} kind @param {string[]} list */
const links = (kind, list) => list.length > 0 && list.map((n, i) => html`${i > 0 && ', '}<a href=${to(['access'], { [kind]: n })}>${n}</a>`);
const closing = (/** @type {() => void} */ f) => button('Close', f, false, 'plain only-s');
/** Returns a button that requires acl:write. @param {string} label @param {() => unknown} click @param {unknown} [off] @param {string} [kind] */
const aclButton = (label, click, off, kind) => button(label, click, writeBlocked('acl') || off, kind);

/** @param {string} id */
function token(id) {
  const { data: t, error } = read(`acl/token/${encodeURIComponent(id)}`);
  if (!t) return trouble(error);
  const name = t.Description || id;
  const identities = named(t.ServiceIdentities);
  const roles = named(t.Roles);
  const fromRoles = roles.flatMap((n) => named(read(`acl/role/name/${encodeURIComponent(n)}`).data?.Policies));
  const rules = [
    rulesOf([...new Set([...named(t.Policies), ...fromRoles])]),
    ...identities.map((n) => `service "${n}" { policy = "write" }\nservice_prefix "" { policy = "read" }\nnode_prefix "" { policy = "read" }`),
  ].join('\n');
  const gone = 'Requests with this token will be rejected.';
  return html`<header><h2>${name}</h2>${closing(() => go(['access']))}</header>
    ${question(t.AccessorID)}
    ${facts(named(t.Policies).includes('global-management') ? [['Write access', 'all resources']] : inWords(rules), 'may')}
    ${facts([
      ['Policies', links('policy', named(t.Policies))],
      ['Roles', links('role', roles)],
      ['Service identities', names(identities)],
      ['Accessor ID', copy(t.AccessorID)],
      ['Created', html`${age(t.CreateTime)} ago`],
      ['Expires in', t.ExpirationTime && age(t.ExpirationTime)],
    ])}
    <div class="acts">
      ${aclButton('Edit…', () => edit('token', t))}
      ${aclButton('Delete…', () => remove('token', t.AccessorID, name, gone))}
    </div>`;
}

// ---- one policy ----

/** @param {string} name '' makes one */
function policy(name) {
  const { data: p, error } = read(name && `acl/policy/name/${encodeURIComponent(name)}`);
  const me = own(`policy ${name}`, () => ({ draft: /** @type {string | null} */ (null), name: '', description: '' }));
  const users = read(name && `x/list/tokens?q=${encodeURIComponent(name)}&limit=100`).data;
  if (name && !p) return trouble(error);
  const text = me.draft ?? p?.Rules ?? '';
  const using = (users?.Rows || []).filter((/** @type {any} */ t) => named(t.Policies).includes(name));
  const { wrong } = parse(text);
  const who = using.slice(0, 4).map((/** @type {any} */ t) => t.Description || t.AccessorID);
  const builtin = /^builtin\/|^global-management$/.test(name);
  /** @param {string} rules @param {string} said @param {(() => unknown)} [undo] */
  const put = async (rules, said, undo) => {
    const body = p ? { ...p, Rules: rules } : { Name: me.name, Description: me.description, Rules: rules };
    const a = await request('PUT', `acl/policy${p ? `/${p.ID}` : ''}`, body);
    if (told(a, said, undo)) {
      me.draft = null;
      if (!p) go(['access'], { policy: a.body.Name });
    }
    stir();
  };
  const save = () =>
    ask(() =>
      dialog(
        `Save ${name}`,
        html`${changes(p.Rules, text)}
          <p class="preview">${count(using.length, 'token uses', 'tokens use')} this policy${who.length > 0 && `: ${names(who, using.length)}`}. The change takes effect immediately.</p>
          <footer>${cancel()}
            <button type="button" class="main" autofocus @click=${() => {
              const was = p.Rules;
              closeDialog();
              void put(text, `Saved policy ${name}.`, () => put(was, 'Reverted to the previous rules.'));
            }}>Save</button></footer>`,
        { kind: 'wide' },
      ),
    );
  const fresh = () => html`<label class="field"><span>Name</span><input required value=${me.name} use=${(/** @type {HTMLElement} */ f) => f.focus()}
      pattern="[A-Za-z0-9_\\-]+" @input=${typed((v) => (me.name = v))}></label>
    <label class="field"><span>Description</span><input value=${me.description} @input=${typed((v) => (me.description = v))}></label>`;
  const make = aclButton('Create', () => put(text, `Created policy ${me.name}.`), !me.name || !text.trim() || wrong, 'main');
  const change = html`${aclButton('Delete…', () => remove('policy', p.ID, name, `${count(using.length, 'token')} will lose the permissions of this policy.`), builtin)}
    ${aclButton('Review and save…', save, text === p?.Rules || wrong || builtin, 'main')}`;
  return html`<header><h2>${name || 'New policy'}</h2>${closing(() => set({ policy: '', make: '' }))}</header>
    ${p ? html`<p class="dim">${p.Description && `${p.Description}. `}Used by ${count(using.length, 'token')}.</p>` : fresh()}
    ${rulesField(`Rules of ${name || 'the new policy'}`, text, (v) => (me.draft = v))}
    <footer><span class="dim">${wrong ? html`${sign('warning', true)} Line ${wrong} is not a valid rule.` : 'Suggestions appear as you type.'}</span>
      <span class="push"></span>${p ? change : make}</footer>
    ${facts(inWords(text), 'may')}`;
}

/** @param {string} name */
function role(name) {
  const { data: r, error } = read(`acl/role/name/${encodeURIComponent(name)}`);
  if (!r) return trouble(error);
  const policies = named(r.Policies);
  return html`<header><h2>${r.Name}</h2>${closing(() => set({ role: '' }))}</header>
    <p class="dim">${r.Description}</p>
    ${facts(inWords(rulesOf(policies)), 'may')}
    ${facts([
      ['Policies', links('policy', policies)],
      ['Service identities', names(named(r.ServiceIdentities))],
    ])}
    <div class="acts">
      ${aclButton('Edit…', () => edit('role', r))}
      ${aclButton('Delete…', () => remove('role', r.ID, name, 'Tokens with this role will lose its permissions.'))}
    </div>`;
}

// ---- the lists ----

/** @param {string} chosen */
const tokens = (chosen) => /** @type {import('./table.js').Table} */ ({
  url: 'x/list/tokens',
  what: 'token',
  find: 'Filter by description, ID or policy',
  key: (r) => r.AccessorID,
  chosen,
  href: (r) => to(['access', r.AccessorID], { res: asked('res'), may: asked('may'), name: asked('name'), sort: asked('sort'), q: asked('q') }),
  tools: aclButton('Create token…', () => edit('token')),
  columns: [
    { sort: 'Description', title: 'Token', width: 'w-instance', cell: (r) => r.Description || r.AccessorID, more: (r) => r.May },
    { sort: 'AccessorID', title: 'Accessor ID', width: 'w-address', hide: 'm', cell: (r) => html`<span class="dim">${r.AccessorID.slice(0, 8)}</span>` },
    { sort: 'May', title: 'Policies and roles', hide: 's', cell: (r) => r.May },
    { sort: 'LastUsed', title: 'Last used', width: 'w-age', number: true, cell: (r) => age(r.LastUsed) },
    { sort: 'Expires', title: 'Expires in', width: 'w-age', number: true, hide: 's', cell: (r) => age(r.Expires) },
  ],
});
/** @param {'policy' | 'role'} kind @param {string} chosen */
function small(kind, chosen) {
  const many = kind === 'policy' ? 'policies' : 'roles';
  const { data, error } = read(`acl/${many}`);
  if (!Array.isArray(data)) return trouble(error);
  const make = kind === 'policy' ? () => set({ policy: '', make: '1' }, true) : () => edit('role');
  /** @param {any} r */
  const row = (r) => html`<tr class=${r.Name === chosen ? 'on' : ''}>
    <td><a data-row href=${to(['access'], { [kind]: r.Name })} aria-current=${r.Name === chosen ? 'true' : null}>${r.Name}</a>
      <div class="under">${r.Description}</div></td>
  </tr>`;
  return html`<div class="list">
    <div class="tools"><span class="dim">${count(data.length, kind, many)}</span><span class="push"></span>
      ${aclButton(`Create ${kind}…`, make)}</div>
    <table aria-label=${many}><tbody>${each(data, (r) => r.ID, row)}</tbody></table>
  </div>`;
}

export function access() {
  const [id = ''] = place.args;
  const byName = asked('policy');
  const making = asked('make');
  const byRole = asked('role');
  const tab = byName || making ? 'policy' : byRole ? 'role' : 'token';
  const all = read('acl/policies');
  const off = all.error?.Status === 401;
  if (all.error && !all.data) {
    const open = html`<p class="lead">ACLs are disabled, so all requests are allowed. Set <code>acl.enabled</code> to enable them.</p>`;
    return html`<div class="head"><h1>ACL</h1>${off && open}</div>${!off && trouble(all.error)}`;
  }
  const firstPolicy = all.data?.[0]?.Name;
  const firstRole = read('acl/roles').data?.[0]?.Name || ' ';
  /** @param {string} kind @param {string} text @param {string} href */
  const tabLink = (kind, text, href) => html`<a href=${href} aria-current=${tab === kind ? 'page' : null}>${text}</a>`;
  const list = tokens('');
  const first = tab === 'token' && !id && firstRow(list)?.AccessorID;
  const chosen = id || first || '';
  const detail = () => {
    if (tab === 'policy') return policy(making ? '' : byName);
    if (tab === 'role') return byRole.trim() ? role(byRole) : html`<p class="none">A role is a named set of policies that tokens can share.</p>`;
    return chosen && token(chosen);
  };
  return html`<div class="head"><h1>ACL</h1>
      <nav class="tabs" aria-label="ACL">
        ${tabLink('token', 'Tokens', to(['access']))}${tabLink('policy', 'Policies', to(['access'], { policy: firstPolicy }))}${tabLink('role', 'Roles', to(['access'], { role: firstRole }))}
      </nav></div>
    <div class="split ${id || byName || making || byRole.trim() ? 'open' : ''} ${tab === 'token' ? '' : 'narrow'}">
      <div>${tab === 'token' ? table({ ...list, chosen }) : small(tab === 'policy' ? 'policy' : 'role', tab === 'policy' ? byName : byRole)}</div>
      <aside class="detail">${[{ ...html`${detail()}`, key: `${tab} ${chosen} ${byName} ${byRole}` }]}</aside>
    </div>`;
}
