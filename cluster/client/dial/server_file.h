/* The file known-servers.bin, with which a client agent finds its servers after a restart. The
 * agent works without the file, so these functions only log their errors. */
#ifndef CLUSTER_CLIENT_DIAL_SERVER_FILE_H_
#define CLUSTER_CLIENT_DIAL_SERVER_FILE_H_

#include "cluster/client/dial/server_list.h"

struct server_file {
    const char *data_dir;
    uint64_t join_hash; /* see server_list_encode() */
    bool is_unsaved;    /* the last save has failed, so the owner must repeat it */
};

void server_file_load(const struct server_file *file, struct server_list *list);
void server_file_save(struct server_file *file, const struct server_list *list);
void server_file_remove(struct server_file *file);

#endif
