/** The form that creates a key or a folder. It never overwrites an existing key. */

import { checkSyntax, codeEditor, formatSelector, syntaxWarning } from '../code.js';
import { createDrafts } from '../drafts.js';
import { putKey } from './key_values.js';
import { go, set, to } from '../place.js';
import { clusterBlocked, stir } from '../server.js';
import { detectFormat } from '../syntax.js';
import { button, say, submit, typed } from '../talk.js';
import { draw, html, own } from '../view.js';

/** @typedef {{ name: string, value: string, format: import('../syntax.js').Format | null, error: unknown }} Form */

/** The forms with unsaved input, by folder. @type {ReturnType<typeof createDrafts<Form>>} */
const drafts = createDrafts();

/** Returns the reason why no key can be created, or null. The permission depends on the name, so the server checks it on submission. */
export const createBlocked = () => clusterBlocked();

/** Returns the reason why a name cannot be used, or ''. @param {string} key */
function nameError(key) {
  if (key.startsWith('/')) return 'A key must not start with a slash.';
  return key === '.' || key === '..' ? `A browser cannot address a key named "${key}". Choose another name.` : '';
}

/** @param {string} folder the prefix of the new key: '', or a name that ends with a slash */
export function createKeyForm(folder) {
  const form = own(`create key ${folder}`, () => drafts.get(folder) || { name: '', value: '', format: null, error: '' });
  /** @param {Partial<Form>} changes */
  const edit = (changes) => {
    Object.assign(form, changes);
    if (form.name || form.value) drafts.set(folder, form);
    else drafts.delete(folder);
  };
  const cancel = () => {
    drafts.delete(folder);
    set({ create: '' });
  };
  const key = folder + form.name;
  const isFolder = form.name.endsWith('/');
  const format = form.format || detectFormat(key, form.value);
  const problem = isFolder ? null : checkSyntax(form.value, format);
  const blocked = createBlocked();

  const create = async () => {
    const name = folder + form.name; // The form may be submitted before the last input has been drawn.
    const kind = name.endsWith('/') ? 'folder' : 'key';
    form.error = nameError(name);
    const response = form.error ? null : await putKey(name, kind === 'key' ? form.value : '', { index: 0, flags: 0 });
    if (response?.body === true) {
      drafts.delete(folder);
      say(`Created ${kind} ${name}.`);
      go(['keys', name]);
      stir();
    } else if (response?.body === false) {
      form.error = html`The ${kind} <a href=${to(['keys', name])}>${name}</a> already exists and was not changed.`;
    } else if (response?.error) {
      const { Message, Needs } = response.error;
      form.error = Needs ? `${Message} Required rule: ${Needs}` : Message;
    }
    draw();
  };
  const valueField = () => html`<p>Value</p>
    ${codeEditor({ label: 'Value', text: form.value, format, errorLine: problem?.line, input: (field) => edit({ value: field.value }) })}
    ${syntaxWarning(problem, format)}`;
  return html`<form class="create-key" @submit=${submit(create)}>
    <h2>New key${folder && ` in ${folder}`}</h2>
    <label class="field"><span>Key or folder</span>
      <input name="key" required spellcheck="false" autocomplete="off" autocapitalize="off" value=${form.name}
        placeholder="A name that ends with / creates a folder" use=${(/** @type {HTMLElement} */ field) => field.focus()}
        @input=${typed((name) => edit({ name, error: '' }))}></label>
    ${!isFolder && valueField()}
    ${form.error && html`<p class="bad" role="alert">${form.error}</p>`}
    <footer>
      ${!isFolder && formatSelector(format, (chosen) => (form.format = chosen))}<span class="push"></span>
      ${button('Cancel', cancel)}
      <button class="main" disabled=${!!blocked} data-tip=${blocked}>${isFolder ? 'Create folder' : problem ? 'Create anyway' : 'Create'}</button>
    </footer>
  </form>`;
}
