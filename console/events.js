/** Describes events, for the Overview's list and the History screen's table. Each entry names its node, instance or key. */

import { instanceKey } from './instance_key.js';
import { to } from './place.js';
import { read } from './server.js';
import { sign } from './signs.js';
import { mayBeHidden, trouble } from './talk.js';
import { clock, count, DAY, duration, full, iso, minute, moment, ms, names, SECOND, sentence, shortId, untilText } from './time.js';
import { each, html, own } from './view.js';

const HIGHLIGHT_MS = 2500;
const ID_LENGTH_MAX = 32;
const CLUSTER_TYPES = ['leader', 'quorum', 'restore'];

/** @param {string} name */
const serviceLink = (name) => html`<a href=${to(['service', name])}>${name}</a>`;
/** @param {string} name */
const nodeLink = (name) => html`<a href=${to(['node', name])}>${name}</a>`;
/** The state "away" stands for a deregistered instance as well as for an unreachable node. @param {any} event */
const isDeregistration = (event) => event.Type === 'deregistered' || (event.To === 'away' && event.Why?.startsWith('deregistered'));
/** For a flapping instance, Count is the number of status changes. @param {any} event */
const instanceCount = (event) => (event.Kind === 'flaps' ? 1 : event.Count);

/** Shortens a long ID, which would push the change out of an entry. @param {string} id */
function instanceLabel(id) {
  const short = shortId(id);
  const text = short.length > ID_LENGTH_MAX ? short.replace(/….*/s, '…') : short;
  return text === id ? id : html`<span data-tip=${id}>${text}</span>`;
}

/** Returns the node, the instance or the group of instances that an event concerns. @param {any} event */
function subjectOf(event) {
  if (!event.Service) return html`Node ${nodeLink(event.Node)}`;
  const service = serviceLink(event.Service);
  if (instanceCount(event) > 1 || !event.Instance) return html`${count(instanceCount(event), 'instance')} of ${service}`;
  // The ID defaults to the service name, and then only the node identifies the instance.
  if (event.Instance === event.Service) return html`The instance of ${service} on ${nodeLink(event.Node)}`;
  const id = instanceLabel(event.Instance);
  if (isDeregistration(event)) return html`Instance ${id} of ${service}`;
  const instance = to(['service', event.Service], { i: instanceKey({ Node: event.Node || '', ID: event.Instance }) });
  return html`Instance <a href=${instance}>${id}</a> of ${service}`;
}
/** Returns the predicate for a change of the health status. @param {any} event */
function statusChange(event) {
  const plural = event.Service && instanceCount(event) > 1;
  const is = plural ? 'are' : 'is';
  if (event.Kind === 'flaps') {
    if (event.Count > 2) return `is flapping, ${count(event.Count, 'status change')}`;
    return `${event.From === 'warning' ? 'had a warning' : 'failed'} for ${duration(ms(event.Time) - ms(event.First))}`;
  }
  if (event.To === 'maintenance') return `put into maintenance${event.By ? ` by ${event.By}` : ''}${event.Until ? ` ${untilText(event.Until)}` : ''}`;
  if (event.To === 'passing') return event.From === 'maintenance' ? 'left maintenance' : `${is} passing${event.From ? ' again' : ''}`;
  if (event.To === 'away') return `${is} unreachable${event.Moved ? `, ${count(event.Moved, 'instance')} moved to other servers` : ''}`;
  if (event.To === 'warning') return `${plural ? 'have' : 'has'} a warning`;
  return event.Why === 'no result yet' ? `${is} critical` : 'failed';
}
/** Returns the URL of the ACL object that an event names, or ''. The API names it only in the text. @param {string} text */
function aclUrl(text) {
  const [, kind, name] = /^(?:created|changed) (token|policy|role|auth method) (.+)$/s.exec(text) || [];
  return kind ? to(['access'], { [{ token: 'q', 'auth method': 'method' }[kind] || kind]: name }) : '';
}
/** Returns the linked text of a change of a key, of the ACLs or of the cluster. @param {any} event */
function noteSubject(event) {
  const target = CLUSTER_TYPES.includes(event.Type) ? ['servers'] : event.Go;
  const url = target ? to(target) : event.Type === 'acl' && aclUrl(event.Text);
  // These texts start with a server name, whose case must not change.
  const text = event.Type === 'leader' ? event.Text : sentence(event.Text);
  return url ? html`<a href=${url}>${text}</a>` : text;
}
/** @param {any} event @returns {string | undefined} */
function noteDetails(event) {
  if (event.Missing?.length) return `${names(event.Missing)} unreachable`;
  return event.Type === 'leader' && event.PreviousNode ? `the previous leader was ${event.PreviousNode}` : event.Why;
}
/** Describes a change of a key, of the ACLs or of the cluster. @param {any} event */
const describeNote = (event) => html`${noteSubject(event)}${event.By && ` (${event.By})`}${reason(noteDetails(event))}`;
/** @param {string | undefined} text */
const reason = (text) => text && html`<span class="dim">: ${text}</span>`;
/** @param {any} event */
function describe(event) {
  if (event.Kind === 'note') return describeNote(event);
  const changesRegistration = event.Kind === 'version' || isDeregistration(event);
  if (event.Summary && (event.Type === 'moved' || (changesRegistration && !event.Service))) return sentence(event.Summary);
  if (changesRegistration) return html`${subjectOf(event)}: ${event.Why}`;
  return html`${subjectOf(event)} ${statusChange(event)}${(event.To !== 'passing' || event.Kind === 'flaps') && reason(event.ShortWhy || event.Why)}`;
}
/** @param {any} event */
function iconOf(event) {
  if (event.Type === 'quorum') return sign('critical');
  const hasStatus = event.To && !['version', 'note'].includes(event.Kind) && !isDeregistration(event);
  return hasStatus ? sign(event.To) : html`<span class="sign"></span>`;
}
/** Returns the URL of the Overview just after an event. @param {any} event */
const stateThen = (event) => to([''], { at: iso(ms(event.Time) + SECOND - 1) });

