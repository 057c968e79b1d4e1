/**
 * The connection to the server: requests, cached reads that follow changes, the cluster status and the ACL token.
 *
 * A screen calls `read` for its data each time it is drawn. The latest response stays in the cache, and is reloaded
 * after each change for as long as the page uses it.
 *
 * Every GET is a stale read. A default read would wait for a leader during an outage, and a few waiting requests
 * occupy all connections that a browser opens to one host. The cluster status tells the page how old the data is.
 *
 * The token is kept in memory, and also in sessionStorage if the user asks for that. It never appears in a URL.
 */

import { discardDrafts } from './drafts.js';
import { datacenter, followLinkedDatacenter, serverUrl } from './place.js';
import { full, iso, past, SECOND } from './time.js';
import { discardOwned, draw, drawing } from './view.js';

/** @typedef {{ Status: number, Message: string, Needs?: string }} Trouble */
/**
 * undoIndex identifies a change in the request that undoes it. fromProxy: a proxy responded in place of the server.
 * @typedef {{ status: number, body: any, error?: Trouble, index: string, filtered?: boolean, ageMs?: number, undoIndex?: string,
 *             fromProxy?: boolean, headers?: Headers }} Answer
 */
/** @typedef {{ Name: string, Address: string, Release?: string, Revision?: string, Self: boolean, Voter: boolean, Reachable: boolean }} Member */
/**
 * The response of /v1/status/cluster.
 * @typedef {{ Contact: string, Reason?: string, Quorum: boolean, Readable: boolean, DataAgeMs?: number, Migration?: string,
 *             UpgradePending?: boolean, MissingVoters?: number, Servers: Member[] }} Cluster
 */

export const NO_LEADER = 'This action requires a cluster leader';
const NOT_RESPONDING = 'The server is not responding';
const STARTING = 'The server has just started and is waiting for a leader. Its data appears in a few seconds.';

let secret = '';
/** True if a response has said that the token may no longer exist. */
let tokenWasRejected = false;
/** The response of /v1/acl/token/self, or null without a token. @type {any} */
export let self = null;
/**
 * Whether the server responds, and the time of its latest response. `cause` is the error that a proxy or a client agent
 * returned in place of the cluster status. While it is set, only a new cluster status marks the link as up.
 */
export const link = { up: true, heard: Date.now(), cause: '' };
/** The latest cluster status, or null until the server has reported it. @type {Cluster | null} */
export let cluster = null;
/** The time at which the server's data was last known to be current, or -Infinity if that time is unknown. */
export let dataCurrentAt = -Infinity;

/** Why the selected datacenter does not respond, or '' if it does. */
export let datacenterFailure = '';

/**
 * Returns NO_LEADER if the server cannot accept writes, and otherwise null. An election among a reachable quorum is
 * not an outage: the server holds writes until it ends.
 */
export function leaderMissing() {
  const missing = cluster && (cluster.Contact === 'lost' || (cluster.Contact === 'waiting' && !cluster.Quorum));
  return missing ? NO_LEADER : null;
}

// ---- requests ----

/** Another site cannot send these headers without a preflight request. @param {string} token */
const headers = (token) => ({ 'X-Requested-With': 'rollcall', ...(token && { 'X-Consul-Token': token }) });
/** @param {string} path @param {string} parameters */
const withQuery = (path, parameters) => `${path}${path.includes('?') ? '&' : '?'}${parameters}`;
/** These paths name their datacenter or concern the local one. A login stays valid when the datacenter changes. */
const WITHOUT_DATACENTER = /^(agent\/|(catalog|coordinate)\/datacenters|acl\/(token\/self|login|logout))|[?&]dc=/;
/** @param {string} path */
const inDatacenter = (path) => (datacenter() && !WITHOUT_DATACENTER.test(path) ? withQuery(path, `dc=${encodeURIComponent(datacenter())}`) : path);
/** @param {number} status @param {string} Message @returns {Answer} */
const failure = (status, Message) => ({ status, body: null, error: { Status: status, Message }, index: '' });

