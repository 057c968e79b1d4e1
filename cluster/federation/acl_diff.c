/* A key is a hash of the ID with the bucket in its highest byte. Policies and roles have the lowest
 * buckets, so they are transferred before the tokens that refer to them. A version is a hash of the
 * record without its indexes, which differ between the datacenters.
 *
 * A response is: salt, u64 index, u8 flags, the listed buckets, pairs of u64 key and u64 version,
 * and the objects. The u64 ancestry and a u8 for a new primary follow. */
#include "cluster/federation/acl_diff.h"

#include "base/hash.h"
#include "base/hash_map.h"
#include "base/rand.h"
#include "base/vector.h"
#include "registry/acl/acl_replica.h"
#include "registry/author.h"

enum {
    POLICY_BUCKETS = 16, /* and as many for roles */
    KEYS_MAX = 4096,     /* listed in a response, unless its first bucket has more; also wanted */
    DELETIONS_MAX = 1024,
    OBJECT_BYTES_MAX = 256 * 1024, /* in a response, unless its first object is larger */
    HAS_ALL_BUCKETS = 1,           /* the flag that no further bucket differs */
    HAS_ALL_CHANGES = 2            /* the flag that no object was left out for its size */
};

/* ---- scanning ---- */

struct acl_scan {
    struct reg_reader *reader;
    int64_t now_ns;
    struct reg_iter objects;
    unsigned next_kind;
    struct buf record;
    /* The current object: */
    struct reg_acl object;
    uint64_t key;
};

static unsigned acl_bucket_of(uint64_t key)
{
    return (unsigned)(key >> 56);
}

static uint64_t acl_key_of(const struct reg_acl *object)
{
    const uint64_t hash = hash64_mix(hash64(HASH64_INIT, object->id));
    const uint64_t bucket =
        object->kind == REG_ACL_TOKEN
            ? (uint64_t)2 * POLICY_BUCKETS + hash % (ACL_BUCKETS - 2 * POLICY_BUCKETS)
            : (object->kind == REG_ACL_ROLE ? POLICY_BUCKETS : 0U) + hash % POLICY_BUCKETS;
    return bucket << 56 | hash >> 8 | 1;
}

/* Leaves the record without indexes in @record. */
static uint64_t acl_version_of(struct reg_acl object, struct buf *record)
{
    object.create_index = object.modify_index = 0;
    buf_reset(record);
    reg_acl_encode(record, &object);
    return hash64_mix(hash64(HASH64_INIT, buf_slice(record)));
}

/* Advances to the next replicated object. A scan must run to its end. */
static bool acl_scan_next(struct acl_scan *scan)
{
    static const enum reg_acl_kind kinds[] = {REG_ACL_POLICY, REG_ACL_ROLE, REG_ACL_TOKEN};
    const struct reg_acl *object = &scan->object;
    for (;;) {
        if (scan->next_kind > 0 && reg_acls_next(&scan->objects, &scan->object)) {
            if (object->kind != REG_ACL_TOKEN ||
                (!object->local &&
                 (object->expires_ns == 0 || object->expires_ns > scan->now_ns))) {
                scan->key = acl_key_of(object);
                return true;
            }
            continue;
        }
        if (scan->next_kind > 0) {
            reg_iter_end(&scan->objects);
        }
        if (scan->next_kind == sizeof kinds / sizeof kinds[0]) {
            buf_fini(&scan->record);
            return false;
        }
        reg_acls(scan->reader, &scan->objects, kinds[scan->next_kind++]);
    }
}

static void acl_summarize(struct reg_reader *reader,
                          int64_t now_ns,
                          uint64_t digests[ACL_BUCKETS],
                          size_t counts[ACL_BUCKETS])
{
    memset(digests, 0, ACL_BUCKETS * sizeof *digests);
    for (struct acl_scan scan = {.reader = reader, .now_ns = now_ns}; acl_scan_next(&scan);) {
        digests[acl_bucket_of(scan.key)] += acl_version_of(scan.object, &scan.record);
        counts[acl_bucket_of(scan.key)]++;
    }
}

