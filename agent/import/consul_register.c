/* A body is decoded and validated by the functions that serve the HTTP API. */
#include "agent/import/consul_register.h"

#include "agent/import/consul_record.h"
#include "agent/reconciler/propose.h"
#include "api/json/registration.h"
#include "base/log/log.h"
#include "registry/catalog/imported_check.h"
#include "registry/catalog/maintenance.h"

/* A registration command, and the memory that it points into. */
struct register_job {
    VECTOR(void *) blocks;
    struct reg_register command;
    struct reg_check *checks;
};

static void register_keep(struct register_job *job, void *block)
{
    if (block == NULL || !vector_push(&job->blocks, &block)) {
        log_fatal("agent.import", "Out of memory for an imported registration");
    }
}

static void *register_allocate(void *job, size_t size)
{
    void *block = calloc(1, MAX(size, 1));
    register_keep(job, block);
    return block;
}

static void register_job_fini(struct register_job *job)
{
    for (size_t i = 0; i < job->blocks.len; i++) {
        free(job->blocks.items[i]);
    }
    vector_fini(&job->blocks);
}

static struct slice register_member(const json_t *object, const char *key)
{
    const json_t *value = json_object_get(object, key);
    return slice_of(json_string_value(value), json_string_length(value));
}

static bool register_has_service(const struct consul_target *target, struct slice id)
{
    struct reg_service service;
    struct reg_iter it;
    struct reg_check check;
    if (!reg_service_find(target->reader, target->node, id, &service)) {
        return false;
    }
    bool defined = service.origin == REG_ORIGIN_FILE || service.origin == REG_ORIGIN_CLUSTER;
    reg_instance_checks(target->reader, &it, target->node, id);
    while (!defined && reg_checks_next(&it, &check)) {
        defined = check.probe.kind != REG_PROBE_NONE;
    }
    reg_iter_end(&it);
    return defined;
}

/* Returns true if the agent has a definition of its own. Records without a probe are replaced,
 * because they may come from a Consul snapshot. */
static bool register_exists(const struct consul_target *target,
                            const struct consul_registration *registration)
{
    const struct slice id = slice_str(registration->id);
    struct reg_check check;
    reg_read_begin(target->reader);
    const bool exists = registration->is_service
                            ? register_has_service(target, id)
                            : reg_check_find(target->reader, target->node, id, &check) &&
                                  check.probe.kind != REG_PROBE_NONE &&
                                  !slice_is(check.notes, CONSUL_PLACEHOLDER_NOTES);
    reg_read_end(target->reader);
    return exists;
}

static int register_define(struct register_job *job,
                           const struct consul_target *target,
                           const struct consul_registration *registration,
                           struct define_error *why)
{
    const struct decode_memory memory = {register_allocate, job};
    const struct define_rules rules = {.scripts = target->scripts};
    const struct decode_object *type =
        registration->is_service ? &define_service_body : &define_check_body;
    void *decoded = register_allocate(job, type->size);
    char *text = json_dumps(registration->body, JSON_COMPACT);
    register_keep(job, text);
    if (decode_body(&memory, slice_str(text), type, decoded, &why->text) != 0) {
        return E_INVAL;
    }
    if (registration->is_service) {
        job->command.flags |= REG_REG_SERVICE;
        return define_agent_service(&memory, &rules, decoded, &job->command.service, &job->checks,
                                    &job->command.n_checks, why);
    }
    job->command.flags |= REG_REG_CHECK_SERVICE;
    job->command.n_checks = 1;
    job->checks = register_allocate(job, sizeof *job->checks);
    return define_agent_check(&memory, &rules, decoded, job->checks, why);
}

/* Returns the saved status of @check, or NULL. */
static const json_t *register_saved_status(const struct consul_dir *dir,
                                           const struct reg_check *check)
{
    return check->probe.kind == REG_PROBE_TTL && !slice_is(check->notes, CONSUL_PLACEHOLDER_NOTES)
               ? json_object_getn(dir->statuses, check->check_id.p, check->check_id.len)
               : NULL;
}

