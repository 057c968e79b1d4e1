/* The callers whose client certificates are rejected or expire soon, for `rollcall status`.
 *
 * A *caller* is a certificate's name at an address. Only a handshake shows which certificate a
 * caller has now, so requests never use this module. Any thread may call these functions.
 *
 * A caller is listed until it presents another certificate. If it then presents the earlier one
 * again, several programs share its name and address, and other certificates no longer end the
 * listing. In any case the listing ends CALLERS_RETENTION_MS after the last use. */
#ifndef BASE_TLS_CALLERS_H_
#define BASE_TLS_CALLERS_H_

#include <stdint.h>

#include "base/tls/tls_caller.h"

enum {
    CALLERS_MAX = 128,     /* of each kind; further callers are ignored */
    CALLERS_PER_NAME = 16, /* so that one certificate cannot displace all others */
    CALLERS_ADDRESS_SIZE = 48,
    CALLERS_RETENTION_MS = 10 * 60 * 1000
};

/* Sets the time before its expiry from which a certificate is listed. With 0, the initial value,
 * only rejected certificates are listed. */
void callers_set_warning(int64_t warning_s);

/* Records a handshake. Returns 0, or a handle that keeps the caller listed while its connection is
 * open. Pass the result to callers_release(). */
uint8_t callers_observe(const struct tls_caller *caller, const char *address, uint64_t now_ms);
void callers_release(uint8_t handle, uint64_t now_ms);

/* Calls @each for every listed caller, with `left_s` as of @now_ms. @each runs under the lock, and
 * must not call this module. */
void callers_each(void (*each)(void *arg, const struct tls_caller *caller, const char *address),
                  void *arg,
                  uint64_t now_ms);

#endif
