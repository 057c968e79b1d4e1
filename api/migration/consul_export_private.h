/* The parts of an export. Only files in this folder may include this header. */
#ifndef API_MIGRATION_CONSUL_EXPORT_PRIVATE_H_
#define API_MIGRATION_CONSUL_EXPORT_PRIVATE_H_

#include "api/migration/consul_export.h"
#include "api/migration/consul_record_type.h"
#include "api/migration/msgpack_writer.h"

struct exporter {
    const struct consul_export_options *options;
    struct reg_reader *reader;
    struct msgpack_writer writer;
};

/* Opens a record of @type with these indexes. The caller ends it with pack_end(). */
struct msgpack_writer *export_begin(struct exporter *x,
                                    enum consul_record_type type,
                                    uint64_t create_index,
                                    uint64_t modify_index);
/* Writes the member "Node" with the name that Consul has for @node. */
void export_node_name(struct exporter *x, struct slice node, bool is_exported);
/* Writes the strings of @list as maps with the keys @first and @second. */
void export_pairs(struct msgpack_writer *w,
                  const char *key,
                  struct reg_list list,
                  const char *first,
                  const char *second);

/* Returns 0 or E_NOMEM. */
int export_catalog(struct exporter *x);
int export_acls(struct exporter *x, struct errmsg *e);
/* Appends the secret of the token @accessor to @out. Returns false if it is unknown. */
bool export_token_secret(const struct exporter *x, struct slice accessor, struct buf *out);

#endif
