/* Decides which of several processes owns an instance that they register under the same ID.
 *
 * Each registration writes its stamp into the instance's Meta, and the latest stamp wins. This
 * needs no support from the server. Any thread may call these functions. */
#ifndef CLIENT_OWNERSHIP_H_
#define CLIENT_OWNERSHIP_H_

#include <jansson.h>

#define OWNERSHIP_META_KEY "librollcall-registration"
/* Hands an instance back: the predecessor finds an older stamp, and registers again. */
#define OWNERSHIP_OLDEST_STAMP "0"

enum { OWNERSHIP_STAMP_SIZE = 32 };

enum ownership {
    OWNERSHIP_UNKNOWN,   /* the response has no instance */
    OWNERSHIP_UNSTAMPED, /* another kind of client has registered the instance */
    OWNERSHIP_OWN,
    OWNERSHIP_HANDED_BACK, /* it has OWNERSHIP_OLDEST_STAMP */
    OWNERSHIP_EARLIER,     /* an earlier registration has overwritten this one */
    OWNERSHIP_LATER
};

/* Writes a new stamp: the current time and a random number. Stamps sort by time as strings. */
void ownership_new_stamp(char stamp[OWNERSHIP_STAMP_SIZE]);

/* Compares @stamp with that of @instance, which is from a response and may be NULL. */
enum ownership ownership_of(const json_t *instance, const char *stamp);

#endif
