/* For api/ only: admission of a serving loop's writes (registry/machine/admission.h). */
#ifndef API_HTTP_CAPACITY_H_
#define API_HTTP_CAPACITY_H_

#include "registry/machine/admission.h"

struct api_loop;

/* Measures the state. Call it once a second. */
void capacity_look(struct api_loop *a);
/* Returns NULL if the encoded @command is admitted, and otherwise the error message. */
const char *capacity_refusal(struct api_loop *a, struct slice command);

#endif
