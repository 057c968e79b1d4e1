/* The change log: every change of a node, instance, check or key, with the record before and after
 * the change, and its author.
 *
 * An iterator covers the retained history up to the reader's index (history.h). A lazy delete is
 * reported at the index of its command, and garbage collection is not reported. The changes of one
 * index are sorted by kind, then by key. A record that the caller cannot see (reg_read_as()) is
 * reported as absent, separately for the states before and after the change. */
#ifndef REGISTRY_HISTORY_CHANGELOG_H_
#define REGISTRY_HISTORY_CHANGELOG_H_

#include "registry/author.h"
#include "registry/history/history.h"
#include "registry/model.h"

enum reg_kind { REG_KIND_NODE, REG_KIND_SERVICE, REG_KIND_CHECK, REG_KIND_KV };

struct reg_record {
    union {
        struct reg_node node;
        struct reg_service service;
        struct reg_check check;
        struct reg_kv kv; /* reg_kv_is_purged() identifies an erased value */
    };
};

struct reg_change {
    uint64_t index;
    int64_t ms; /* Unix time */
    struct reg_author by;
    enum reg_kind kind;
    bool existed, exists; /* before and after the change; at least one is true */
    struct reg_record before, after;
};

/* An iterator. Free it with reg_changelog_end() before reg_read_end(). */
struct reg_changelog;

/* Iterate over the changes after @index, oldest first. */
struct reg_changelog *reg_changelog_forward(struct reg_reader *rd, uint64_t index);
/* Iterate over the changes up to and including @index, newest first. */
struct reg_changelog *reg_changelog_backward(struct reg_reader *rd, uint64_t index);
/* Iterate over the changes of one record, newest first. See reg_changelog_filter_row(). */
struct reg_changelog *reg_changelog_of(struct reg_reader *rd,
                                       enum reg_kind kind,
                                       struct slice node_or_key,
                                       struct slice id);
void reg_changelog_end(struct reg_changelog *log);

/* Set filters before the first reg_changelog_next(). A change must pass all of them, and only one
 * of the node, prefix and row filters can be set. Slices are borrowed until reg_changelog_end(). */

/* Omit the changes up to and including @index. A backward iterator then ends there. */
void reg_changelog_filter_after(struct reg_changelog *log, uint64_t index);
/* Select kinds: 1 << enum reg_kind for each. REG_CHANGELOG_NOTED adds all changes with a note. */
enum { REG_CHANGELOG_NOTED = 1 << 8 };
void reg_changelog_filter_kinds(struct reg_changelog *log, unsigned kinds);
/* Select the instances of a service and their checks. @with_nodes adds the records and node checks
 * of the nodes that had such an instance directly before or after the change. */
void reg_changelog_filter_service(struct reg_changelog *log, struct slice name, bool with_nodes);
/* Select a node, its instances and all its checks. */
void reg_changelog_filter_node(struct reg_changelog *log, struct slice name);
/* Omit the keys that do not start with @prefix. Other kinds are not affected. */
void reg_changelog_filter_prefix(struct reg_changelog *log, struct slice prefix);
/* Select a key or a node (@id is empty), or an instance or check of a node. This includes earlier
 * records with the same name. */
void reg_changelog_filter_row(struct reg_changelog *log,
                              enum reg_kind kind,
                              struct slice node_or_key,
                              struct slice id);
/* Select the creations and deletions of nodes, instances and checks, the status changes of checks,
 * and the changes that assign an instance or check to another service. */
void reg_changelog_filter_transitions(struct reg_changelog *log);

/* Return the next change in @out, or false at the end. The change, and all that the reader has
 * looked up since the iterator was created, stay valid until the next call or the iterator ends. */
bool reg_changelog_next(struct reg_changelog *log, struct reg_change *out);
/* Skip the remaining changes that have the index of the current change. */
void reg_changelog_skip(struct reg_changelog *log);
/* Move the reader to the state before or after the current change, until the next call of
 * reg_changelog_next() or reg_changelog_end(). */
void reg_changelog_read_before(struct reg_changelog *log);
void reg_changelog_read_after(struct reg_changelog *log);
/* Likewise, move the reader to the state before the first deletion of a check of @s in the
 * @window_ms before the current change. Without such a deletion, move it before that change. */
void reg_changelog_read_before_check_deletions(struct reg_changelog *log,
                                               const struct reg_service *s,
                                               int64_t window_ms);

/* Find the change that gave @check its status. @out stays valid as long as @check. Returns false if
 * the change is not retained; @out then has only its index and time, if known (reg_since_of()). */
bool reg_check_since(struct reg_reader *rd, const struct reg_check *check, struct reg_change *out);
/* Return the author of the change @index. It is empty if there is none or it is not retained. */
struct reg_author reg_author_of(struct reg_reader *rd, uint64_t index);

#endif
