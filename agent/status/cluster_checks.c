/* The problems of the servers, and of a client agent's connection to them. Replication finds most
 * of them when it builds the view, because readiness depends on them. */
#include "agent/status/checks.h"

#include <ctype.h>
#include <stdio.h>

#include "registry/feature.h"

enum { DISCONNECTED_MS = 3000 }; /* longer than an election, or a move to another server */

/* Returns true if the live servers run different releases. */
static bool status_check_releases(const struct reg_cluster_view *view)
{
    const struct reg_server *first = NULL;
    for (const struct reg_server *s = view->servers; s < view->servers + view->n; s++) {
        if (s->status != REG_SERVER_ALIVE || s->feature_version == 0) {
            continue;
        }
        first = first != NULL ? first : s;
        if (s->feature_version != first->feature_version ||
            strcmp(s->release, first->release) != 0) {
            problem_report(FROM_CLUSTER_VIEW, CONDITION_MIXED_RELEASES, SLICE_LIT(""),
                           "The servers run different releases: %s has %s (feature version %u), "
                           "and %s has %s (%u)",
                           first->name, first->release, first->feature_version, s->name, s->release,
                           s->feature_version);
            return true;
        }
    }
    return false;
}

static void status_report_finalization(const struct reg_cluster_view *view)
{
    const struct slice none = SLICE_LIT("");
    if (view->not_finalizable[0] != '\0') {
        problem_report(FROM_CLUSTER_VIEW, CONDITION_UPGRADE_PENDING, none,
                       "The upgrade cannot be finalized, so new features are off: %s",
                       view->not_finalizable);
    } else if (view->finalize_wait_s == REG_FINALIZE_NEVER) {
        problem_report(FROM_CLUSTER_VIEW, CONDITION_UPGRADE_PENDING, none,
                       "The upgrade is not finalized, so new features are off");
    } else {
        problem_report(FROM_CLUSTER_VIEW, CONDITION_UPGRADE_PENDING, none,
                       "The upgrade is finalized automatically in %s, and a rollback is then "
                       "impossible",
                       status_duration(view->finalize_wait_s).text);
    }
}

static void status_report_view_problem(const struct reg_cluster_view *view,
                                       const struct reg_view_problem *found)
{
    struct problem problem = {.condition = found->condition, .source = FROM_CLUSTER_VIEW};
    const char *hint = view->no_leader_hint;
    char cause[sizeof found->cause + sizeof found->detail + 2];
    (void)snprintf(cause, sizeof cause, "%s%s%s", found->cause,
                   found->detail[0] != '\0' ? ". " : "", found->detail); /* it fits */
    problem_copy_text(problem.subject, sizeof problem.subject, slice_str(found->subject));
    problem_copy_text(problem.cause, sizeof problem.cause, slice_str(cause));
    if (found->condition == CONDITION_NO_LEADER && hint[0] != '\0') {
        (void)snprintf(problem.next_step, sizeof problem.next_step, "%c%.250s.", toupper(hint[0]),
                       hint + 1); /* it fits */
    }
    problem_add(&problem);
}

void status_check_servers(const struct status_options *options, const struct reg_cluster_view *view)
{
    for (unsigned i = 0; i < view->n_problems; i++) {
        status_report_view_problem(view, &view->problems[i]);
    }
    /* A server exits when its disk is full, and its peers then see only a refused connection. */
    for (const struct reg_server *s = view->servers; s < view->servers + view->n; s++) {
        if (s->status == REG_SERVER_FAILED && s->configured && s->disk_low) {
            problem_report(FROM_CLUSTER_VIEW, CONDITION_DISK_FULL, slice_str(s->name),
                           "The disk was nearly full when a server failed: %s (%s)", s->name,
                           s->address);
        }
    }
    /* A stalled server does not update its view. */
    const struct reg_contact contact = reg_proposer_status(options->proposer).contact;
    if (contact.state != REG_CONTACT_OK && contact.cause == REG_CAUSE_STALLED) {
        problem_report(FROM_CLUSTER_VIEW, CONDITION_VOTER_UNHEALTHY,
                       slice_str(options->stats->config->node_name), "%s",
                       reg_contact_text(contact.cause));
    }
    if (!status_check_releases(view) &&
        feature_upgrade_is_pending(reg_feature_version(options->stats->store))) {
        status_report_finalization(view);
    }
}

void status_check_connection(const struct status_options *options)
{
    if (cluster_client_info(options->stats->client).disconnected_ms > DISCONNECTED_MS) {
        struct reg_client *client = cluster_client_port(options->stats->client);
        struct errmsg why = {""};
        client->explain(client, &why);
        problem_report(FROM_CLUSTER_VIEW, CONDITION_AGENT_DISCONNECTED, SLICE_LIT(""),
                       "This client agent serves cached results, which may be out of date: %s",
                       why.text);
    }
}
