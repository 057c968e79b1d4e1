/* For api/ only: a prepared query as a body has it, its validation, and how it is shown. */
#ifndef API_JSON_PREPARED_BODY_H_
#define API_JSON_PREPARED_BODY_H_

#include "api/json/decode.h"
#include "base/text/json.h"
#include "registry/prepared/prepared.h"

extern const struct decode_object prepared_body;

/* The decoded body as a query; views into it, and into @room, which is empty. */
void prepared_from_body(const void *body, struct reg_prepared *q, struct buf *room);
size_t prepared_body_size(void);
/* Consul's rules. 0, or E_INVAL with the text of the 500. */
int prepared_check(const void *body, const struct reg_prepared *q, struct errmsg *e);
/* The query as query/:id shows it. @token: what the caller is told of the token that runs it. */
void prepared_render(struct json *j, const struct reg_prepared *q, struct slice token);

#endif