void acl_diff_digest(struct reg_reader *reader, int64_t now_ns, uint64_t out[ACL_BUCKETS])
{
    size_t counts[ACL_BUCKETS] = {0};
    acl_summarize(reader, now_ns, out, counts);
}

/* ---- requests ---- */

void acl_diff_request_encode(struct buf *out, const struct acl_diff_request *request)
{
    buf_put_bytes(out, request->token);
    buf_put_u8(out, request->may_wait);
    buf_put_u64(out, (uint64_t)request->now_ns);
    buf_put_u64(out, request->since);
    for (size_t i = 0; i < ACL_BUCKETS; i++) {
        buf_put_u64(out, request->digests[i]);
    }
    buf_put_bytes(out, request->wanted);
}

int acl_diff_request_decode(struct slice body, struct acl_diff_request *out)
{
    struct rd in = rd_of(body);
    out->token = rd_bytes(&in);
    out->may_wait = rd_u8(&in) != 0;
    out->now_ns = (int64_t)rd_u64(&in);
    out->since = rd_u64(&in);
    for (size_t i = 0; i < ACL_BUCKETS; i++) {
        out->digests[i] = rd_u64(&in);
    }
    out->wanted = rd_bytes(&in);
    return rd_ok(&in) && out->wanted.len % sizeof(uint64_t) == 0 ? 0 : E_PROTO;
}

/* ---- on the primary ---- */

struct acl_response {
    struct slice salt;
    uint64_t index;
    unsigned flags;
    bool is_listed[ACL_BUCKETS];
    int64_t ancestry;
    bool is_new;
};

/* Returns true if a bucket differs. */
static bool acl_choose_buckets(struct reg_reader *reader,
                               const struct acl_diff_request *request,
                               struct acl_response *response)
{
    uint64_t digests[ACL_BUCKETS];
    size_t counts[ACL_BUCKETS] = {0};
    size_t n_keys = 0;
    bool differs = false;
    acl_summarize(reader, request->now_ns, digests, counts);
    for (size_t i = 0; i < ACL_BUCKETS; i++) {
        if (digests[i] == request->digests[i]) {
            continue;
        }
        n_keys += counts[i];
        if (differs && n_keys > KEYS_MAX) {
            response->flags &= ~(unsigned)HAS_ALL_BUCKETS;
            break;
        }
        response->is_listed[i] = differs = true;
    }
    return differs;
}

static void acl_list_objects(struct reg_reader *reader,
                             const struct acl_diff_request *request,
                             struct acl_response *response,
                             struct buf *pairs,
                             struct buf *objects)
{
    struct hash_map wanted = {0};
    for (struct rd in = rd_of(request->wanted); rd_left(&in) > 0;) {
        (void)hash_map_put(&wanted, rd_u64(&in), 0); /* a set */
    }
    for (struct acl_scan scan = {.reader = reader, .now_ns = request->now_ns};
         acl_scan_next(&scan);) {
        if (!response->is_listed[acl_bucket_of(scan.key)]) {
            continue;
        }
        buf_put_u64(pairs, scan.key);
        buf_put_u64(pairs, acl_version_of(scan.object, &scan.record));
        if (scan.object.modify_index <= request->since &&
            hash_map_find(&wanted, scan.key) == NULL) {
            continue;
        }
        if (objects->len < OBJECT_BYTES_MAX) {
            buf_put_bytes(objects, buf_slice(&scan.record));
        } else {
            response->flags &= ~(unsigned)HAS_ALL_CHANGES;
        }
        objects->failed = objects->failed || !buf_ok(&scan.record);
    }
    hash_map_fini(&wanted);
}

