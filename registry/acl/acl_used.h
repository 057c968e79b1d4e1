/* When tokens were last used at this server, since it started.
 *
 * It has so many places; of two tokens that share one the last counts, and of the other nothing is
 * known. Any thread, without a lock. */
#ifndef REGISTRY_ACL_USED_H_
#define REGISTRY_ACL_USED_H_

#include <stdint.h>

#include "base/slice.h"

enum { ACL_USED_PLACES = 32768 };

struct acl_used;
struct acl_used *acl_used_new(void); /* NULL: no memory; then nothing is known */
void acl_used_free(struct acl_used *u);

/* @u may be NULL. */
void acl_used_note(struct acl_used *u, struct slice accessor, int64_t now_s);
/* Unix time in seconds; 0: not that is known. */
int64_t acl_used_last(const struct acl_used *u, struct slice accessor);

#endif
