/** The details of an ACL role, with the actions that create, edit and delete it. */

import { aclButton, deleteButton, detailHeader, grantFacts, readByNameOrId, tokenLinks } from './acl_common.js';
import { aclForm } from './acl_form.js';
import { permissionsOf } from './permissions.js';
import { go } from '../place.js';
import { read } from '../server.js';
import { ask, closeDialog, copy, dialog, facts, say, trouble } from '../talk.js';
import { html } from '../view.js';

/** Opens the form. @param {any} role the role to edit, or null to create one */
export function editRole(role) {
  /** @param {any} saved */
  const done = (saved) => {
    closeDialog();
    say(`${role ? 'Saved' : 'Created'} role ${saved.Name}.`);
    go(['access'], { role: saved.Name });
  };
  ask(() => dialog(role ? `Edit ${role.Name}` : 'Create role', aclForm('role', role, done), { kind: 'medium', firm: true }));
}

/** @param {string} nameOrId */
export function roleDetail(nameOrId) {
  const { data: role, error } = readByNameOrId('role', nameOrId);
  if (!role) return html`${detailHeader(nameOrId, 'role')}${trouble(error)}`;
  const tokens = read(`acl/tokens?role=${role.ID}`).data;
  return html`${detailHeader(role.Name, 'role')}
    ${facts([['Description', role.Description], ['ID', copy(role.ID)], ...grantFacts(role), ['Tokens', tokens && tokenLinks(role.ID, tokens)]])}
    <div class="acts">
      ${aclButton('Edit…', () => editRole(role))}
      ${deleteButton('role', role.ID, role.Name, 'Tokens with this role will lose its permissions.')}
    </div>
    ${permissionsOf('role', role.ID)}`;
}
