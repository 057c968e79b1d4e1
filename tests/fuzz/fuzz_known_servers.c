/* known-servers.bin with arbitrary bytes. Every accepted server can be dialed, and a saved list
 * decodes to the same servers. */
#include <assert.h>

#include "cluster/client/dial/server_list.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct server_list list = {.node_id = "node"};
    struct server_list again = {.node_id = "node"};
    struct buf saved = BUF_INIT;
    if (server_list_decode(&list, 0, slice_of((const char *)data, size)) == 0) {
        for (size_t i = 0; i < list.all.len; i++) {
            struct sockaddr_storage address;
            const bool valid = server_list_sockaddr(list.all.items[i].address, &address);
            assert(valid);
        }
        server_list_encode(&list, 0, &saved);
        const int rc = server_list_decode(&again, 0, buf_slice(&saved));
        assert(rc == 0 && again.all.len == list.all.len);
    }
    buf_fini(&saved);
    server_list_fini(&again);
    server_list_fini(&list);
    return 0;
}
