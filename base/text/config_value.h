/* The types of configuration values that C does not have. Components use them in their structs of
 * settings. The memory belongs to the configuration that holds the value. */
#ifndef BASE_TEXT_CONFIG_VALUE_H_
#define BASE_TEXT_CONFIG_VALUE_H_

#include <stddef.h>
#include <stdint.h>

/* A Boolean whose default depends on other settings. */
enum config_switch { CONFIG_UNSET, CONFIG_OFF, CONFIG_ON };

struct config_list {
    const char **items;
    size_t n;
};

struct config_pair {
    const char *key;
    const char *value;
};

struct config_map {
    struct config_pair *items;
    size_t n;
};

struct config_ttl {
    const char *name;
    int64_t ns;
};

/* A map from names to durations. */
struct config_ttls {
    struct config_ttl *items;
    size_t n;
};

#endif
