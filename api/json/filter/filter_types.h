/* For api/ only: the objects of the reads as ?filter= sees them. */
#ifndef API_JSON_FILTER_TYPES_H_
#define API_JSON_FILTER_TYPES_H_

#include "api/json/filter/filter.h"
#include "api/json/objects.h"

struct filter_node {
    struct reg_node node;
    struct slice datacenter;
};

struct filter_service_node {
    struct reg_node node;
    struct slice datacenter;
    struct reg_service service;
};

struct filter_health {
    struct filter_node node;
    struct reg_service service;
    struct decode_array checks; /* of struct reg_check */
};

extern const struct filter_type filter_type_node;         /* struct filter_node */
extern const struct filter_type filter_type_service_node; /* struct filter_service_node */
extern const struct filter_type filter_type_service;      /* struct reg_service */
extern const struct filter_type filter_type_check;        /* struct reg_check */
extern const struct filter_type filter_type_health;       /* struct filter_health */
extern const struct filter_type filter_type_member;       /* struct member_object */

#endif
