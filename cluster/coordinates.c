/* The model is Vivaldi's (Dabek et al., 2004): a point in space, plus a height for the access link.
 * A spring with the length of the round-trip time connects the node to each landmark. Vivaldi
 * relaxes one spring for each gossip message. Measurements are rare here, so the solver relaxes all
 * springs together until they rest.
 *
 * Servers span the space and have no height. A client agent stays between the servers, and its
 * height takes the remaining delay. Two distant agents therefore never appear close by accident. */
#include "cluster/coordinates.h"

#include <math.h>
#include <string.h>

#include "base/codec.h"

enum { RELAXATIONS = 500 };

static const double HEIGHT_MIN_S = 1e-5; /* as in Consul */
static const double NOISE_S = 0.0005;
static const double MOVE_MIN = 0.1;  /* relative change of an estimate */
static const double ERROR_MAX = 1.5; /* as in Consul */

/* ---- encoding ---- */

NESTABLE(reg_coord);

/* NOLINTBEGIN(bugprone-macro-parentheses): the argument is the name of a member */
#define COORDINATE(member)                                               \
    (NESTED(reg_coord, member), DEFAULT(member.node, slice_of(NULL, 0)), \
     DEFAULT(member.segment, slice_of(NULL, 0)), CHECK(reg_coord_valid(&m->member)))
/* NOLINTEND(bugprone-macro-parentheses) */

FIELDS(landmark, TEXT(host), CHECK(m->host[0] != '\0'), U16(port), COORDINATE(coordinate));

CODEC(coordinate_survey,
      E_PROTO,
      ALLOW_TRAILING,
      CLEAR(),
      BOOL(incomplete),
      BOOL(has_stored),
      WHEN(m->has_stored, COORDINATE(stored)),
      ENUM8(n_landmarks),
      EACH(landmark, landmarks, n_landmarks));

/* ---- the solver ---- */

struct spring {
    const struct reg_coord *end;
    double rtt_s;
    double weight; /* the weights of all springs add up to 1 */
};

struct springs {
    struct spring all[LANDMARKS_MAX];
    unsigned count;
};

/* Near landmarks weigh more, because their estimates decide the order of ?near=. */
static void springs_attach(struct springs *springs, const struct coordinate_survey *survey)
{
    double total = 0;
    springs->count = 0;
    for (unsigned i = 0; i < survey->n_landmarks; i++) {
        const struct landmark *landmark = &survey->landmarks[i];
        if (landmark->rtt_s > 0) {
            const double weight = 1 / (landmark->rtt_s + NOISE_S);
            springs->all[springs->count++] =
                (struct spring){&landmark->coordinate, landmark->rtt_s, weight};
            total += weight;
        }
    }
    for (unsigned i = 0; i < springs->count; i++) {
        springs->all[i].weight /= total;
    }
}

/* Returns the distance between two points, without their heights. */
static double point_distance(const struct reg_coord *a, const struct reg_coord *b)
{
    double sum = 0;
    for (int d = 0; d < REG_COORD_DIMENSIONS; d++) {
        sum += (a->vec[d] - b->vec[d]) * (a->vec[d] - b->vec[d]);
    }
    return sqrt(sum);
}

static struct reg_coord springs_center(const struct springs *springs)
{
    struct reg_coord center = {.height = HEIGHT_MIN_S};
    for (unsigned i = 0; i < springs->count; i++) {
        for (int d = 0; d < REG_COORD_DIMENSIONS; d++) {
            center.vec[d] += springs->all[i].weight * springs->all[i].end->vec[d];
        }
    }
    return center;
}

