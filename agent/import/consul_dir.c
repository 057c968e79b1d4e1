/* The reader goes through checks/state/, services/ and checks/, in that order, so that each check
 * finds its status and its service. It identifies a record by the ID in the file, because the hash
 * in the file's name differs between versions of Consul. */
#include "agent/import/consul_dir.h"

#include <ctype.h>
#include <limits.h>
#include <stdio.h>

#include "agent/import/consul_files.h"
#include "agent/import/consul_record.h"
#include "base/text/text_file.h"
#include "registry/acl/acl_config.h"
#include "registry/model.h"

enum { TOTAL_SIZE_MAX = 64 * 1024 * 1024 }; /* bytes of all files */

struct dir_reader {
    struct consul_dir *dir;
    const char *path;
    int64_t now_s;
    size_t total_size;
    json_t *services;       /* by ID: the body, or false if the service is omitted */
    json_t *checks;         /* the IDs that were seen */
    json_t *updated;        /* the IDs of the checks that have a state file */
    bool has_damaged_state; /* so `updated` is incomplete */
    struct errmsg *e;
};

/* Processes the content of the file @name. Returns E_CORRUPT, with the reason in reader->e, if the
 * file is damaged. */
typedef int (*dir_file_fn)(struct dir_reader *reader, const char *name, json_t *file);

static int dir_out_of_memory(const struct dir_reader *reader)
{
    return err_set(reader->e, E_NOMEM, "%s", err_text(E_NOMEM));
}

static int dir_omit(struct dir_reader *reader,
                    bool damaged,
                    const char *noun,
                    const char *name,
                    const char *reason)
{
    struct consul_omission omission = {.damaged = damaged, .reason = strdup(reason)};
    if (asprintf(&omission.subject, "%s \"%s\"", noun, name) < 0) {
        omission.subject = NULL;
    }
    if (omission.subject == NULL || omission.reason == NULL ||
        !vector_push(&reader->dir->omissions, &omission)) {
        free(omission.subject);
        free(omission.reason);
        return dir_out_of_memory(reader);
    }
    return 0;
}

/* ---- records ---- */

/* A token is sent as an HTTP header, so it must not contain control characters. */
static bool dir_is_token(const json_t *value)
{
    const char *text = json_string_value(value);
    const size_t len = json_string_length(value);
    for (size_t i = 0; i < len; i++) {
        if (iscntrl((unsigned char)text[i])) {
            return false;
        }
    }
    return text != NULL && len <= ACL_SECRET_MAX;
}

/* Verifies that @file is the record of a @noun with the ID @id. */
static int dir_verify(struct dir_reader *reader, json_t *file, const char *noun, const char *id)
{
    const json_t *token = json_object_get(file, "Token");
    if (id[0] == '\0') {
        return err_set(reader->e, E_CORRUPT, "it has no %s ID", noun);
    }
    if (token != NULL && !dir_is_token(token)) {
        return err_set(reader->e, E_CORRUPT, "its token is malformed");
    }
    return 0;
}

/* Adds a registration with the token of @file. Takes over @body, which may be NULL. */
static int dir_add(struct dir_reader *reader, bool is_service, json_t *body, const json_t *file)
{
    const struct consul_registration registration = {
        .is_service = is_service,
        .id = consul_record_text(body, "ID"),
        .body = body,
        .token = strdup(consul_record_text(file, "Token"))};
    if (body == NULL || registration.token == NULL ||
        !vector_push(&reader->dir->registrations, &registration)) {
        json_decref(body);
        free(registration.token);
        return dir_out_of_memory(reader);
    }
    return 0;
}

static bool dir_is_status(const char *text)
{
    return reg_status_of(slice_str(text)) != REG_STATUS_OTHER;
}

