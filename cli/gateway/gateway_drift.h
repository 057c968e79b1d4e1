/* Detects that a gateway has lost its configuration after an update.
 *
 * Another program can delete or overwrite the file. Caddy does not read the file itself, so it also
 * loses the routes when it loads another configuration. Both are compared with their state right
 * after the update, because the reload command may change either. Nothing here changes the gateway.
 * One thread. */
#ifndef CLI_GATEWAY_GATEWAY_DRIFT_H_
#define CLI_GATEWAY_GATEWAY_DRIFT_H_

#include "base/net/http_client.h"

enum drift_kind {
    DRIFT_NONE,
    DRIFT_FILE,       /* the file must be written and loaded again */
    DRIFT_UNLOADED,   /* the file must be loaded again */
    DRIFT_UNREACHABLE /* the gateway does not respond */
};

struct gateway_drift {
    const char *path; /* of the file; borrowed */
    /* Private, and initially zero. */
    uint64_t file_hash, caddy_hash;
    struct http_client caddy;
    struct buf caddy_path; /* of the server in the admin API; empty if it is unknown */
    bool has_seen_caddy;   /* that path has had a configuration */
};

/* Finds the URL of Caddy's server in the @n_args words of the reload command. */
void gateway_drift_find_caddy(struct gateway_drift *d, char *const *args, int n_args);

/* Records the file after it has been written. */
void gateway_drift_note_file(struct gateway_drift *d);
/* Records the file and Caddy after a reload. Returns false if Caddy cannot be observed. */
bool gateway_drift_note_reload(struct gateway_drift *d);
/* Returns the difference from the recorded state, and describes it in @e. @is_loaded is false if
 * the reload has failed. */
enum drift_kind gateway_drift_check(struct gateway_drift *d, bool is_loaded, struct errmsg *e);

#endif
