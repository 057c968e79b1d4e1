/* Converts objects from the responses of Consul's HTTP API to Rollcall's records.
 *
 * An object is encoded like a snapshot record and passed to the import, so both follow the same
 * rules. Pure. */
#ifndef API_MIGRATION_CONSUL_JSON_H_
#define API_MIGRATION_CONSUL_JSON_H_

#include "api/migration/consul_import.h"

/* Receives an encoded record of the snapshot table @table. The record is valid during the call. */
struct consul_json_sink {
    int (*record)(void *arg, const char *table, struct slice record);
    void *arg;
};

/* Converts the object in @text. With CONSUL_REGISTER, it is a node of /v1/internal/ui/nodes with
 * its instances and checks. An object that the import drops yields no record. */
int consul_json_convert(const struct consul_import_options *options,
                        enum consul_record_type type,
                        struct slice text,
                        const struct consul_json_sink *sink,
                        struct errmsg *e);

#endif
