/** The editor of an ACL policy: its name, description, datacenters and rules. */

import { aclButton, changedFields, deleteButton, detailHeader, readByNameOrId, splitNames, textField, tokenLinks, updateFields } from './acl_common.js';
import { changes } from '../diff.js';
import { createDrafts } from '../drafts.js';
import { permissionsOf, permissionSummary } from './permissions.js';
import { go, to } from '../place.js';
import { rulesField } from './rules.js';
import { read, request, stir, writeBlocked } from '../server.js';
import { sign } from '../signs.js';
import { ask, button, cancel, closeDialog, copy, datacenterLine, dialog, facts, told, trouble } from '../talk.js';
import { count, names, past } from '../time.js';
import { draw, html, own } from '../view.js';

/** The fields of a policy as the form shows them. @typedef {{ Name: string, Description: string, Datacenters: string, Rules: string }} Fields */
/** `base` is the policy on which the edits are based, or null for a new policy. @typedef {{ base: any, edits: Partial<Fields> }} Draft */

const VALIDATION_DELAY_MS = 250;
const BUILTIN_ID = /^00000000-0000-0000-0000-0{10}/;

/** Unsaved edits by policy ID. The ID of a new policy is ''. @type {ReturnType<typeof createDrafts<Draft>>} */
const drafts = createDrafts();

/** @param {any} policy @returns {Fields} */
const formFields = (policy) => ({
  Name: policy?.Name || '',
  Description: policy?.Description || '',
  Datacenters: (policy?.Datacenters || []).join(', '),
  Rules: policy?.Rules || '',
});
/** Converts fields of the form into fields of the API. @param {Partial<Fields>} fields */
const apiFields = (fields) => ({ ...fields, ...(fields.Datacenters !== undefined && { Datacenters: splitNames(fields.Datacenters) }) });

/** Sends draft rules to the server after a pause in typing, and returns its latest summary of them, or null. @param {string} rules */
function evaluateDraft(rules) {
  const state = own('draft rules', () => ({ rules: '', timer: 0, summary: /** @type {any} */ (null) }));
  const evaluate = async () => {
    const response = await request('PUT', 'x/permissions', { Rules: rules }, { local: true });
    if (state.rules === rules) state.summary = response.body;
    draw();
  };
  if (state.rules !== rules) {
    clearTimeout(state.timer);
    Object.assign(state, { rules, timer: setTimeout(evaluate, VALIDATION_DELAY_MS) });
  }
  return state.summary;
}

/** Shows the changes, and saves them after confirmation. @param {any} policy @param {Partial<Fields>} edits @param {number} tokens */
function review(policy, edits, tokens) {
  const before = formFields(policy);
  const fields = /** @type {(keyof Fields)[]} */ (Object.keys(edits));
  /** @param {any} saved */
  const undo = async (saved) => {
    const response = await updateFields('policy', policy.ID, apiFields(Object.fromEntries(fields.map((field) => [field, before[field]]))), saved);
    if (told(response, 'Reverted the policy.')) go(['access'], { policy: response.body.Name });
    stir();
  };
  const save = async () => {
    closeDialog();
    const response = await updateFields('policy', policy.ID, apiFields(edits), policy);
    // After a conflict, the draft stays, and the banner appears when the new policy has been read.
    if (told(response, `Saved policy ${edits.Name || policy.Name}.`, () => undo(response.body))) {
      drafts.delete(policy.ID);
      go(['access'], { policy: response.body.Name });
    }
    stir();
  };
  /** @param {keyof Fields} field @returns {[string, string]} */
  const change = (field) => {
    const empty = field === 'Datacenters' ? 'all' : '(empty)';
    return [field, `${before[field] || empty} → ${edits[field] || empty}`];
  };
  const content = html`${datacenterLine(true)}${facts(fields.filter((field) => field !== 'Rules').map(change))}
    ${edits.Rules !== undefined && changes(before.Rules, edits.Rules, 'hcl')}
    <p class="preview">${count(tokens, 'token uses', 'tokens use')} this policy. The change takes effect immediately.</p>
    <footer>${cancel()}<button type="button" class="main" autofocus @click=${save}>Save</button></footer>`;
  ask(() => dialog(`Save ${policy.Name}`, content, { kind: 'wide' }));
}

/** Renders the first tokens that use a policy, and a link to all of them. @param {any} policy @param {any} tokens a response of x/list/tokens */
function policyTokens(policy, { Rows, Total }) {
  const all = html`<p class="hint cut">and ${count(Total - Rows.length, 'more token')}. <a href=${to(['access'], { uses: policy.Name })}>Show all</a></p>`;
  return html`${tokenLinks(policy.ID, Rows)}${Total > Rows.length && all}`;
}

/** @param {Fields} values */
async function create(values) {
  const response = await request('PUT', 'acl/policy', apiFields(values));
  if (told(response, `Created policy ${values.Name}.`)) {
    drafts.delete('');
    go(['access'], { policy: values.Name });
  }
  stir();
}

/**
 * Changes one field of a draft. A field that is edited for the first time is based on its current value.
 * @param {any} policy @param {keyof Fields} field @param {string} value
 */
