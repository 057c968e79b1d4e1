/* The file is one line: the address, followed by " carrier" if its interface has had one. */
#include "agent/address/address_record.h"

#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/durable.h"
#include "base/log/log.h"

#define CARRIER " carrier"

enum { RETRY_MS = 5000, LINE_SIZE = ADDRESS_SIZE + sizeof CARRIER };

void address_record_load(struct address_record *record, const char *directory)
{
    *record = (struct address_record){.address = ""};
    /* struct datadir leaves space for a file name. */
    (void)snprintf(record->path, sizeof record->path, "%s/host-address", directory);
    FILE *file = fopen(record->path, "re");
    if (file == NULL) {
        return;
    }
    char line[LINE_SIZE];
    const size_t size = fgets(line, sizeof line, file) != NULL ? strcspn(line, " \n") : 0;
    (void)fclose(file); /* it was only read */
    if (size > 0 && size < ADDRESS_SIZE) {
        memcpy(record->address, line, size);
        record->had_carrier = strcmp(line + size, CARRIER "\n") == 0;
    }
}

void address_record_save(struct address_record *record, const char *address, bool had_carrier)
{
    const bool is_saved =
        strcmp(record->address, address) == 0 && record->had_carrier == had_carrier;
    if (is_saved || clock_mono_ms() < record->retry_ms) {
        return;
    }
    char line[LINE_SIZE];
    struct errmsg e;
    struct durable_file file = {.path = record->path};
    (void)snprintf(line, sizeof line, "%s%s\n", address, had_carrier ? CARRIER : ""); /* it fits */
    if (durable_replace(&file, slice_str(line), &e) != 0) {
        if (record->retry_ms == 0) {
            log_warn("agent.address", "Cannot save the node's address, will retry: error=\"%s\"",
                     e.text);
        }
        record->retry_ms = clock_mono_ms() + RETRY_MS;
        return;
    }
    (void)snprintf(record->address, ADDRESS_SIZE, "%s", address); /* same size */
    record->had_carrier = had_carrier;
    record->retry_ms = 0;
}
