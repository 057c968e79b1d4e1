/**
 * The server: requests, reads that follow what changes, and the token.
 *
 * A screen asks for what it shows each time it is drawn (`read`). An answer stays until a newer one is there, and is
 * asked for again when the server tells of a change, for as long as it is on the page. The token lives in this variable
 * and nowhere else: not in the address, not in storage, not on disk. A reload forgets it.
 */

import { iso, past, SECOND } from './time.js';
import { draw, drawing } from './view.js';

/** @typedef {{ Status: number, Message: string, Needs?: string }} Trouble */
/** @typedef {{ status: number, body: any, error?: Trouble, index: string, filtered?: boolean }} Answer */

let secret = '';
/** Whose the token is: what /v1/acl/token/self says; null without one. @type {any} */
export let self = null;
/** Does the server answer, and when did it last? */
export const link = { up: true, heard: Date.now() };

/** The fields that another site cannot send without asking first. */
const headers = (token = secret) => ({ 'X-Requested-With': 'rollcall', ...(token && { 'X-Consul-Token': token }) });

/** @param {Response} r @param {string} text @returns {Trouble} */
function refusal(r, text) {
  const Needs = r.headers.get('X-Acl-Missing-Rule') || undefined;
  let Message = text.trim();
  try {
    const o = JSON.parse(text);
    if (o?.Needs || o?.Message) return { Status: r.status, Message: o.Message || '', Needs: o.Needs || Needs };
  } catch {
    // most refusals are plain text
  }
  if (!Message || Message[0] === '<' || /^Invalid URL path/.test(Message)) {
    Message = r.status === 404 ? 'The server returned 404 (not found).' : `The server returned ${r.status}.`;
  }
  return { Status: r.status, Message, Needs };
}

/**
 * One request. It never throws: without an answer the status is 0.
 * @param {string} method @param {string} path below /v1 @param {any} [body] an object becomes JSON
 * @param {{ signal?: AbortSignal, file?: boolean, token?: string }} [how] file: the answer is wanted as one
 * @returns {Promise<Answer>}
 */
export async function request(method, path, body, { signal, file, token } = {}) {
  const plain = body === undefined || typeof body === 'string' || body instanceof Blob;
  try {
    const r = await fetch(`/v1/${path}`, {
      method,
      signal,
      headers: headers(token),
      body: plain ? body : JSON.stringify(body),
      cache: 'no-store',
    });
    const blob = file && r.ok ? await r.blob() : null;
    const text = blob ? '' : await r.text();
    heard();
    const index = r.headers.get('X-Consul-Index') || '';
    if (!r.ok) return { status: r.status, body: null, error: refusal(r, text), index };
    const needs = r.headers.get('X-Acl-Missing-Rule');
    const json = (r.headers.get('Content-Type') || '').includes('json');
    return {
      status: r.status,
      body: blob || (json && text ? JSON.parse(text) : text),
      error: needs ? { Status: 403, Message: 'Your token lacks permission to read this data.', Needs: needs } : undefined,
      index,
      filtered: r.headers.has('X-Consul-Results-Filtered-By-Acls'),
    };
  } catch {
    if (!signal?.aborted) lost();
    return { status: 0, body: null, error: { Status: 0, Message: 'The server is not responding.' }, index: '' };
  }
}
function heard() {
  const was = link.up;
  link.up = true;
  link.heard = Date.now();
  if (!was) refresh();
}
function lost() {
  if (link.up) draw();
  link.up = false;
}

// ---- reads that follow ----

/** @typedef {{ url: string, data?: any, error?: Trouble, subject: string, busy: boolean, again: boolean, used: number, live: boolean, body?: unknown }} Read */
/** @type {Map<string, Read>} */
const reads = new Map();
/** The newest answer to each question, whatever its order, filter or moment: shown until the asked one is there. */
/** @type {Map<string, Read>} */
const latest = new Map();
const KEPT = 120;

/** @param {string} path */
export function atMoment(path) {
  const t = past();
  return t ? `${path}${path.includes('?') ? '&' : '?'}at=${iso(t)}` : path;
}
/** What is asked, without how it is to be shown; of an @exact one only the time does not matter. @param {string} path @param {boolean} [exact] */
const subject = (path, exact) => path.replace(exact ? /([?&])(from|at)=[^&]*/g : /([?&])(q|sort|from|to|as|tag|at|path|method|host)=[^&]*/g, '$1');

/**
 * The answer to a read, as far as it is known: @data, or @error. A @still one does not follow changes.
 * With a @body the request is a POST, and @path must identify that body.
 * @param {string | null | false | undefined} path @param {{ still?: boolean, now?: boolean, exact?: boolean, body?: unknown }} [how]
 * @returns {{ data?: any, error?: Trouble }}
 */
