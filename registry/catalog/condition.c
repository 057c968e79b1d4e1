/* One walk over the checks of the node, one over those of the instance; the worse one is kept. */
#include "registry/catalog/condition.h"

#include "registry/catalog/maintenance.h"
#include "registry/core/history_read.h"

enum { LINE_MAX_BYTES = 240 };

static const char *const names[REG_STATES] = {
    [REG_IS_PASSING] = "passing",   [REG_IS_WARNING] = "warning",
    [REG_IS_CRITICAL] = "critical", [REG_IS_MAINTAINED] = "maintenance",
    [REG_IS_AWAY] = "away",
};

const char *reg_state_name(enum reg_state s)
{
    return names[s];
}

enum reg_state reg_state_of_check(const struct reg_check *c)
{
    const enum reg_status status = reg_status_of(c->status);
    if (status == REG_PASSING) {
        return REG_IS_PASSING;
    }
    if (reg_is_maintenance(c)) {
        return REG_IS_MAINTAINED;
    }
    if (status == REG_WARNING) {
        return REG_IS_WARNING;
    }
    return slice_is(c->check_id, "serfHealth") ? REG_IS_AWAY : REG_IS_CRITICAL;
}

static bool is_blank(char c)
{
    return (unsigned char)c <= ' ';
}

/* Its first line that is not blank, trimmed. */
static struct slice first_line(struct slice s)
{
    while (s.len > 0 && is_blank(s.p[0])) {
        s = slice_of(s.p + 1, s.len - 1);
    }
    size_t n = 0;
    while (n < s.len && n < LINE_MAX_BYTES && s.p[n] != '\n' && s.p[n] != '\r') {
        n++;
    }
    while (n < s.len && n > 0 && ((unsigned char)s.p[n] & 0xC0) == 0x80) { /* within a character */
        n--;
    }
    while (n > 0 && is_blank(s.p[n - 1])) {
        n--;
    }
    return slice_of(s.p, n);
}

static struct slice without_end(struct slice s, struct slice end)
{
    const bool has = s.len >= end.len && memcmp(s.p + s.len - end.len, end.p, end.len) == 0;
    return slice_of(s.p, has ? s.len - end.len : s.len);
}

/* Our probes begin with whom they have asked: "HTTP GET http://10.0.0.7:80/ready: 503 ...". That is
 * known where a line of it is shown, and would leave no room for the rest. */
static struct slice without_target(struct slice line)
{
    static const struct slice tcp = {"TCP connect ", 12};
    bool asked = slice_starts(line, tcp);
    const bool http = slice_starts(line, SLICE_LIT("HTTP "));
    for (size_t i = 0; (http || asked) && i + 2 < line.len; i++) {
        asked = asked || slice_starts(slice_of(line.p + i, line.len - i), SLICE_LIT("://"));
        if (asked && line.p[i] == ':' && line.p[i + 1] == ' ') {
            return without_end(slice_of(line.p + i + 2, line.len - i - 2), SLICE_LIT(" Output:"));
        }
    }
    return line;
}

bool reg_check_has_not_run(const struct reg_check *c)
{
    return c->type.len > 0 && c->output.len == 0 && reg_state_of_check(c) == REG_IS_CRITICAL &&
           reg_since_of(c).index == c->create_index;
}

struct slice reg_check_line(const struct reg_check *c)
{
    if (reg_check_has_not_run(c)) {
        /* A script that fails silently leaves the record unchanged. */
        return slice_is(c->type, "script") ? SLICE_LIT("no result yet, or failed without output")
                                           : SLICE_LIT("no result yet");
    }
    const struct slice said = without_target(first_line(c->output));
    const struct slice noted = first_line(c->notes);
    const struct slice best = reg_is_maintenance(c) && noted.len > 0 ? noted : said;
    return best.len > 0 ? best : noted.len > 0 ? noted : first_line(c->name);
}

/* Does a check that says @s since the change @since decide, rather than what did before? */
static bool outweighs(uint64_t since, enum reg_state s, const struct reg_condition *now)
{
    if (!now->checked || s != now->state) {
        return !now->checked || s > now->state;
    }
    return s == REG_IS_PASSING ? since > now->index : since < now->index;
}

static void weigh(struct reg_iter *it, struct reg_condition *out)
{
    struct reg_check c;
    while (reg_checks_next(it, &c)) {
        const enum reg_state s = reg_state_of_check(&c);
        const struct reg_since since = reg_since_of(&c);
        const uint64_t index = since.index != 0 ? since.index : c.modify_index;
        /* An operator's reason says more than the drain of a program. */
        const bool is_one_a_drain =
            s == REG_IS_MAINTAINED && out->state == s && reg_is_drain(&c) != reg_is_drain(&out->by);
        if (is_one_a_drain ? !reg_is_drain(&c) : outweighs(index, s, out)) {
            out->state = s;
            out->by = c;
            out->checked = true;
            out->index = index;
            out->since_ms = since.ms;
        }
    }
    reg_iter_end(it);
}

void reg_condition(struct reg_reader *rd, const struct reg_service *s, struct reg_condition *out)
{
    struct reg_iter it;
    *out = (struct reg_condition){.state = REG_IS_PASSING, .index = s->create_index};
    reg_host_checks(rd, &it, s);
    weigh(&it, out);
    reg_instance_checks(rd, &it, s->node, s->id);
    weigh(&it, out);
    if (out->index < s->create_index) { /* a node check that is older than the instance */
        out->index = s->create_index;
        out->since_ms = 0;
    }
    if (out->state != REG_IS_PASSING) {
        out->why = reg_check_line(&out->by);
    }
}

void reg_node_condition(struct reg_reader *rd, struct slice node, struct reg_condition *out)
{
    struct reg_iter it;
    *out = (struct reg_condition){.state = REG_IS_PASSING};
    reg_instance_checks(rd, &it, node, slice_of(NULL, 0));
    weigh(&it, out);
    if (out->state != REG_IS_PASSING) {
        out->why = reg_check_line(&out->by);
    }
}

int64_t reg_condition_since(struct reg_reader *rd, const struct reg_condition *c)
{
    return c->since_ms != 0 ? c->since_ms : reg_time_of(rd, c->index);
}
