/* The Meta key in which librollcall and `rollcall run` name the process that owns an instance.
 * Programs of different releases use it, so it never changes. */
#ifndef BASE_NET_OWNER_STAMP_H_
#define BASE_NET_OWNER_STAMP_H_

#define OWNER_STAMP_KEY "librollcall-registration"

/* The value that hands an instance back: the predecessor finds an older stamp, and registers again.
 * Until then, no process confirms the instance. */
#define OWNER_OLDEST_STAMP "0"

/* The value for an instance that stays registered after its process has stopped. Its probed checks
 * become critical, and any process can take it over. */
#define OWNER_RELEASED_STAMP "0-0-c"

/* The start of the output of a check that waits for that process. A standby process compares it. */
#define OWNER_UNCONFIRMED_OUTPUT \
    "The probe succeeds, but the process that registered this instance has not confirmed it"

#endif