bool acl_diff_respond(struct reg_reader *reader,
                      const struct acl_diff_request *request,
                      struct buf *out)
{
    const struct slice none = {NULL, 0};
    struct acl_response response = {.flags = HAS_ALL_BUCKETS | HAS_ALL_CHANGES};
    struct buf pairs = BUF_INIT;
    struct buf objects = BUF_INIT;
    struct reg_acl system;
    const bool differs = acl_choose_buckets(reader, request, &response);
    if (differs) {
        acl_list_objects(reader, request, &response, &pairs, &objects);
    }
    const bool has_salt = reg_acl_find(reader, REG_ACL_SYSTEM, SLICE_LIT("system"), &system);
    const uint64_t policies = reg_index(reader, REG_W_ACL_POLICIES, none);
    const uint64_t roles = reg_index(reader, REG_W_ACL_ROLES, none);
    const uint64_t tokens = reg_index(reader, REG_W_ACL_TOKENS, none);
    buf_put_bytes(out, has_salt ? system.secret : none);
    buf_put_u64(out, MAX(MAX(policies, roles), tokens));
    buf_put_u8(out, (uint8_t)response.flags);
    for (size_t i = 0; i < ACL_BUCKETS; i++) {
        buf_put_u8(out, response.is_listed[i]);
    }
    buf_put_bytes(out, buf_slice(&pairs));
    buf_put_bytes(out, buf_slice(&objects));
    buf_put_u64(out, (uint64_t)acl_ancestry(reader));
    buf_put_u8(out, acl_is_new(reader));
    out->failed = out->failed || !buf_ok(&pairs) || !buf_ok(&objects);
    buf_fini(&pairs);
    buf_fini(&objects);
    return differs;
}

/* ---- on the secondary ---- */

enum { VERSION_IS_PRESENT = 0 }; /* in the map of versions: the secondary has or receives it */

void acl_diff_plan_add(struct acl_diff_plan *plan, enum reg_acl_verb verb, struct reg_acl object)
{
    struct buf command = BUF_INIT;
    /* See registry/acl/acl_local_deletion.h. */
    const uint64_t index = verb == REG_ACL_REPLICATE ? plan->local_index : 0;
    reg_command_acl(&command,
                    &(struct reg_acl_op){.verb = (uint8_t)verb, .reset = index, .object = object});
    if (verb == REG_ACL_DELETE) {
        /* An empty author makes history store the time, which shows that this is no expiry. */
        reg_command_sign(&command, &(struct reg_author){0});
    }
    buf_put_bytes(&plan->commands, buf_slice(&command));
    plan->commands.failed = plan->commands.failed || !buf_ok(&command);
    buf_fini(&command);
}

/* Deletes the local objects that the primary lacks, and marks those that are current. */
static void acl_plan_deletions(struct reg_reader *reader,
                               int64_t now_ns,
                               const struct acl_response *response,
                               struct hash_map *versions,
                               struct acl_diff_plan *plan)
{
    size_t n_deletions = 0;
    for (struct acl_scan scan = {.reader = reader, .now_ns = now_ns}; acl_scan_next(&scan);) {
        if (!response->is_listed[acl_bucket_of(scan.key)]) {
            continue;
        }
        const uint64_t *version = hash_map_find(versions, scan.key);
        if (version != NULL && *version == acl_version_of(scan.object, &scan.record)) {
            (void)hash_map_put(versions, scan.key, VERSION_IS_PRESENT); /* it exists */
        } else if (version == NULL && n_deletions++ < DELETIONS_MAX) {
            acl_diff_plan_add(plan, REG_ACL_DELETE,
                              (struct reg_acl){.kind = scan.object.kind, .id = scan.object.id});
        }
    }
    plan->is_complete = plan->is_complete && n_deletions <= DELETIONS_MAX;
}

static bool acl_is_replicable(const struct reg_acl *object)
{
    if (!uuid_valid(object->id) || object->name.len > REG_NAME_MAX) {
        return false;
    }
    if (object->kind == REG_ACL_TOKEN) {
        return !object->local && object->secret.len == REG_ACL_HASH;
    }
    return (object->kind == REG_ACL_POLICY || object->kind == REG_ACL_ROLE) && object->name.len > 0;
}

