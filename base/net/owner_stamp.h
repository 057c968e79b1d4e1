/* The Meta key in which librollcall and `rollcall run` name the process that owns an instance.
 * Programs of different releases use it, so it never changes. */
#ifndef BASE_NET_OWNER_STAMP_H_
#define BASE_NET_OWNER_STAMP_H_

#define OWNER_STAMP_KEY "librollcall-registration"

#endif
