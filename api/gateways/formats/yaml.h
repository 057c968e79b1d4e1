/* Converts JSON to YAML that simple parsers can read. The functions are pure.
 *
 * JSON is valid YAML. However, the parser of older APISIX versions reads numbers in brackets as
 * strings, and rejects a map in braces as a list item. Only values that consist of strings
 * therefore keep their JSON form. All others are written as indented lines. */
#ifndef API_GATEWAYS_FORMATS_YAML_H_
#define API_GATEWAYS_FORMATS_YAML_H_

#include "base/text/json_reader.h"

/* Appends @value as a list item, whose further lines have @indent spaces. The recursion is limited
 * by the depth that rj_parse() accepts. */
void yaml_add_item(struct buf *b, const struct rj_value *value, unsigned indent);
/* Rewrites the escaped UTF-16 surrogates in the document @b, which JSON allows and YAML does not.
 * A pair becomes one "\U" escape, and a single surrogate becomes U+FFFD. */
void yaml_replace_surrogates(struct buf *b);

#endif