static int acl_plan_objects(struct slice objects,
                            struct hash_map *versions,
                            struct acl_diff_plan *plan)
{
    struct reg_acl object;
    for (struct rd in = rd_of(objects); rd_left(&in) > 0;) {
        if (reg_acl_decode(rd_bytes(&in), &object) != 0 || !acl_is_replicable(&object)) {
            return E_PROTO;
        }
        const uint64_t key = acl_key_of(&object);
        const uint64_t *version = hash_map_find(versions, key);
        if (version != NULL && *version != VERSION_IS_PRESENT) {
            (void)hash_map_put(versions, key, VERSION_IS_PRESENT); /* it exists */
            acl_diff_plan_add(plan, REG_ACL_REPLICATE, object);
        }
    }
    return 0;
}

static void acl_plan_wanted(struct slice pairs,
                            struct hash_map *versions,
                            struct acl_diff_plan *plan)
{
    for (struct rd in = rd_of(pairs); rd_left(&in) > 0;) {
        const uint64_t key = rd_u64(&in);
        const uint64_t *version = hash_map_find(versions, key);
        (void)rd_u64(&in); /* the map has the version */
        if (version != NULL && *version != VERSION_IS_PRESENT &&
            plan->wanted.len < KEYS_MAX * sizeof key) {
            buf_put_u64(&plan->wanted, key);
            plan->is_complete = false;
        }
    }
}

static int acl_response_decode(struct slice body,
                               struct acl_response *out,
                               struct slice *pairs,
                               struct slice *objects)
{
    struct rd in = rd_of(body);
    out->salt = rd_bytes(&in);
    out->index = rd_u64(&in);
    out->flags = rd_u8(&in);
    for (size_t i = 0; i < ACL_BUCKETS; i++) {
        out->is_listed[i] = rd_u8(&in) != 0;
    }
    *pairs = rd_bytes(&in);
    *objects = rd_bytes(&in);
    out->ancestry = (int64_t)rd_u64(&in);
    out->is_new = rd_u8(&in) != 0;
    return rd_ok(&in) && out->salt.len == REG_ACL_SALT && pairs->len % (2 * sizeof(uint64_t)) == 0
               ? 0
               : E_PROTO;
}

int acl_diff_plan(struct reg_reader *reader,
                  struct slice response,
                  int64_t now_ns,
                  uint64_t local_index,
                  struct acl_diff_plan *out)
{
    struct acl_response decoded;
    struct hash_map versions = {0};
    struct slice pairs;
    struct slice objects;
    *out = (struct acl_diff_plan){
        .local_index = local_index, .commands = BUF_INIT, .wanted = BUF_INIT};
    if (acl_response_decode(response, &decoded, &pairs, &objects) != 0) {
        return E_PROTO;
    }
    out->salt = decoded.salt;
    out->ancestry = decoded.ancestry;
    out->primary_is_new = decoded.is_new;
    out->index = decoded.index;
    out->is_complete = (decoded.flags & HAS_ALL_BUCKETS) != 0;
    out->since = (decoded.flags & HAS_ALL_CHANGES) != 0 ? decoded.index : ACL_SINCE_UNKNOWN;
    for (struct rd in = rd_of(pairs); rd_left(&in) > 0;) {
        const uint64_t key = rd_u64(&in);
        (void)hash_map_put(&versions, key, rd_u64(&in)); /* see `failed` below */
    }
    int rc = versions.failed ? E_NOMEM : 0;
    if (rc == 0 && memchr(decoded.is_listed, true, sizeof decoded.is_listed) != NULL) {
        acl_plan_deletions(reader, now_ns, &decoded, &versions, out);
        struct buf deletions = out->commands;
        out->commands = (struct buf)BUF_INIT;
        rc = acl_plan_objects(objects, &versions, out);
        buf_add_slice(&out->commands, buf_slice(&deletions));
        out->commands.failed = out->commands.failed || !buf_ok(&deletions);
        out->deletions_size = deletions.len;
        buf_fini(&deletions);
        acl_plan_wanted(pairs, &versions, out);
    }
    hash_map_fini(&versions);
    return rc == 0 && (!buf_ok(&out->commands) || !buf_ok(&out->wanted)) ? E_NOMEM : rc;
}

void acl_diff_plan_fini(struct acl_diff_plan *plan)
{
    buf_fini(&plan->commands);
    buf_fini(&plan->wanted);
}
