/* Tells the service manager how far the agent is (systemd's sd_notify protocol). */
#ifndef AGENT_NOTIFY_H_
#define AGENT_NOTIFY_H_

/* Send @state ("READY=1") to $NOTIFY_SOCKET; does nothing when there is none. Consul also writes
 * there, so units of Type=notify keep working. */
void notify(const char *state);

/* Between these two calls, a thread keeps asking the service manager to extend the start timeout,
 * for at most an hour. Verifying a large state or replaying a long log can take minutes. Call them
 * from the main thread, with its signals blocked. */
void notify_start_begin(void);
void notify_start_end(void);

#endif
