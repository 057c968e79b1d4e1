/* The part of the D-Bus protocol that asks systemd for the state of one unit.
 *
 * The functions are pure: they make no system call, and accept any bytes as a response. */
#ifndef HEALTHCHECK_DBUS_MESSAGE_H_
#define HEALTHCHECK_DBUS_MESSAGE_H_

#include <stdbool.h>
#include <sys/un.h>

#include "base/buf.h"
#include "base/slice.h"

enum {
    HC_DBUS_UNIT_NAME_MAX = 255,     /* bytes; the limit of systemd */
    HC_DBUS_RESPONSE_MAX = 64 * 1024 /* bytes that the bus may send on one connection */
};

/* The slices point into the decoded input. */
struct hc_dbus_unit {
    struct slice load_state;
    struct slice active_state;
    struct slice sub_state;
    struct slice error_name; /* set instead of the states if the call failed */
    struct slice error_text;
};

/* Stores the first Unix socket of the D-Bus server address list @addresses in @out. Returns the
 * size of the socket address, or 0 if the list has no valid one. */
size_t hc_dbus_address_parse(struct slice addresses, struct sockaddr_un *out);

/* Appends everything that a client sends to query @unit: the authentication, Hello() and
 * ListUnitsByNames(). Returns false, and appends nothing, if @unit is too long or has characters
 * other than printable ASCII. */
bool hc_dbus_request_encode(struct buf *out, struct slice unit);

/* Decodes @input, which is everything that the bus has sent so far. Returns 0 when @out holds the
 * states or an error of the call. Otherwise returns:
 *
 *   E_AGAIN     the response is incomplete
 *   E_DENIED    the bus rejected the authentication
 *   E_NOTFOUND  systemd listed no unit, which means that the name is invalid
 *   E_TOOBIG    the response exceeds HC_DBUS_RESPONSE_MAX
 *   E_PROTO     the response is malformed */
int hc_dbus_response_decode(struct slice input, struct hc_dbus_unit *out);

#endif