function editDraft(policy, field, value) {
  const id = policy?.ID || '';
  const { base, edits } = drafts.get(id) || { base: policy, edits: {} };
  const draft = { base: field in edits || !policy ? base : { ...base, [field]: policy[field] }, edits: { ...edits, [field]: value } };
  if (value === formFields(policy)[field]) delete draft.edits[field];
  if (Object.keys(draft.edits).length) drafts.set(id, draft);
  else drafts.delete(id);
}

/** @param {any} policy @param {Partial<Fields>} edits @param {string[]} fields the edited fields that another client changed @param {number} tokens */
function conflictBanner(policy, edits, fields, tokens) {
  const compare = () => {
    drafts.set(policy.ID, { base: policy, edits });
    review(policy, edits, tokens);
  };
  return html`<div class="banner warns conflict" role="alert">${sign('warning', true)}<div>
    <p><b>Another client modified the ${names(fields).toLowerCase()} of this policy while you were editing.</b> Your draft is kept.</p>
    <div class="acts">${button('Compare with my draft', compare)}${button('Discard my draft', () => drafts.delete(policy.ID))}</div>
  </div></div>`;
}

/** Offers the draft of a policy that cannot be found under its name, or returns undefined. @param {string} nameOrId */
function orphanedDraft(nameOrId) {
  const draft = drafts.find(({ base }) => base?.Name === nameOrId || base?.ID === nameOrId);
  if (!draft) return undefined;
  const discard = () => drafts.delete(draft.base.ID);
  const reuse = () => {
    drafts.set('', { base: null, edits: { ...formFields(draft.base), ...draft.edits } });
    discard();
    go(['access'], { tab: 'policies', create: '1' });
  };
  return html`<div class="banner warns conflict" role="alert">${sign('warning', true)}<div>
    <p><b>Another client deleted or renamed this policy while you were editing.</b> Your draft is kept.</p>
    <div class="acts">${button('Use my draft for a new policy', reuse)}${button('Discard my draft', discard)}</div>
  </div></div>`;
}

/** @param {string} nameOrId the policy to edit, or '' to create one */
export function policyDetail(nameOrId) {
  const { data: policy, error } = nameOrId ? readByNameOrId('policy', nameOrId) : { data: null, error: undefined };
  if (nameOrId && !policy) return html`${detailHeader(nameOrId, 'policy')}${(error?.Status === 404 && !past() && orphanedDraft(nameOrId)) || trouble(error)}`;
  const unsaved = past() ? undefined : drafts.get(policy?.ID || '');
  const stored = formFields(policy);
  const values = { ...stored, ...unsaved?.edits };
  const edits = changedFields(stored, values);
  const conflicts = unsaved ? Object.keys(changedFields(formFields(unsaved.base), stored)).filter((field) => field in edits) : [];
  const modified = Object.keys(edits).length > 0;
  const tokens = read(policy && `x/list/tokens?policy=${encodeURIComponent(policy.Name)}&limit=10`).data;
  const builtin = BUILTIN_ID.test(policy?.ID) && 'A built-in policy cannot be changed';
  const readonly = !!(builtin || writeBlocked('acl'));
  const draft = 'Rules' in edits ? evaluateDraft(values.Rules) : null;
  const errorLine = +(/(?:line|At) (\d+)/i.exec(draft?.Error)?.[1] ?? 0);

  /** @param {keyof Fields} field */
  const edit = (field) => (/** @type {string} */ value) => editDraft(policy, field, value);
  const discard = () => drafts.delete(policy?.ID || '');
  const cannotSave = builtin || !modified || !values.Name || !tokens || !!draft?.Error || conflicts.length > 0;
  const actions = () => html`${deleteButton('policy', policy.ID, policy.Name, `${count(tokens?.Total, 'token')} will lose the permissions of this policy.`, { blocked: builtin, deleted: discard })}
    ${aclButton('Review and save…', () => review(policy, edits, tokens?.Total), cannotSave, 'main')}`;
  const summary = draft ? !draft.Error && permissionSummary(draft) : policy && permissionsOf('policy', policy.ID);
  return html`${detailHeader(policy?.Name || 'New policy', 'policy')}
    ${policy && facts([['ID', copy(policy.ID)], ['Tokens', tokens && policyTokens(policy, tokens)]])}
    ${conflicts.length > 0 && conflictBanner(policy, edits, conflicts, tokens?.Total)}
    <fieldset class="policy-fields" disabled=${readonly}>
      ${textField('Name', values.Name, edit('Name'), { required: true })}
      ${textField('Description', values.Description, edit('Description'))}
      ${textField('Datacenters', values.Datacenters, edit('Datacenters'), { placeholder: 'All datacenters' })}
    </fieldset>
    <p>Rules</p>${rulesField('Rules', values.Rules, edit('Rules'), { readonly, errorLine })}
    <p class="syntax-warning" role="status">${draft?.Error && html`${sign('warning', true)}${draft.Error}`}</p>
    <footer><span class="dim">${!readonly && 'Select a suggestion with ↓ and Enter.'}</span><span class="push"></span>
      ${modified && button('Discard changes', discard)}
      ${policy ? actions() : aclButton('Create', () => create(values), !values.Name || !!draft?.Error, 'main')}</footer>
    ${summary}`;
}
