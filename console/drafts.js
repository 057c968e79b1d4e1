/** Unsaved edits. They survive navigation within the console, but stay in memory, because they may contain secrets. */

import { datacenter } from './place.js';

/** @type {Map<string, unknown>[]} */
const stores = [];
addEventListener('beforeunload', (e) => {
  if (stores.some((store) => store.size)) e.preventDefault();
});

/**
 * Creates the drafts of one editor. Each datacenter has its own names.
 * @template T
 * @returns {{ get: (name: string) => T | undefined, has: (name: string) => boolean, set: (name: string, draft: T) => void,
 *             delete: (name: string) => void, find: (matches: (draft: T) => boolean) => T | undefined }}
 */
export function createDrafts() {
  /** @type {Map<string, T>} */
  const store = new Map();
  stores.push(store);
  /** @param {string} name */
  const id = (name) => `${datacenter()}/${name}`;
  return {
    get: (name) => store.get(id(name)),
    has: (name) => store.has(id(name)),
    set: (name, draft) => void store.set(id(name), draft),
    delete: (name) => void store.delete(id(name)),
    find: (matches) => [...store].find(([key, draft]) => key.startsWith(id('')) && matches(draft))?.[1],
  };
}

/** Discards the drafts of all editors. */
export function discardDrafts() {
  for (const store of stores) store.clear();
}
