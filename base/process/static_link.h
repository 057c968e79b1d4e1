/* Keeps a statically linked program independent of the host's libraries.
 *
 * A static program contains its own C library. A shared object of the host expects the host's C
 * library, and crashes the program if it is loaded. glibc loads such objects for name lookups (NSS
 * modules), and OpenSSL loads those that its configuration file names (providers and engines). */
#ifndef BASE_PROCESS_STATIC_LINK_H_
#define BASE_PROCESS_STATIC_LINK_H_

#include <stdbool.h>

#include "base/err.h"

/* Returns true if this program is statically linked. Any thread may call it. */
bool static_link_detected(void);

/* Restricts a static program to the name sources and algorithms that it contains: files and DNS for
 * hosts, files for all other names, and OpenSSL's default provider. It does nothing in a dynamic
 * program. Call it before any thread, lookup or TLS operation. Returns 0 or E_NOMEM. */
int static_link_isolate(struct errmsg *e);

#endif