static int dir_read_state(struct dir_reader *reader, const char *name, json_t *file)
{
    (void)name;
    const char *id = consul_record_text(file, "CheckID");
    const char *status = consul_record_text(file, "Status");
    const json_t *output = json_object_get(file, "Output");
    if (id[0] == '\0' || !dir_is_status(status)) {
        return err_set(reader->e, E_CORRUPT, "it has no check ID or no status");
    }
    if (json_object_set_new(reader->updated, id, json_true()) != 0) {
        return dir_out_of_memory(reader);
    }
    if (json_integer_value(json_object_get(file, "Expires")) <= reader->now_s) {
        return 0;
    }
    json_t *kept = json_pack("{s:s, s:s%}", "Status", status, "Output",
                             json_is_string(output) ? json_string_value(output) : "",
                             json_string_length(output));
    return json_object_set_new(reader->dir->statuses, id, kept) == 0 ? 0
                                                                     : dir_out_of_memory(reader);
}

static int dir_read_service(struct dir_reader *reader, const char *name, json_t *file)
{
    const char *id = consul_record_text(json_object_get(file, "Service"), "ID");
    const char *omission = consul_record_service_omission(file);
    int rc = dir_verify(reader, file, "service", id);
    if (rc != 0) {
        return rc;
    }
    if (json_object_get(reader->services, id) != NULL) {
        return dir_omit(reader, false, "file", name, "another file has the same service ID");
    }
    json_t *body = omission != NULL ? json_false() : consul_record_service(file);
    rc = omission != NULL ? dir_omit(reader, false, "service", id, omission)
                          : dir_add(reader, true, body, file);
    return rc != 0 || json_object_set(reader->services, id, body) == 0 ? rc
                                                                       : dir_out_of_memory(reader);
}

/* Returns the current status of a TTL check, or "" if it has expired. Until its first update, the
 * check has the status of its registration, which is when Consul wrote the file @name. */
static const char *dir_ttl_status(const struct dir_reader *reader, const char *name, json_t *file)
{
    const json_t *check = json_object_get(file, "Check");
    const char *id = consul_record_text(check, "CheckID");
    if (json_object_get(reader->updated, id) != NULL) {
        return consul_record_text(json_object_get(reader->dir->statuses, id), "Status");
    }
    const json_t *ttl_ns = json_object_get(json_object_get(file, "ChkType"), "TTL");
    const int64_t valid_from_s = reader->now_s - json_integer_value(ttl_ns) / 1000000000;
    const char *initial = consul_record_text(check, "Status");
    return !reader->has_damaged_state && dir_is_status(initial) &&
                   consul_files_modified_ns(reader->path, name) / 1000000000 > valid_from_s
               ? initial
               : "";
}

/* Returns a new definition, or NULL if memory is exhausted. */
static json_t *dir_define_check(const struct dir_reader *reader,
                                const char *name,
                                json_t *file,
                                bool embedded)
{
    json_t *definition = consul_record_check(file, embedded);
    const bool has_ttl = json_is_integer(json_object_get(definition, "TTL"));
    const char *status = has_ttl ? dir_ttl_status(reader, name, file) : "";
    if (status[0] != '\0' && json_object_set_new(definition, "Status", json_string(status)) != 0) {
        json_decref(definition);
        return NULL;
    }
    return definition;
}

/* Adds @definition, which may be NULL, to the body of @service or as a registration of its own. */
static int dir_add_check(struct dir_reader *reader,
                         json_t *service,
                         json_t *definition,
                         const json_t *file)
{
    if (service == NULL) {
        return dir_add(reader, false, definition, file);
    }
    return json_array_append_new(json_object_get(service, "Checks"), definition) == 0
               ? 0
               : dir_out_of_memory(reader);
}

