/* Rules in the spelling that every server knows. */
#ifndef API_ACL_ACL_SPELLING_H_
#define API_ACL_ACL_SPELLING_H_

#include "base/buf.h"
#include "base/err.h"

/* Append @rules to @out with the words policy and intentions, and what stands behind an equals sign
 * or a colon, in lower case where they are READ, Write and the like. Names keep their letters.
 * Trailing commas in JSON, which Consul accepts, are removed. */
void acl_spell_rules(struct buf *out, struct slice rules);

/* Return 0 if @rules can be stored. If they need another spelling, it is written to @storage, and
 * @rules then points there. Otherwise @e has the error of the original text. */
int acl_accept_rules(struct slice *rules, struct buf *storage, struct errmsg *e);
/* As acl_accept_rules(), for rules that Consul has stored: see ACL_RULES_IMPORTED. */
int acl_accept_imported_rules(struct slice *rules, struct buf *storage, struct errmsg *e);

#endif
