/* The order in which federated datacenters move. Each Rollcall cluster knows only its own phase, so
 * the commands request the others' with ?dc=.
 *
 * Rollcall's secondaries get global tokens from Rollcall's primary, and Consul's secondaries from
 * Consul's. A Consul secondary may therefore serve clients only while Consul's primary is the
 * writer. */
#include <stdio.h>
#include <string.h>

#include "cli/follow/follow.h"

enum { PHASE_SIZE = 32, PHASE_TIMEOUT_S = 10 };

static void federation_read_phase(const struct http_client *client,
                                  const char *datacenter,
                                  char phase[PHASE_SIZE])
{
    struct http_client remote = *client;
    struct errmsg e = {""};
    json_t *status = NULL;
    remote.datacenter = datacenter;
    remote.progress_s = PHASE_TIMEOUT_S;
    const char *text = "not connected";
    if (answer_get(&remote, FOLLOW_PATH, &status, &e) == 0) {
        text = answer_str(status, "Phase");
    } else if (strstr(e.text, "code: 403") != NULL) {
        text = "token refused";
    }
    (void)snprintf(phase, PHASE_SIZE, "%s", text); /* the names are short */
    json_decref(status);
}

static bool federation_has_data(const char *phase)
{
    return strcmp(phase, "following") == 0 || strncmp(phase, "take", strlen("take")) == 0 ||
           strncmp(phase, "hand-back", strlen("hand-back")) == 0;
}

static const char *federation_other(const json_t *federation, size_t position)
{
    return json_string_value(
        json_array_get(json_object_get(federation, "OtherConsulDatacenters"), position));
}

void follow_list_datacenters(const struct http_client *client,
                             const json_t *status,
                             bool only_missing,
                             struct buf *out)
{
    const json_t *federation = json_object_get(status, "Federation");
    const char *name;
    char phase[PHASE_SIZE];
    for (size_t i = 0; (name = federation_other(federation, i)) != NULL; i++) {
        federation_read_phase(client, name, phase);
        if (!only_missing || !federation_has_data(phase)) {
            buf_printf(out, "%s%s (%s)", out->len > 0 ? ", " : "", name, phase);
        }
    }
}

static int federation_check_take_over(const struct http_client *client,
                                      const json_t *federation,
                                      struct errmsg *e)
{
    const char *primary = answer_str(federation, "ConsulPrimary");
    const char *name;
    char phase[PHASE_SIZE];
    if (primary[0] == '\0') {
        return 0;
    }
    if (strcasecmp(primary, answer_str(federation, "Primary")) != 0) {
        return err_set(e, E_BUSY,
                       "Consul's primary datacenter is %s, but Rollcall's is %s, so changes of "
                       "global tokens would no longer arrive. Set primary_datacenter on "
                       "Rollcall's servers",
                       primary, answer_str(federation, "Primary"));
    }
    if (strcasecmp(primary, answer_str(federation, "Datacenter")) != 0) {
        federation_read_phase(client, primary, phase);
        return federation_has_data(phase)
                   ? 0
                   : err_set(e, E_BUSY,
                             "changes of global tokens would no longer arrive from the primary "
                             "datacenter %s (%s). Connect its Rollcall cluster, and run `rollcall "
                             "follow` there first",
                             primary, phase);
    }
    for (size_t i = 0; (name = federation_other(federation, i)) != NULL; i++) {
        federation_read_phase(client, name, phase);
        if (strcmp(phase, "taken-over") != 0) {
            return err_set(e, E_BUSY,
                           "Consul's datacenter %s (%s) would keep accepting revoked tokens. Run "
                           "the take-over in each secondary datacenter first",
                           name, phase);
        }
    }
    return 0;
}

static int federation_check_hand_back(const struct http_client *client,
                                      const json_t *federation,
                                      struct errmsg *e)
{
    const char *primary = answer_str(federation, "Primary");
    char phase[PHASE_SIZE];
    if (primary[0] == '\0' || strcasecmp(primary, answer_str(federation, "Datacenter")) == 0) {
        return 0;
    }
    federation_read_phase(client, primary, phase);
    return strcmp(phase, "following") == 0
               ? 0
               : err_set(e, E_BUSY,
                         "Consul would replicate outdated tokens from the primary datacenter %s "
                         "(%s). Run the hand-back there first",
                         primary, phase);
}

int follow_check_order(const struct http_client *client, bool is_take_over, struct errmsg *e)
{
    struct follow_watch watch = {.client = client};
    struct http_answer response;
    if (http_call(client, "GET", FOLLOW_PATH, slice_of(NULL, 0), &response, e) != 0) {
        return E_CONN;
    }
    buf_fini(&response.body);
    if (response.status != 200 && response.status < 500) {
        return 0; /* the action reports the error */
    }
    int rc = follow_poll(&watch, e);
    const json_t *federation = json_object_get(watch.status, "Federation");
    if (rc == 0 && is_take_over && follow_is_in(&watch, "following")) {
        rc = federation_check_take_over(client, federation, e);
    } else if (rc == 0 && !is_take_over && !follow_is_in(&watch, "following")) {
        rc = federation_check_hand_back(client, federation, e);
    }
    json_decref(watch.status);
    return rc;
}