static int dir_read_check(struct dir_reader *reader, const char *name, json_t *file)
{
    const json_t *check = json_object_get(file, "Check");
    const char *id = consul_record_text(check, "CheckID");
    const char *service_id = consul_record_text(check, "ServiceID");
    int damage = dir_verify(reader, file, "check", id);
    if (id[0] == '\0') {
        return damage;
    }
    if (json_object_get(reader->checks, id) != NULL) {
        return dir_omit(reader, false, "file", name, "another file has the same check ID");
    }
    if (json_object_set_new(reader->checks, id, json_true()) != 0) {
        return dir_out_of_memory(reader);
    }
    json_t *service = json_object_get(reader->services, service_id);
    const char *omission =
        json_is_false(service) ? "its service is skipped" : consul_record_check_omission(file);
    if (omission != NULL) {
        return dir_omit(reader, false, "check", id, omission);
    }
    if (!json_is_object(json_object_get(file, "ChkType")) && !consul_record_is_maintenance(id)) {
        damage = err_set(reader->e, E_CORRUPT, "it has no check definition");
    }
    if (damage == 0 && !consul_record_is_docker_check(file)) {
        return dir_add_check(reader, service, dir_define_check(reader, name, file, service != NULL),
                             file);
    }
    const int rc =
        dir_add_check(reader, service, consul_record_placeholder(id, service_id, service != NULL),
                      damage == 0 ? file : NULL);
    if (rc != 0 || damage != 0) {
        return rc != 0 ? rc : damage;
    }
    return dir_omit(reader, false, "check", id,
                    "Docker checks are not supported. It is critical until you register a script "
                    "check with this ID that runs `docker exec`");
}

static int dir_read_tokens(struct dir_reader *reader, const char *name, json_t *file)
{
    (void)name;
    for (void *at = json_object_iter(file); at != NULL; at = json_object_iter_next(file, at)) {
        if (!dir_is_token(json_object_iter_value(at))) {
            return err_set(reader->e, E_CORRUPT, "one of its tokens is malformed");
        }
    }
    reader->dir->tokens = json_incref(file);
    return 0;
}

/* ---- files ---- */

/* Records a damaged file, which does not stop the reader. Returns other errors unchanged. */
static int dir_tolerate(struct dir_reader *reader, const char *name, int rc)
{
    if (rc == E_NOTFOUND) {
        return 0;
    }
    if (rc != E_CORRUPT && rc != E_IO) {
        return rc;
    }
    reader->has_damaged_state |= slice_starts(slice_str(name), SLICE_LIT("checks/state/"));
    return dir_omit(reader, true, "file", name, reader->e->text);
}

static int dir_parse(struct dir_reader *reader, const char *name, struct slice text, dir_file_fn fn)
{
    reader->total_size += text.len;
    if (reader->total_size > TOTAL_SIZE_MAX) {
        return err_set(reader->e, E_TOOBIG,
                       "the registrations in %s are larger than 64 MiB. Import them in several "
                       "parts",
                       reader->path);
    }
    json_error_t fault; /* its text quotes the file, so it is never shown */
    json_t *file = json_loadb(text.p, text.len, JSON_ALLOW_NUL, &fault);
    if (file == NULL) {
        return err_set(reader->e, E_CORRUPT, "it is not valid JSON at byte %d", fault.position);
    }
    const int rc = json_is_object(file) ? fn(reader, name, file)
                                        : err_set(reader->e, E_CORRUPT, "it is not a JSON object");
    json_decref(file);
    return rc;
}

static int dir_read_file(struct dir_reader *reader, const char *name, dir_file_fn fn)
{
    if (consul_files_is_temporary(name)) {
        return dir_omit(reader, false, "file", name, "it is a temporary file that Consul left");
    }
    struct buf text = BUF_INIT;
    int rc = consul_files_load(reader->path, name, &text, reader->e);
    rc = rc == 0 ? dir_parse(reader, name, buf_slice(&text), fn) : rc;
    text_file_wipe(&text);
    return dir_tolerate(reader, name, rc);
}

static int dir_read_folder(struct dir_reader *reader, const char *folder, dir_file_fn fn)
{
    struct consul_listing listing;
    int rc = consul_files_list(reader->path, folder, &listing, reader->e);
    for (size_t i = 0; rc == 0 && i < listing.names.len; i++) {
        char name[2 * NAME_MAX];
        (void)snprintf(name, sizeof name, "%s/%s", folder, listing.names.items[i]); /* it fits */
        rc = dir_read_file(reader, name, fn);
    }
    consul_listing_fini(&listing);
    return rc;
}

