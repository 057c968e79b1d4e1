/* Decides which of several processes owns an instance that they register under the same ID.
 *
 * Each registration writes its stamp into the instance's Meta, and the latest stamp wins. This
 * needs no support from the server. Any thread may call these functions. */
#ifndef CLIENT_OWNERSHIP_H_
#define CLIENT_OWNERSHIP_H_

#include <jansson.h>
#include <stdbool.h>

#include "base/net/owner_stamp.h"

enum { OWNERSHIP_STAMP_SIZE = 32 };

enum ownership {
    OWNERSHIP_UNKNOWN,   /* the response has no instance */
    OWNERSHIP_UNSTAMPED, /* another kind of client has registered the instance */
    OWNERSHIP_OWN,
    OWNERSHIP_HANDED_BACK, /* it has OWNER_OLDEST_STAMP or OWNER_RELEASED_STAMP */
    OWNERSHIP_EARLIER,     /* an earlier registration has overwritten this one */
    OWNERSHIP_LATER
};

/* Writes a new stamp: the current time and a random number. Stamps sort by time as strings.
 * With @confirms, a third part tells the registry that the process confirms the stamp in its reads.
 * Its checks then pass only after a recent read. */
void ownership_new_stamp(char stamp[OWNERSHIP_STAMP_SIZE], bool confirms);

/* Returns true if @stamp has that third part. */
bool ownership_confirms(const char *stamp);

/* Moves the unused @stamp after that of @instance, if the latter is in the future. A predecessor's
 * clock then does not decide, even if it was ahead. */
void ownership_succeed(const json_t *instance, char stamp[OWNERSHIP_STAMP_SIZE]);

/* Compares @stamp with that of @instance, which is from a response and may be NULL. */
enum ownership ownership_of(const json_t *instance, const char *stamp);

#endif