/* Moves the point of @node to the mean of the points at which each spring would rest. */
static void springs_relax_point(const struct springs *springs, struct reg_coord *node)
{
    double next[REG_COORD_DIMENSIONS] = {0};
    for (unsigned i = 0; i < springs->count; i++) {
        const struct spring *spring = &springs->all[i];
        const double distance = point_distance(node, spring->end);
        const double length = fmax(spring->rtt_s - node->height - spring->end->height, 0);
        const double scale = distance > 0 ? length / distance : 0;
        for (int d = 0; d < REG_COORD_DIMENSIONS; d++) {
            const double end = spring->end->vec[d];
            next[d] += spring->weight * (end + scale * (node->vec[d] - end));
        }
    }
    memcpy(node->vec, next, sizeof next);
}

static void springs_relax_height(const struct springs *springs, struct reg_coord *node)
{
    double height = 0;
    for (unsigned i = 0; i < springs->count; i++) {
        const struct spring *spring = &springs->all[i];
        height += spring->weight *
                  (spring->rtt_s - spring->end->height - point_distance(node, spring->end));
    }
    node->height = fmax(height, HEIGHT_MIN_S);
}

/* Returns the mean relative error of the estimates. */
static double springs_error(const struct springs *springs, const struct reg_coord *node)
{
    double sum = 0;
    for (unsigned i = 0; i < springs->count; i++) {
        const struct spring *spring = &springs->all[i];
        sum += fabs(reg_coord_distance(node, spring->end) - spring->rtt_s) / spring->rtt_s;
    }
    return fmin(sum / springs->count, ERROR_MAX);
}

static struct reg_coord solve_server(const struct springs *springs,
                                     const struct coordinate_survey *survey)
{
    struct reg_coord node = springs_center(springs);
    /* A server that moves stays close to its old point, so other estimates remain valid. */
    if (survey->has_stored && point_distance(&survey->stored, &node) < 1) {
        memcpy(node.vec, survey->stored.vec, sizeof node.vec);
    }
    /* Springs cannot pull a point off the line or plane of their ends, so it starts beside it. */
    node.vec[(springs->count - 1) % REG_COORD_DIMENSIONS] += springs->all[0].rtt_s * MOVE_MIN;
    for (int i = 0; i < RELAXATIONS; i++) {
        springs_relax_point(springs, &node);
    }
    return node;
}

static struct reg_coord solve_client(const struct springs *springs)
{
    const struct reg_coord center = springs_center(springs);
    double radius = 0;
    for (unsigned i = 0; i < springs->count; i++) {
        radius = fmax(radius, point_distance(&center, springs->all[i].end));
    }
    struct reg_coord node = center;
    for (int i = 0; i < RELAXATIONS; i++) {
        springs_relax_height(springs, &node);
        springs_relax_point(springs, &node);
        const double distance = point_distance(&node, &center);
        for (int d = 0; distance > radius && d < REG_COORD_DIMENSIONS; d++) {
            node.vec[d] = center.vec[d] + (node.vec[d] - center.vec[d]) * radius / distance;
        }
    }
    return node;
}

bool coordinate_solve(const struct coordinate_survey *survey,
                      enum coordinate_role role,
                      struct reg_coord *out)
{
    struct springs springs;
    springs_attach(&springs, survey);
    if (springs.count == 0) {
        reg_coord_origin(out);
        return role == COORDINATE_SERVER && survey->n_landmarks == 0;
    }
    *out = role == COORDINATE_SERVER ? solve_server(&springs, survey) : solve_client(&springs);
    out->error = springs_error(&springs, out);
    return reg_coord_valid(out); /* coordinate/update can store numbers that overflow */
}

bool coordinate_has_moved(const struct coordinate_survey *survey, const struct reg_coord *solved)
{
    if (!survey->has_stored) {
        return true;
    }
    for (unsigned i = 0; i < survey->n_landmarks; i++) {
        const struct landmark *landmark = &survey->landmarks[i];
        const double before = reg_coord_distance(&survey->stored, &landmark->coordinate);
        const double after = reg_coord_distance(solved, &landmark->coordinate);
        const double tolerance = fmax(MOVE_MIN * fmin(before, after), NOISE_S);
        if (landmark->rtt_s > 0 && fabs(after - before) > tolerance) {
            return true;
        }
    }
    return false;
}