static int dir_read_node_id(struct dir_reader *reader)
{
    struct buf text = BUF_INIT;
    int rc = consul_files_load(reader->path, "node-id", &text, reader->e);
    while (text.len > 0 && isspace((unsigned char)text.p[text.len - 1])) {
        text.len--;
    }
    if (rc == 0 && uuid_valid(buf_slice(&text))) {
        memcpy(reader->dir->node_id, text.p, UUID_LEN);
    } else if (rc == 0) {
        rc = err_set(reader->e, E_CORRUPT, "it does not contain a UUID");
    }
    buf_fini(&text);
    return dir_tolerate(reader, "node-id", rc);
}

/* ---- the directory ---- */

/* A check of a service that a configuration file defines comes last, as a separate request. */
static int dir_rank(const struct consul_registration *registration)
{
    if (registration->is_service) {
        return 1;
    }
    return json_object_get(registration->body, "ServiceID") == NULL ? 0 : 2;
}

static int dir_registration_order(const void *left, const void *right)
{
    const struct consul_registration *a = left;
    const struct consul_registration *b = right;
    return dir_rank(a) != dir_rank(b) ? dir_rank(a) - dir_rank(b) : strcmp(a->id, b->id);
}

static int dir_read_all(struct dir_reader *reader)
{
    if (reader->services == NULL || reader->checks == NULL || reader->updated == NULL ||
        reader->dir->statuses == NULL) {
        return dir_out_of_memory(reader);
    }
    int rc = consul_files_verify(reader->path, reader->e);
    rc = rc == 0 ? dir_read_node_id(reader) : rc;
    rc = rc == 0 ? dir_read_file(reader, "acl-tokens.json", dir_read_tokens) : rc;
    rc = rc == 0 ? dir_read_folder(reader, "checks/state", dir_read_state) : rc;
    rc = rc == 0 ? dir_read_folder(reader, "services", dir_read_service) : rc;
    return rc == 0 ? dir_read_folder(reader, "checks", dir_read_check) : rc;
}

int consul_dir_read(struct consul_dir *dir, const char *path, int64_t now_s, struct errmsg *e)
{
    *dir = (struct consul_dir){.statuses = json_object()};
    struct dir_reader reader = {.dir = dir,
                                .path = path,
                                .now_s = now_s,
                                .services = json_object(),
                                .checks = json_object(),
                                .updated = json_object(),
                                .e = e};
    const int rc = dir_read_all(&reader);
    json_decref(reader.services);
    json_decref(reader.checks);
    json_decref(reader.updated);
    if (dir->registrations.len > 0) {
        qsort(dir->registrations.items, dir->registrations.len, sizeof *dir->registrations.items,
              dir_registration_order);
    }
    return rc;
}

void consul_dir_fini(struct consul_dir *dir)
{
    for (size_t i = 0; i < dir->registrations.len; i++) {
        struct consul_registration *registration = &dir->registrations.items[i];
        json_decref(registration->body);
        explicit_bzero(registration->token, strlen(registration->token));
        free(registration->token);
    }
    for (size_t i = 0; i < dir->omissions.len; i++) {
        free(dir->omissions.items[i].subject);
        free(dir->omissions.items[i].reason);
    }
    vector_fini(&dir->registrations);
    vector_fini(&dir->omissions);
    json_decref(dir->statuses);
    json_decref(dir->tokens);
    *dir = (struct consul_dir){0};
}

struct consul_registration consul_registration_placeholder(
    const struct consul_registration *rejected)
{
    struct consul_registration placeholder = *rejected;
    placeholder.body =
        rejected->is_service
            ? NULL
            : consul_record_placeholder(rejected->id,
                                        consul_record_text(rejected->body, "ServiceID"), false);
    return placeholder;
}

const json_t *consul_registration_check(const struct consul_registration *registration,
                                        size_t index)
{
    if (registration->is_service) {
        return json_array_get(json_object_get(registration->body, "Checks"), index);
    }
    return index == 0 ? registration->body : NULL;
}