/** Describes an event without its reason and its caller. @param {any} event */
function headline(event) {
  if (event.Kind === 'note') {
    const repeated = /\(\d+ changes\)$/.exec(event.Summary.slice(event.Text.length))?.[0];
    return html`${noteSubject(event)}${repeated && html` <span class="dim">${repeated}</span>`}`;
  }
  const verb = { registered: 'registered', updated: 'updated', deregistered: 'deregistered', moved: 'moved' }[/** @type {string} */ (event.Type)];
  if (verb) return event.Service ? html`${subjectOf(event)} ${verb}` : html`Instances of node ${nodeLink(event.Node)} ${verb}`;
  return html`${subjectOf(event)} ${statusChange({ ...event, By: '' })}`;
}
/** Returns the time span of merged changes, from one second. A flapping event already has it. @param {any} event */
function timeSpan(event) {
  const span = event.First && event.Kind !== 'flaps' ? ms(event.Time) - ms(event.First) : 0;
  return span >= SECOND && html` <span class="dim">(over ${duration(span)})</span>`;
}
/** @param {any} event */
function fullReason(event) {
  const text = event.Kind === 'note' ? noteDetails(event) : event.Why !== event.Type && event.Why;
  return html`${event.Undo && html`<span class="badge">undo</span>`}${event.Members}${event.Members && text && ': '}${text}${timeSpan(event)}`;
}
/** A loopback address identifies a caller only together with its server. @param {any} event */
const callerOf = ({ By, Server }) => By && html`<a href=${to(['history'], { by: By })}>${By}</a>${Server && html` <span class="dim">on ${Server}</span>`}`;

/** clock() has only the date from the age of six days. @param {number} time */
const dateAndTime = (time) => (moment() - time < 6 * DAY ? clock(time) : `${clock(time)} ${minute(time)}`);

/** Returns the columns of a table of events. @returns {import('./table.js').Column[]} */
export const eventColumns = () => [
  {
    title: 'Time',
    width: 'w-zone',
    cell: (event) => html`<a class="when" href=${stateThen(event)} data-tip=${`${full(ms(event.Time))}\nView the state at this time`}>${dateAndTime(ms(event.Time))}</a>`,
  },
  {
    title: 'Event',
    cell: (event) => html`<div class="who">${iconOf(event)}<span>${headline(event)}</span></div>`,
    more: (event) => html`<div class="few-lines">${fullReason(event)}</div>${event.By && html`<div>by ${callerOf(event)}</div>`}`,
  },
  { title: 'Reason', hide: 's', cell: (event) => html`<span class="few-lines" data-tip=${event.Why?.length > 100 ? event.Why : null}>${fullReason(event)}</span>` },
  { title: 'Caller', width: 'w-group', hide: 's', cell: callerOf },
];

/** @param {any} event */
function entry(event) {
  const isNew = event.Kind === 'health' && moment() - ms(event.Time) < HIGHLIGHT_MS;
  return html`<li class=${isNew ? 'new' : ''}>
    <a class="when" href=${stateThen(event)} data-tip="View the state at this time">${clock(event.Time)}</a>${iconOf(event)}
    <span class="few-lines">${describe(event)}${event.Undo && html` <span class="dim">(undo)</span>`}</span>
  </li>`;
}

/** Returns the newest events. The list does not move while the pointer is on it. @param {number} limit */
export function events(limit) {
  const list = own('events', () => ({ frozen: /** @type {any[] | null} */ (null) }));
  const { data, error, headers } = read(`x/events?limit=${limit}`);
  const current = Array.isArray(data) ? data : [];
  const newer = list.frozen ? current.findIndex((event) => event.Time === list.frozen?.[0]?.Time) : 0;
  return html`<div class="events" @pointerenter=${() => (list.frozen = current)} @pointerleave=${() => (list.frozen = null)}>
    ${newer > 0 && html`<div class="fresh">${count(newer, 'newer event')}</div>`}
    ${trouble(error)}
    <ol>${each(list.frozen || current, (event) => `${event.Time} ${event.Instance || event.Service || event.Text}`, entry)}</ol>
    ${data && !error && !current.length && html`<p class="none">No events in history.</p>${mayBeHidden('events')}`}
    ${headers?.has('X-Rollcall-Cut') && html`<p class="hint cut">The search stopped at ${clock(headers.get('X-Rollcall-Cut'))}, so older events may be missing.</p>`}
    <p class="hint"><a href=${to(['history'])}>All events</a></p>
  </div>`;
}
