/* Shared IDs: the syntax "web@10.0.0.8", and the search for the records that share an ID.
 *
 * Several hosts can register a cluster-owned instance (owned.h) under one ID. The first is stored
 * under that plain ID. The others are stored with their address as a suffix, and so are their
 * checks. An ID can also contain an '@' of the user's choice, so the text after it is a suffix only
 * if it is the instance's IP address.
 *
 * This module finds the candidates. Its callers have the rules that select one of them. */
#ifndef REGISTRY_CATALOG_SHARED_ID_H_
#define REGISTRY_CATALOG_SHARED_ID_H_

#include "registry/query/query.h"

/* ---- Syntax ---- */

struct shared_id {
    struct slice plain;
    struct slice address;
};

struct shared_id_text {
    char text[REG_NAME_MAX];
};

/* Splits @stored at its last '@'. Without one, the address is empty. */
struct shared_id shared_id_parse(struct slice stored);
/* Returns the ID with its suffix, in @storage. The result is empty if it would be too long, or if
 * a part of @id is empty. */
struct slice shared_id_format(struct shared_id id, struct shared_id_text *storage);
/* Appends the ID with its suffix. An empty address gives the prefix of all such IDs. */
void shared_id_append(struct buf *out, struct shared_id id);
/* Returns @stored without its suffix, if that is the IP address @address. Otherwise returns
 * @stored. */
struct slice shared_id_plain(struct slice stored, struct slice address);

/* Returns true if @a and @b are spellings of one IP address. */
bool reg_same_ip(struct slice a, struct slice b);

/* ---- Search. These functions need an open read transaction. ---- */

/* Only a search for suffixed IDs reads a row for each host. The other searches make one or two
 * lookups on each server. */
enum shared_id_match {
    SHARED_ID_EXACT = 1,    /* the records that are stored under the ID itself */
    SHARED_ID_SUFFIXED = 2, /* the records that are stored under the ID with a suffix */
    SHARED_ID_ALL = SHARED_ID_EXACT | SHARED_ID_SUFFIXED
};

/* The members are private. */
struct shared_id_iter {
    struct reg_reader *reader;
    struct slice id;
    struct slice address; /* of the only host to find; empty: all hosts */
    unsigned steps;       /* the lookups on each server */
    unsigned steps_left;  /* on @node */
    struct slice node;
    struct reg_iter servers;
    struct reg_iter range;
    bool has_range;
    struct slice suffixed; /* @id with the suffix @address, or the prefix of all suffixed IDs */
    struct shared_id_text storage;
};

/* Begins a search for @id, which is borrowed until shared_id_end(). The results are ordered by
 * server name. On each server, the exact ID precedes the IDs with a suffix. */
void shared_id_search(struct reg_reader *reader,
                      struct shared_id_iter *it,
                      struct slice id,
                      enum shared_id_match match);
/* Begins a search for the records of the host at @id.address. On each server, the ID with its
 * suffix precedes the plain ID. An empty address finds nothing. */
void shared_id_search_host(struct reg_reader *reader,
                           struct shared_id_iter *it,
                           struct shared_id id);
/* Returns the next cluster-owned instance, or false after the last one. */
bool shared_id_next(struct shared_id_iter *it, struct reg_service *out);
/* Returns the next check that has the ID, and its cluster-owned @instance. A search uses either
 * this function or shared_id_next(). */
bool shared_id_next_check(struct shared_id_iter *it,
                          struct reg_check *out,
                          struct reg_service *instance);
void shared_id_end(struct shared_id_iter *it);

/* Iterates over the nodes of the servers, by name. End with reg_iter_end(). */
void reg_server_nodes(struct reg_reader *reader, struct reg_iter *it);
bool reg_server_nodes_next(struct reg_iter *it, struct slice *node);

#endif
