/* The server that an agent asks starts first. The others start when they see a coordinate in a
 * catalog with client agents.
 *
 * Servers that place themselves at the same time would ignore each other. A server without a
 * coordinate therefore waits for the servers that precede it by name. If none has a coordinate yet,
 * the asked server goes first, because its coordinate starts the others. */
#include "cluster/server/server_coordinates.h"

#include <assert.h>
#include <stdlib.h>

/* Reads the coordinate of @node in the default segment. */
static bool survey_find_coordinate(struct reg_reader *reader,
                                   struct slice node,
                                   struct reg_coord *out)
{
    struct reg_coord_set set;
    reg_coord_set_read(reader, node, &set);
    for (unsigned i = 0; i < set.n; i++) {
        if (set.coords[i].segment.len == 0) {
            *out = set.coords[i];
            out->node = slice_of(NULL, 0);
            out->segment = slice_of(NULL, 0);
            return true;
        }
    }
    return false;
}

/* Fills @out for @node, which is a client agent or this server. */
static void survey_read(struct reg_reader *reader,
                        const struct reg_cluster_view *view,
                        struct slice node,
                        struct coordinate_survey *out)
{
    bool precedes = true; /* the view is sorted by name */
    memset(out, 0, sizeof *out);
    reg_read_begin(reader);
    out->has_stored = survey_find_coordinate(reader, node, &out->stored);
    for (unsigned i = 0; i < view->n && out->n_landmarks < LANDMARKS_MAX; i++) {
        const struct reg_server *server = &view->servers[i];
        struct landmark *landmark = &out->landmarks[out->n_landmarks];
        if (slice_ieq(slice_str(server->name), node)) {
            precedes = precedes && !server->self;
        } else if (server->status != REG_SERVER_ALIVE || server->host[0] == '\0') {
            continue;
        } else if (survey_find_coordinate(reader, slice_str(server->name), &landmark->coordinate)) {
            static_assert(sizeof landmark->host == sizeof server->host, "an address fits");
            memcpy(landmark->host, server->host, sizeof landmark->host);
            landmark->port = server->port;
            out->n_landmarks++;
        } else if (precedes) {
            out->incomplete = true;
        }
    }
    reg_read_end(reader);
}

static bool server_coordinates_has_agents(const struct server_coordinates *coordinates)
{
    struct reg_reader *reader = coordinates->options.reader;
    struct reg_members *members = coordinates->options.members;
    struct reg_iter nodes;
    struct reg_node node;
    bool found = false;
    if (!members->in_use(members)) {
        return false;
    }
    reg_read_begin(reader);
    reg_nodes(reader, &nodes);
    while (!found && reg_nodes_next(&nodes, &node)) {
        found = reg_node_is_client_agent(reader, node.name);
    }
    reg_iter_end(&nodes);
    reg_read_end(reader);
    return found;
}

static int server_coordinates_read_own(struct coordinate_driver *driver)
{
    struct server_coordinates *coordinates =
        container_of(driver, struct server_coordinates, driver);
    const struct server_coordinates_options *options = &coordinates->options;
    struct coordinate_survey survey;
    if (!options->read_barrier->filled(options->read_barrier)) {
        return E_AGAIN;
    }
    struct reg_cluster_view *view = malloc(sizeof *view);
    if (view == NULL) {
        return E_NOMEM;
    }
    options->cluster->view(options->cluster, view);
    survey_read(options->reader, view, slice_str(options->node), &survey);
    free(view);
    const bool has_begun = survey.has_stored || survey.n_landmarks > 0;
    if (!coordinates->wanted && !(has_begun && server_coordinates_has_agents(coordinates))) {
        return E_AGAIN;
    }
    coordinates->wanted = true;
    survey.incomplete = survey.incomplete && has_begun;
    coordinate_driver_on_survey(driver, &survey);
    return 0;
}

static void server_coordinates_on_applied(struct reg_reply *reply)
{
    struct server_coordinates *coordinates =
        container_of(reply, struct server_coordinates, proposal.reply);
    struct reg_proposal *proposal = &coordinates->proposal;
    const bool stored = proposal->status == 0 && proposal->result.ok;
    buf_fini(&proposal->cmd);
    coordinates->proposing = false;
    coordinate_driver_on_stored(&coordinates->driver, stored);
}

static int server_coordinates_propose(struct coordinate_driver *driver,
                                      const struct reg_coord *coordinate)
{
    struct server_coordinates *coordinates =
        container_of(driver, struct server_coordinates, driver);
    struct reg_proposer *proposer = coordinates->options.proposer;
    struct reg_proposal *proposal = &coordinates->proposal;
    struct reg_coord own = *coordinate;
    own.node = slice_str(coordinates->options.node);
    *proposal = (struct reg_proposal){
        .reply = {.to = coordinates->options.replies, .done = server_coordinates_on_applied}};
    reg_command_coord(&proposal->cmd, &own);
    const int rc = buf_ok(&proposal->cmd) ? proposer->propose(proposer, proposal) : E_NOMEM;
    if (rc != 0) {
        buf_fini(&proposal->cmd);
    }
    coordinates->proposing = rc == 0;
    return rc;
}

static void server_coordinates_on_change(struct reg_sub *sub)
{
    coordinate_driver_check(&container_of(sub, struct server_coordinates, changes)->driver);
}

int server_coordinates_start(struct server_coordinates *coordinates,
                             const struct server_coordinates_options *options)
{
    static const struct coordinate_catalog catalog = {.survey = server_coordinates_read_own,
                                                      .store = server_coordinates_propose};
    coordinates->options = *options;
    coordinates->changes.touched = server_coordinates_on_change;
    list_init(&coordinates->changes.link);
    const int rc = reg_watch_add(reg_reader_watch(options->reader), &coordinates->changes,
                                 REG_W_COORDS, slice_of(NULL, 0));
    if (rc != 0) {
        return rc;
    }
    coordinates->running = true;
    coordinate_driver_init(&coordinates->driver, options->loop, COORDINATE_SERVER, &catalog);
    coordinate_driver_check(&coordinates->driver);
    return 0;
}

void server_coordinates_stop(struct server_coordinates *coordinates)
{
    if (coordinates->running) {
        coordinates->running = false;
        reg_watch_remove(reg_reader_watch(coordinates->options.reader), &coordinates->changes);
        coordinate_driver_close(&coordinates->driver);
    }
}

bool server_coordinates_is_idle(const struct server_coordinates *coordinates)
{
    return !coordinates->proposing;
}

int server_coordinates_survey(struct server_coordinates *coordinates,
                              const struct reg_cluster_view *view,
                              struct slice node,
                              struct buf *out)
{
    struct coordinate_survey survey;
    if (!coordinates->running) {
        return E_UNSUPPORTED;
    }
    if (!coordinates->wanted) {
        coordinates->wanted = true;
        coordinate_driver_check(&coordinates->driver);
    }
    survey_read(coordinates->options.reader, view, node, &survey);
    coordinate_survey_encode(out, &survey);
    return 0;
}