/** Returns the JSON body of an error response, or null. @param {string} text */
function errorBody(text) {
  try {
    return parseJson(text);
  } catch {
    return null; // Most errors are plain text.
  }
}
/** Some errors have Consul's text for its clients, including a link to its manual. */
const CONSUL_DOCS_LINK = / See https:\/\/\S*(consul\.io|hashicorp\.com)\S*/;
/** @param {Response} response @param {string} text @param {any} body @returns {Trouble} */
function errorOf(response, text, body) {
  const Status = response.status;
  const Needs = body?.Needs || response.headers.get('X-Acl-Missing-Rule') || undefined;
  if (body?.Needs || body?.Message) return { Status, Message: body.Message || '', Needs };
  const readable = text.trim() && !/^\s*([<{[]|Invalid URL path)/.test(text);
  const fallback = Status === 404 ? 'The server returned 404 (not found).' : `The server returned ${Status}.`;
  return { Status, Message: readable ? text.trim().replace(CONSUL_DOCS_LINK, '') : fallback, Needs };
}
/** Describes a response that the server's API never sends, or returns ''. @param {string} method @param {Response} response */
function proxyError(method, { type, status, headers }) {
  const login = 'If it requires a login, reload the page.';
  if (type === 'opaqueredirect') return `A proxy redirected the request. ${login}`;
  const isPage = (headers.get('Content-Type') || '').includes('html');
  if (isPage && status < 400) return `A proxy returned a web page in place of data. ${login}`;
  if (!isPage && status !== 502 && status !== 504) return '';
  const uncertain = method !== 'GET' && status >= 500 && ' The change may or may not have been applied.';
  return `A proxy returned ${status}.${uncertain || (status === 401 || status === 403 ? ` ${login}` : '')}`;
}
/** Returns true if a read failed for a reason that says nothing about its data. @param {Answer} answer */
const isUnavailable = ({ status }) => status === 0 || status === 429 || status >= 500;
/** @param {string} path @param {Response} response @param {string} text @param {Blob | null} file @returns {Answer} */
function answerOf(path, response, text, file) {
  const index = response.headers.get('X-Consul-Index') || '';
  const json = (response.headers.get('Content-Type') || '').includes('json');
  // This endpoint reports an unhealthy cluster with 429 and its normal body. The rate limiter's 429 is plain text.
  const unhealthy = response.status === 429 && json && path.startsWith('operator/autopilot/health');
  if (!response.ok && !unhealthy) {
    const body = json ? errorBody(text) : null;
    return { status: response.status, body, error: errorOf(response, text, body), index };
  }
  const Needs = response.headers.get('X-Acl-Missing-Rule');
  return {
    status: unhealthy ? 200 : response.status,
    body: file || (json && text ? parseJson(text) : text),
    error: Needs ? { Status: 403, Message: 'You lack permission to read this data.', Needs } : undefined,
    index,
    filtered: response.headers.has('X-Consul-Results-Filtered-By-Acls'),
    // A cache, such as that of a disconnected client agent, states the age in seconds.
    ageMs: Math.max(Number(response.headers.get('X-Consul-Lastcontact')) || 0, Number(response.headers.get('Age')) * SECOND || 0),
    headers: response.headers,
    undoIndex: response.headers.get('X-Rollcall-Undo-Index') || undefined,
  };
}

const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/**
 * Works like JSON.parse, but returns an integer that a JavaScript number cannot hold as a string of its digits.
 * @param {string} text
 * @returns {any}
 */
function parseJson(text) {
  if (!/[:,[]\s*-?\d{16}/.test(text)) return JSON.parse(text);
  /** @param {string} token */
  const quoteIfUnsafe = (token) => (/^-?\d+$/.test(token) && !Number.isSafeInteger(+token) ? `"${token}"` : token);
  return JSON.parse(text.replace(STRING_OR_NUMBER, quoteIfUnsafe));
}

/**
 * Sends one request. It never throws: without a response from the server, the status is 0. While there is no leader, a
 * write fails with status 503 and is not sent.
 * @param {string} method @param {string} path below /v1 @param {any} [body] an object is sent as JSON
 * @param {{ signal?: AbortSignal, file?: boolean, token?: string, local?: boolean, current?: boolean }} [options]
 * file: return the body as a Blob. local: the request needs no leader although it is not a GET.
 * current: the GET must not be a stale read.
 * @returns {Promise<Answer>}
 */
export async function request(method, path, body, { signal, file, token = secret, local, current } = {}) {
  const stale = method === 'GET' && !current;
  if (!stale && !local && leaderMissing()) return failure(503, `${NO_LEADER}. Nothing was changed.`);
  if (stale && !local && cluster?.Readable === false) return failure(503, STARTING);
  // A browser resolves these segments even if they are encoded, so the request would concern another object.
  if (/\/\.\.?(\/|$)/.test(path.split('?')[0])) return failure(400, 'A browser cannot address the names "." and "..". Use the command line.');
  const raw = body === undefined || typeof body === 'string' || body instanceof Blob;
  try {
    const response = await fetch(`${serverUrl}/v1/${inDatacenter(stale && !local ? withQuery(path, 'stale') : path)}`, {
      method,
      signal,
      headers: headers(token),
      body: raw ? body : JSON.stringify(body),
      cache: 'no-store',
      redirect: 'manual',
    });
    const blob = file && response.ok ? await response.blob() : null;
    const text = blob ? '' : await response.text();
    const denied = method === 'GET' && response.status === 401 && !text.includes('ACL support disabled');
    const error = proxyError(method, response) || (denied && 'A proxy returned 401. If it requires a login, reload the page.');
    if (error) return { ...failure(0, error), fromProxy: true };
    if (response.status < 500 && !link.cause) markLinkUp();
    if (response.status === 403 && token === secret && text.includes('ACL not found')) tokenWasRejected = true;
    return answerOf(path, response, text, blob);
  } catch {
    if (!signal?.aborted) markLinkDown();
    return failure(0, `${NOT_RESPONDING}.`);
  }
}
function markLinkUp() {
  const wasUp = link.up;
  Object.assign(link, { up: true, heard: Date.now(), cause: '' });
  if (!wasUp) refresh();
}
function markLinkDown() {
  if (link.up) draw();
  link.up = false;
}

// ---- cached reads ----

/**
 * currentAt is the time at which the data was current. failure is the reason why the latest load was unavailable.
 * @typedef {{ url: string, subject: string, method: string, body?: unknown, live: boolean, busy: boolean, again: boolean,
 *             used: number, remote?: boolean, data?: any, error?: Trouble, filtered?: boolean, ageMs?: number,
 *             headers?: Headers, currentAt?: number, failure?: string, shownAt?: number }} Read
 */
/** @type {Map<string, Read>} */
const reads = new Map();
/** The latest read of each subject. It is shown while a variant with another filter, order or time loads. @type {Map<string, Read>} */
const latest = new Map();
const CACHED_MAX = 120;
/** A response that has not been on the page for this long is not shown as live while its successor loads. */
const OUTDATED_MS = 3 * SECOND;

/** Adds the selected point in history to a path. @param {string} path */
export const atMoment = (path) => (past() ? withQuery(path, `at=${iso(past())}`) : path);
/** Removes the parameters that select a variant. With `exact`, only the time is removed. @param {string} path @param {boolean} [exact] */
const subjectOf = (path, exact) =>
  path.replace(exact ? /([?&])(from|at)=[^&]*/g : /([?&])(q|sort|from|to|as|tag|at|path|method|host|limit)=[^&]*/g, '$1');
/** Removes the time range of a timeline, which moves with the clock. @param {string} path */
const withoutRange = (path) => path.replace(/([?&])(from|to)=[^&]*/g, '$1');

/**
 * Returns the cached response for a path, and starts to load it if necessary. The result is empty until then.
 * @param {string | null | false | undefined} path
 * @param {{ still?: boolean, now?: boolean, exact?: boolean, alone?: boolean, remote?: boolean, body?: unknown, method?: string }} [options]
 * still: do not reload after changes. now: ignore the selected point in history. exact: show no other variant, except for
 * another time. alone: show no other variant at all. remote: status 500 is a result, as it reports an unreachable datacenter.
 * body: send a POST, or `method`, that needs no leader. The path must then identify the body.
 * @returns {{ data?: any, error?: Trouble, filtered?: boolean, headers?: Headers, url?: string }}
 */
export function read(path, { still, now, exact, alone, remote, body, method = body ? 'POST' : 'GET' } = {}) {
  followDatacenter();
  if (!path) return {};
  const url = now ? path : atMoment(path);
  let entry = reads.get(url);
  if (!entry) {
    const live = !still && (now || !past());
    entry = { url, subject: alone ? url : subjectOf(url, exact), method, body, live, remote, busy: false, again: false, used: 0 };
    reads.set(url, entry);
    void load(entry);
  }
  entry.used = drawing();
  if (entry.data !== undefined || entry.error) return Object.assign(entry, { shownAt: Date.now() });
  const previous = latest.get(entry.subject);
  entry.currentAt = previous?.currentAt;
  const isUsable = previous && (!link.up || Date.now() - (previous.shownAt ?? previous.currentAt ?? 0) < OUTDATED_MS);
  return isUsable ? Object.assign(previous, { shownAt: Date.now() }) : {};
}
/** Stores a response. Earlier data stays while the server is unavailable. @param {Read} entry @param {Answer} answer */
function store(entry, answer) {
  const { body: data, error, filtered, ageMs = 0, headers } = answer;
  const unavailable = isUnavailable(answer) && !(entry.remote && answer.status === 500);
  entry.failure = unavailable && error?.Message !== STARTING ? error?.Message : '';
  if (answer.status === 200) {
    Object.assign(entry, { data, error, filtered, ageMs, headers, currentAt: Date.now() - ageMs });
    latest.set(entry.subject, entry);
    return;
  }
  const previous = entry.data === undefined ? latest.get(entry.subject) : entry;
  const kept = unavailable && previous?.data !== undefined && withoutRange(previous.url) === withoutRange(entry.url) ? previous : null;
  Object.assign(entry, { data: kept?.data, error: kept ? kept.error : error, filtered: kept?.filtered, ageMs: kept?.ageMs });
  Object.assign(entry, { headers: kept?.headers, currentAt: kept?.currentAt });
}
/** @param {Read} entry */
async function load(entry) {
  if (entry.busy) {
    entry.again = true;
    return;
  }
  entry.busy = true;
  await firstStatus;
  const token = secret;
  const selected = datacenter();
  const answer = await request(entry.method, entry.url, entry.body, { local: entry.method !== 'GET' });
  entry.busy = false;
  if (selected !== datacenter()) return; // The entry has been dropped.
  if (token === secret) store(entry, answer);
  if (token !== secret || entry.again) {
    entry.again = false;
    void load(entry);
  }
  draw();
}
/** Evicts unused entries from a full cache. */
function evict() {
  for (const cache of [reads, latest]) {
    for (const [key, entry] of cache) {
      if (cache.size <= CACHED_MAX) break;
      if (entry.used < drawing()) cache.delete(key);
    }
  }
}
/** Reloads the reads that the page uses. */
function refresh() {
  evict();
  for (const [url, entry] of reads) {
    if (entry.used < drawing()) reads.delete(url);
    else if ((entry.live && url !== watchedPath) || entry.error || entry.failure) void load(entry);
  }
  draw();
}
/**
 * Returns the greatest age that a server reported for the data on the page. Behind a load balancer, the data can come
 * from another server than the cluster status.
 */
export const responseAgeMs = () => Math.max(0, ...shownReads().map((entry) => entry.ageMs || 0));
const shownReads = () => [...reads.values()].filter((entry) => entry.live && entry.used >= drawing() - 1);
/**
 * Returns the cause if a read of the page is unavailable or waits for a frozen server, and otherwise null. ageMs is the age
 * of the oldest data that such a read still shows, or 0 if there is none.
 */
export function failedReads() {
  const failed = shownReads().filter((entry) => entry.failure || (!link.up && entry.data === undefined && entry.currentAt));
  const ageMs = Math.max(0, ...failed.map((entry) => (entry.currentAt ? Math.max(1, Date.now() - entry.currentAt) : 0)));
  return failed.length ? { cause: failed[0].failure || '', ageMs } : null;
}

// ---- datacenters ----

let cachedDatacenter = datacenter();
/** Drops all data and the state of forms when another datacenter has been selected. */
function followDatacenter() {
  if (cachedDatacenter === datacenter()) return;
  cachedDatacenter = datacenter();
  reads.clear();
  latest.clear();
  discardOwned();
  cluster = null;
  datacenterFailure = '';
  blockingQuery.abort();
  void loadStatus();
}
/** @type {string[]} */
let knownDatacenters = [];
/** Returns the local datacenter, followed by the others in the order of their distance. */
export function datacenterNames() {
  knownDatacenters = read('catalog/datacenters', { now: true }).data || knownDatacenters;
  queueMicrotask(() => followLinkedDatacenter(knownDatacenters.slice(1)));
  return knownDatacenters;
}

// ---- following changes ----

const REFRESH_INTERVAL_MS = 0.7 * SECOND;
let refreshedAt = 0;
let refreshScheduled = false;
/** Reloads the page's data after a change, at most once per REFRESH_INTERVAL_MS. */
export function stir() {
  if (refreshScheduled) return;
  refreshScheduled = true;
  const run = () => {
    refreshScheduled = false;
    refreshedAt = Date.now();
    if (!document.hidden) refresh();
  };
  setTimeout(run, Math.max(0, refreshedAt + REFRESH_INTERVAL_MS - Date.now()));
}
/** @param {number} ms */
const sleep = (ms) => new Promise((resolve) => void setTimeout(resolve, ms));
const untilVisible = () =>
  new Promise((resolve) => {
    if (!document.hidden) resolve(0);
    else document.addEventListener('visibilitychange', resolve, { once: true });
  });

const WAIT_S = 5;
let watchedPath = '';
let blockingQuery = new AbortController();
document.addEventListener('visibilitychange', () => document.hidden && blockingQuery.abort());
/** Selects the path of the blocking query. Each of its responses reloads the other reads. @param {string} path */
export function watch(path) {
  if (path !== watchedPath) blockingQuery.abort();
  watchedPath = path;
}
/** Repeats the blocking query while the page is visible. */
async function followChanges() {
  let index = '';
  for (;;) {
    await untilVisible();
    const path = watchedPath;
    const token = secret;
    const selected = datacenter();
    const query = new AbortController();
    blockingQuery = query;
    const timer = setTimeout(() => query.abort(), 2 * WAIT_S * SECOND);
    const answer = await request('GET', withQuery(path, `index=${index}&wait=${WAIT_S}s`), undefined, { signal: query.signal });
    clearTimeout(timer);
    const stillWatched = token === secret && path === watchedPath && selected === datacenter();
    const entry = reads.get(path);
    if (stillWatched && entry && !query.signal.aborted) store(entry, answer);
    index = stillWatched ? answer.index : '';
    // If only the blocking query fails, the other reads are polled.
    if (answer.index || (link.up && !datacenterFailure && (answer.fromProxy || answer.status >= 500))) stir();
    // An error, unlike the 404 of a missing key, returns without blocking.
    const blocks = answer.index && (answer.status === 200 || answer.status === 404);
    if (!blocks && !query.signal.aborted) await sleep(SECOND);
  }
}

// ---- the cluster status ----

const STATUS_TIMEOUT_MS = 4 * SECOND;
/** No blocking query reports changes of these reads, so they are reloaded with the cluster status. */
export const MIGRATION_PATH = 'operator/migration';
export const UPGRADE_PATH = 'operator/upgrade';
export const STATUS_PATH = 'x/status';

/** Loads the cluster status. A frozen server keeps its connections open, so only this timeout detects it. */
async function loadStatus() {
  const sentAt = Date.now();
  const signal = AbortSignal.timeout(STATUS_TIMEOUT_MS);
  const selected = datacenter();
  // Without ?stale, a client agent would hold the request until it finds a leader.
  const answer = await request('GET', 'status/cluster?stale', undefined, { signal, local: true });
  if (selected !== datacenter()) return;
  if (signal.aborted && link.heard <= sentAt && !selected) markLinkDown();
  if (answer.fromProxy || answer.status > 500 || (answer.status === 500 && !selected)) {
    link.cause = answer.error?.Message || '';
    datacenterFailure = '';
    markLinkDown();
    return;
  }
  if (answer.status !== 0) markLinkUp();
  const failed = selected && answer.status !== 200 && (answer.status !== 0 || signal.aborted);
  datacenterFailure = failed ? (signal.aborted ? 'It does not respond' : answer.error?.Message || '') : '';
  if (answer.status !== 200) return;
  const before = cluster;
  /** @param {Cluster} status */
  const withoutAge = (status) => JSON.stringify({ ...status, DataAgeMs: 0 });
  cluster = answer.body;
  dataCurrentAt = Date.now() - (answer.body.DataAgeMs ?? Infinity);
  for (const entry of [reads.get(MIGRATION_PATH), reads.get(UPGRADE_PATH), reads.get(STATUS_PATH)]) {
    if (entry && entry.error?.Status !== 403 && entry.used >= drawing() - 1) void load(entry);
  }
  if (before && withoutAge(before) === withoutAge(answer.body)) return;
  if (before) {
    blockingQuery.abort(); // Its next response carries the new age of the data.
    stir();
  }
  draw();
}
async function followStatus() {
  for (;;) {
    void verifyToken();
    await sleep(SECOND);
    await untilVisible();
    await loadStatus();
  }
}
/** Follows the cluster status and the changes of the data for as long as the page is open. */
export async function follow() {
  await firstStatus;
  await Promise.all([followStatus(), followChanges()]);
}

// ---- the token ----

const STORAGE_KEY = 'rollcall-login';
/** remember: the token is in sessionStorage. temporary: a JWT login created the token, and logging out deletes it. */
export const loginOptions = { remember: false, temporary: false };
/** The token's expiration time, or '' if it has none. It is stored, because the server cannot describe an expired token. */
let expiration = '';
/** Why the server has ended the latest login, or ''. The next call of useToken() clears it. */
export let loginEnded = '';

/** Writes the login to sessionStorage, or removes it from there. */
function saveLogin() {
  try {
    if (loginOptions.remember) sessionStorage.setItem(STORAGE_KEY, JSON.stringify({ secret, expiration, temporary: loginOptions.temporary }));
    else sessionStorage.removeItem(STORAGE_KEY);
  } catch {
    loginOptions.remember = false; // The browser blocks storage.
  }
}
function restoreLogin() {
  try {
    const saved = JSON.parse(sessionStorage.getItem(STORAGE_KEY) || '{}');
    if (typeof saved.secret !== 'string') return;
    secret = saved.secret;
    expiration = saved.expiration || '';
    Object.assign(loginOptions, { remember: true, temporary: saved.temporary === true });
  } catch {
    // The browser blocks storage, or the entry is damaged.
  }
}
let verifying = false;
/** Says why the server rejects the token. The server gives the same response for a deleted and an expired token. */
function rejectionReason() {
  if (!expiration) return 'Your token was deleted.';
  const expiresAt = Date.parse(expiration);
  return expiresAt <= Date.now() ? `Your token expired on ${full(expiresAt)}.` : 'Your token was deleted or has expired.';
}
/** Reads the token after a page reload or a rejected request, and logs out if the token was deleted or has expired. */
async function verifyToken() {
  if (!secret || (self && !tokenWasRejected) || verifying) return;
  const token = secret;
  verifying = true;
  let answer = await request('GET', 'acl/token/self');
  // Behind a load balancer, a stale read can reach a server that does not have a new token yet.
  if (answer.status === 403 && !leaderMissing()) {
    answer = await request('GET', 'acl/token/self', undefined, { token, current: true, signal: AbortSignal.timeout(STATUS_TIMEOUT_MS) });
  }
  verifying = false;
  if (token !== secret) return;
  if (answer.status === 200) {
    self = answer.body;
    tokenWasRejected = false;
  } else if (answer.status === 401 || answer.status === 403) {
    const reason = answer.status === 403 ? rejectionReason() : ''; // 401 means that ACLs are now disabled.
    await useToken('');
    loginEnded = reason;
  }
  draw();
}

/**
 * Logs in with a token, or logs out if it is empty. If the server rejects the token, the login stays as it is and the
 * error is returned.
 * @param {string} token @param {Partial<typeof loginOptions>} [options] @returns {Promise<Trouble | null>}
 */
export async function useToken(token, { remember = false, temporary = false } = {}) {
  // A header cannot hold other characters, and fetch() would report them like a network failure.
  if (/[^ -~]/.test(token)) return { Status: 400, Message: 'The secret ID contains an invalid character.' };
  const answer = token ? await request('GET', 'acl/token/self', undefined, { token }) : null;
  if (answer?.status === 403 && leaderMissing()) {
    return { Status: 403, Message: 'ACL not found. Without a leader, this server accepts only the tokens in its local copy of the data.' };
  }
  if (answer?.status === 403 && answer.error?.Message.includes('ACL not found')) {
    return { Status: 403, Message: 'ACL not found. The secret ID is wrong, or its token was deleted or has expired.' };
  }
  if (answer && answer.status !== 200) return answer.error || null;
  if (secret && token !== secret) {
    // The next user of the tab must not see the input of this login.
    discardDrafts();
    discardOwned();
  }
  secret = token;
  self = answer && answer.body;
  expiration = self?.ExpirationTime || '';
  tokenWasRejected = false;
  loginEnded = '';
  Object.assign(loginOptions, { remember: remember && token !== '', temporary });
  saveLogin();
  reads.clear();
  latest.clear();
  blockingQuery.abort();
  void loadStatus(); // The token decides which server names are visible.
  draw();
  return null;
}
export const hasToken = () => secret !== '';
/** Returns false once the server has reported that ACLs are disabled. */
export const hasAcls = () => hasToken() || read('acl/token/self', { now: true, still: true }).error?.Status !== 401;

/**
 * Returns the write permission that the token lacks, or null if it has the permission or the server has not responded yet.
 * @param {string} Resource @param {string} [Segment] @param {string} [Access]
 */
export function permissionMissing(Resource, Segment = '', Access = 'write') {
  const query = { Resource, Segment, Access };
  const { data } = read(hasAcls() && `internal/acl/authorize?${new URLSearchParams(query)}`, { now: true, still: true, body: [query] });
  return data?.[0].Allow === false ? `Requires ${Resource}:write permission` : null;
}
/**
 * Returns the reason why a write is unavailable, or null if it is available.
 * @param {string} Resource @param {string} [Segment] @param {string} [Access]
 */
export const writeBlocked = (Resource, Segment, Access) => (!past() && !datacenterFailure && permissionMissing(Resource, Segment, Access)) || clusterBlocked();
/** Returns the reason why no token can write, or null. */
export function clusterBlocked() {
  if (past()) return 'History is read-only';
  if (datacenterFailure) return 'The datacenter is unavailable';
  return link.up ? leaderMissing() : NOT_RESPONDING;
}

restoreLogin();
/** Reads wait for the first status, which says whether the server can serve them. */
const firstStatus = loadStatus();