/* Sets the fields that the body of a request cannot express. */
static void register_complete_check(const struct consul_dir *dir, struct reg_check *check)
{
    const json_t *saved = register_saved_status(dir, check);
    if (reg_is_maintenance(check)) {
        check->type = SLICE_LIT("maintenance");
        check->probe = (struct reg_probe){.kind = REG_PROBE_NONE};
        check->interval = check->timeout = slice_of(NULL, 0);
    } else if (saved != NULL) {
        check->output = register_member(saved, "Output");
    } else if (reg_status_of(check->status) == REG_CRITICAL) {
        check->output = SLICE_LIT(REG_IMPORTED_OUTPUT);
    }
}

/* Proposes and frees @command. Returns E_INVAL if repeating it cannot help. */
static int register_propose(const struct consul_target *target,
                            struct buf *command,
                            const char *token,
                            struct errmsg *e)
{
    struct reg_result result = {.status = 0};
    const int rc = propose_with_token(target->proposer, command,
                                      slice_str(target->keep_tokens ? token : ""), &result, e);
    buf_fini(command);
    const bool rejected = result.status != 0 && result.status != E_NOSPACE;
    return rejected || rc == E_TOOBIG ? E_INVAL : rc;
}

/* The saved status is newer than a status that was restored from a snapshot. */
static int register_status(const struct consul_target *target,
                           struct slice check_id,
                           const json_t *saved,
                           struct errmsg *e)
{
    struct buf command = BUF_INIT;
    const struct reg_check_status status = {.node = target->node,
                                            .check_id = check_id,
                                            .status = register_member(saved, "Status"),
                                            .output = register_member(saved, "Output")};
    reg_command_check_status(&command, &status);
    const int rc = register_propose(target, &command, "", e);
    return rc == E_INVAL ? 0 : rc; /* the check has been deregistered in the meantime */
}

static int register_write(struct register_job *job,
                          const struct consul_target *target,
                          const struct consul_dir *dir,
                          const char *token,
                          struct errmsg *e)
{
    struct buf command = BUF_INIT;
    for (unsigned i = 0; i < job->command.n_checks; i++) {
        register_complete_check(dir, &job->checks[i]);
    }
    job->command.checks = job->checks;
    struct reg_service *service = &job->command.service;
    struct reg_service stored;
    reg_read_begin(target->reader);
    if (service->enable_tag_override &&
        reg_service_find(target->reader, target->node, service->id, &stored) &&
        stored.enable_tag_override) {
        service->tags = stored.tags; /* the file has the tags of the registration */
    }
    reg_command_register(&command, &job->command);
    reg_read_end(target->reader);
    int rc = register_propose(target, &command, token, e);
    for (unsigned i = 0; rc == 0 && i < job->command.n_checks; i++) {
        const json_t *saved = register_saved_status(dir, &job->checks[i]);
        rc = saved != NULL ? register_status(target, job->checks[i].check_id, saved, e) : 0;
    }
    return rc;
}

int consul_register(const struct consul_target *target,
                    const struct consul_dir *dir,
                    const struct consul_registration *registration,
                    struct errmsg *e)
{
    if (register_exists(target, registration)) {
        return err_set(e, E_EXISTS, "it is already registered");
    }
    struct register_job job = {
        .command = {.flags = REG_REG_KEEP_STATUS, .node.name = target->node}};
    struct define_error why = {.status = 0};
    const int rc = register_define(&job, target, registration, &why) == 0
                       ? register_write(&job, target, dir, registration->token, e)
                       : err_set(e, E_INVAL, "%s", why.text.text);
    register_job_fini(&job);
    return rc;
}

static bool register_is_file_ttl(const struct consul_target *target, struct slice check_id)
{
    struct reg_check check;
    reg_read_begin(target->reader);
    const bool matches = reg_check_find(target->reader, target->node, check_id, &check) &&
                         check.origin == REG_ORIGIN_FILE && check.probe.kind == REG_PROBE_TTL;
    reg_read_end(target->reader);
    return matches;
}

int consul_register_file_statuses(const struct consul_target *target,
                                  const struct consul_dir *dir,
                                  struct errmsg *e)
{
    int rc = 0;
    for (void *at = json_object_iter(dir->statuses); rc == 0 && at != NULL;
         at = json_object_iter_next(dir->statuses, at)) {
        const struct slice check_id = slice_str(json_object_iter_key(at));
        if (register_is_file_ttl(target, check_id)) {
            rc = register_status(target, check_id, json_object_iter_value(at), e);
        }
    }
    return rc;
}
