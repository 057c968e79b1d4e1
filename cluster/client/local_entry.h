/* The services and checks of the local node, each with the agent's and the catalog's record.
 *
 * The functions make no system calls. Like the store, they end the process if memory is exhausted.
 *
 * Invariant: the service of a local check is a local entry too. */
#ifndef CLUSTER_CLIENT_LOCAL_ENTRY_H_
#define CLUSTER_CLIENT_LOCAL_ENTRY_H_

#include "base/list.h"
#include "cluster/protocol.h"
#include "registry/acl/acl_alias.h"

enum local_kind { LOCAL_SERVICE = 1, LOCAL_CHECK };

/* Identifies one life of the node in a catalog. A node that has another epoch was recreated or
 * restored, so its records can be missing although they were never deregistered. */
struct local_epoch {
    uint8_t cluster[AGENT_CLUSTER_ID];
    uint64_t node_index; /* the node's CreateIndex */
    uint64_t restored_index;
};

/* Bytes that an entry owns. */
struct local_bytes {
    char *p;
    size_t len;
};

/* The backoff of an entry's commands. */
struct local_retry {
    unsigned attempts; /* since the entry changed or agreed with the catalog */
    uint64_t due_ms;
};

struct local_key {
    enum local_kind kind;
    struct slice id;
};

struct local_entry {
    struct local_key key; /* the first field, because the table compares it */

    /* The local state stores these fields. */
    struct local_bytes record; /* the encoded local record; empty: it is not registered here */
    struct local_bytes token;
    bool pending;         /* the servers have not acknowledged the last (de)registration */
    bool status_pending;  /* they have not acknowledged the last status */
    bool late_definition; /* a (de)registration with an unknown outcome may still be committed */
    bool late_status;     /* the same for a status */
    /* A catalog index at which the entry existed, or at which the agent had deregistered it. Only
     * later marks apply to the entry. 0: it was never synced. */
    uint64_t synced_index;
    struct local_epoch synced_epoch;
    struct local_bytes retained; /* the last deregistered record and its token, for an undo */
    /* The end of the TTL of a node check or of an interrupted TTL, or 0. The file has wall times,
     * and so has a loaded entry until it is resumed. Afterwards it is a time of local_node_step().
     */
    int64_t ttl_deadline_ms;
    bool is_ttl_interrupted; /* the agent has restarted since the TTL started */

    struct local_bytes remote;    /* the encoded record of the catalog; empty: absent */
    uint64_t remote_create_index; /* these three fields are not part of @remote */
    uint64_t remote_modify_index;
    struct reg_since remote_since;
    struct local_bytes author; /* the encoded author of the change that is pending */
    uint64_t sequence;         /* of the last change of the definition */
    uint64_t status_sequence;  /* of the last change of the status */
    uint64_t removal_sequence; /* of the decision to deregister a record that is not local */
    uint64_t registered_index; /* the index of the cache at the last (de)registration */
    struct local_retry retry;
    struct local_retry status_retry;
    uint64_t retained_until_ms; /* 0: an earlier process has retained the record */
    unsigned foreign_removals;  /* requests that wait for the removal of the catalog's own record */
    bool removed_offline;       /* the local record was gone when the connection began */
    bool rejected;              /* lookups show the remote record in place of the local one */
    bool in_call;               /* a command for this entry is in flight */
    bool unsynced;              /* the gauge counts it */
    bool logged;                /* a rejection has been logged */
    bool in_write;              /* `unsaved` links it to the write in progress */
    bool in_file;               /* the local state may have a row for it */
    size_t size;                /* bytes that count for the limit of the local state */

    unsigned token_round;   /* the next round that checks the token; see local_tokens.c */
    uint8_t token_position; /* in that file's call, from 1; 0: the call has no result for it */
    bool token_reported;    /* the token is reported as a problem */
    bool token_denied;      /* the last check has denied the token */

    struct local_entry *service; /* of a local check; NULL for a check of the node */
    struct list checks;          /* the local checks of a service, by `sibling` */
    struct list sibling;
    struct list blocked;     /* the entries that wait for this entry's command, by `queued` */
    struct list queued;      /* in a list of entries that wait for a comparison */
    struct list unsaved;     /* in the list of entries that the next write stores */
    struct list changes;     /* struct local_change, oldest first */
    struct list in_retained; /* in local_table.retained */
    struct list link;        /* in local_table.entries */
    char id_text[];
};

struct local_table {
    struct list entries;
    struct list node_checks; /* the local checks without a service, by `sibling` */
    struct list retained;    /* the entries with a retained record, oldest first */
    size_t retained_size;    /* their bytes in memory */
    size_t count;
    size_t size;            /* the sum of local_entry.size */
    struct acl_config *acl; /* receives the tokens of alias checks; may be NULL */
    void *tree;             /* private */
};

static inline struct slice local_slice(struct local_bytes bytes)
{
    return slice_of(bytes.p, bytes.len);
}
/* Replaces @bytes by a copy of @value. An empty value frees the memory. */
void local_bytes_set(struct local_bytes *bytes, struct slice value);
/* Returns @size zeroed bytes, which the caller frees. */
void *local_allocate(size_t size);
/* Returns the content of @b, and ends the process if an allocation for it has failed. */
struct slice local_buf_content(const struct buf *b);

void local_table_init(struct local_table *table);
void local_table_fini(struct local_table *table);
struct local_entry *local_table_find(const struct local_table *table,
                                     enum local_kind kind,
                                     struct slice id);
/* Returns the entry, and adds an empty one if there is none. */
struct local_entry *local_table_get(struct local_table *table,
                                    enum local_kind kind,
                                    struct slice id);
/* Frees @entry unless it has a record or is in use. */
void local_table_release(struct local_table *table, struct local_entry *entry);

/* Sets the local record and its token, and links a check to its service. @record is valid or empty.
 * Returns false if the service of a check is not a local entry; the check is then not linked. */
bool local_entry_set(struct local_table *table,
                     struct local_entry *entry,
                     struct slice record,
                     struct slice token);

struct local_retained {
    struct slice record;
    struct slice token;
};
/* Sets local_entry.retained. @encoded is empty, or has both fields as buf_put_bytes() writes them.
 */
void local_entry_set_retained(struct local_table *table,
                              struct local_entry *entry,
                              struct slice encoded);
/* Decodes local_entry.retained. A field that is missing is empty. */
struct local_retained local_retained_of(struct slice encoded);

/* Append the form of a record that entries keep, which has no node name and no indexes. */
void local_service_encode(struct buf *out, const struct reg_service *service);
void local_check_encode(struct buf *out, const struct reg_check *check);
/* Decode a record of an entry. The result points into @record. */
struct reg_service local_service_of(struct local_bytes record);
struct reg_check local_check_of(struct local_bytes record);

/* Returns true if this agent is responsible for records with @origin on its node. */
static inline bool local_origin_is_ours(uint8_t origin)
{
    return origin == REG_ORIGIN_AGENT || origin == REG_ORIGIN_FILE;
}
/* Returns the origin of a record of @entry. */
uint8_t local_entry_origin(const struct local_entry *entry, struct local_bytes record);
/* Returns "service" or "check", for log lines. */
const char *local_entry_noun(const struct local_entry *entry);

#endif
