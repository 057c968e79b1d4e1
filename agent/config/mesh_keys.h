/* What files may say of the service mesh; for definition_json.c only. */
#ifndef AGENT_CONFIG_MESH_KEYS_H_
#define AGENT_CONFIG_MESH_KEYS_H_

#include <stdbool.h>

#include "base/text/suggest.h"

/* May the key that @s is for stand in the object that is called @parent? Where not, @s has heard of
 * all that may. Free forms, and objects that nobody looks into, take any. */
bool mesh_key_known(const char *parent, struct suggest *s);

/* Is @key an object here, that programs may write as a list of one? */
bool mesh_key_is_object(const char *key);

#endif
