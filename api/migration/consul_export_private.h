/* The parts of an export. Only files in this folder may include this header. */
#ifndef API_MIGRATION_CONSUL_EXPORT_PRIVATE_H_
#define API_MIGRATION_CONSUL_EXPORT_PRIVATE_H_

#include "api/json/objects.h"
#include "api/migration/consul_export.h"
#include "api/migration/consul_record_type.h"
#include "api/migration/msgpack_writer.h"

struct exporter {
    const struct consul_export_options *options;
    struct reg_reader *reader;
    struct msgpack_writer writer;
    struct buf node_name;
    struct export_subject {
        const char *noun;
        struct slice name; /* never a secret */
        struct slice node; /* of an instance or a check */
    } subject;             /* the object that is being written */
};

/* Opens a record of @type. The caller ends it with pack_end(). */
struct msgpack_writer *export_begin(struct exporter *x, enum consul_record_type type);
/* Writes the members of @record into the open map. */
void export_members(struct exporter *x, const struct schema_field *table, const void *record);
/* Writes a whole record. */
void export_record(struct exporter *x,
                   enum consul_record_type type,
                   const struct schema_field *table,
                   const void *record);
/* Names the @field of the subject in @report. */
void export_note(const struct exporter *x, struct consul_report *report, const char *field);
/* Returns the name that Consul has for @node. It is valid until the next call. */
struct slice export_node_name(struct exporter *x, struct slice node, bool is_exported);

/* Returns 0 or E_NOMEM. */
int export_catalog(struct exporter *x);
int export_acls(struct exporter *x, struct errmsg *e);
/* Appends the secret of the token @accessor to @out. Returns false if it is unknown. */
bool export_token_secret(const struct exporter *x, struct slice accessor, struct buf *out);

#endif