export function read(path, how = {}) {
  if (!path) return {};
  const url = how.now ? path : atMoment(path);
  let r = reads.get(url);
  if (!r) {
    r = { url, subject: subject(url, how.exact), busy: false, again: false, used: 0, live: !how.still && (how.now || !past()), body: how.body };
    reads.set(url, r);
    void load(r);
  }
  r.used = drawing();
  if (r.data !== undefined || r.error) return r;
  return latest.get(r.subject) || {};
}
/** @param {Read} r @param {Answer} a */
function keep(r, a) {
  if (a.status === 200) {
    r.data = a.body;
    r.error = a.error;
    latest.set(r.subject, r);
  } else if (a.status || r.data === undefined) {
    r.data = undefined;
    r.error = a.error;
  }
}
/** @param {Read} r */
async function load(r) {
  if (r.busy) {
    r.again = true;
    return;
  }
  r.busy = true;
  const token = secret;
  const a = await request(r.body ? 'POST' : 'GET', r.url, r.body);
  r.busy = false;
  if (token === secret) keep(r, a);
  if (token !== secret || r.again) {
    r.again = false;
    void load(r);
  }
  draw();
}
/** Forgets what nobody looked at for long. */
function trim() {
  for (const map of [reads, latest]) {
    for (const [k, r] of map) {
      if (map.size <= KEPT) break;
      if (r.used < drawing()) map.delete(k);
    }
  }
}
/** Asks again for all that is on the page. */
function refresh() {
  trim();
  for (const [url, r] of reads) {
    if (r.used < drawing()) reads.delete(url);
    else if ((r.live && url !== aim) || r.error) void load(r);
  }
  draw();
}

// ---- what changes ----

const EACH = 0.7 * SECOND; // however much happens, the page asks no more often
let asked = 0;
let waits = false;
/** Something changed: ask again, now or soon. */
export function stir() {
  const wait = asked + EACH - Date.now();
  if (waits) return;
  waits = true;
  setTimeout(
    () => {
      waits = false;
      asked = Date.now();
      if (!document.hidden) refresh();
    },
    Math.max(0, wait),
  );
}
/** @param {number} t */
const pause = (t) => new Promise((done) => void setTimeout(done, t));
const visible = () =>
  new Promise((done) => {
    if (!document.hidden) done(0);
    else document.addEventListener('visibilitychange', done, { once: true });
  });

const WAIT = 5; // s: without any news the page asks again after that
let aim = '';
let stop = new AbortController();
document.addEventListener('visibilitychange', () => document.hidden && stop.abort());
/** The read that waits for news; all others on the page are asked for again with it. @param {string} path */
export function watch(path) {
  if (path !== aim) stop.abort();
  aim = path;
}
/** Waits for changes as long as the page is open and can be seen. */
export async function follow() {
  let index = '';
  for (;;) {
    await visible();
    const path = aim;
    const token = secret;
    const one = new AbortController();
    stop = one;
    const late = setTimeout(() => {
      lost(); // nobody hung up, and yet nobody is there
      one.abort();
    }, 2 * WAIT * SECOND);
    const query = `${path.includes('?') ? '&' : '?'}index=${index}&wait=${WAIT}s`;
    const a = await request('GET', path + query, undefined, { signal: one.signal });
    clearTimeout(late);
    const same = token === secret && path === aim;
    const known = reads.get(path);
    if (same && known) keep(known, a);
    index = same ? a.index : '';
    if (a.index) stir();
    else if (!one.signal.aborted || !link.up) await pause(2 * SECOND);
  }
}

// ---- the token ----

/**
 * Uses another token; '' is none. If the server refuses it nothing changes, and the answer says why.
 * @param {string} token @returns {Promise<Trouble | null>}
 */
export async function useToken(token) {
  const a = token ? await request('GET', 'acl/token/self', undefined, { token }) : null;
  if (a && a.status !== 200) return a.error || null;
  secret = token;
  self = a && a.body;
  reads.clear();
  latest.clear();
  draw();
  return null;
}
export const hasToken = () => secret !== '';
/** Returns false once the server has reported that ACLs are disabled. */
export const hasAcls = () => hasToken() || read('acl/token/self', { now: true, still: true }).error?.Status !== 401;
/**
 * Returns the reason why a write is unavailable, or null if it is available or the server has not responded yet.
 * @param {string} Resource @param {string} [Segment] @param {string} [Access]
 */
export function writeBlocked(Resource, Segment = '', Access = 'write') {
  if (past()) return 'History is read-only';
  const query = { Resource, Segment, Access };
  const { data } = read(hasAcls() && `internal/acl/authorize?${new URLSearchParams(query)}`, { still: true, body: [query] });
  return data?.[0].Allow === false ? `Requires ${Resource}:write permission` : null;
}
