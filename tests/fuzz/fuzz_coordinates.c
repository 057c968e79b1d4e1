/* A survey from a server: the decoder rejects it, or the solver returns only valid coordinates. */
#include <assert.h>
#include <stdint.h>

#include "cluster/coordinates.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct coordinate_survey survey;
    struct reg_coord solved;
    struct buf encoded = BUF_INIT;
    if (coordinate_survey_decode(slice_of((const char *)data, size), &survey) != 0) {
        return 0;
    }
    for (unsigned i = 0; i < survey.n_landmarks; i++) {
        survey.landmarks[i].rtt_s = survey.landmarks[i].port / 1e6;
    }
    if (coordinate_solve(&survey, survey.incomplete ? COORDINATE_SERVER : COORDINATE_CLIENT,
                         &solved)) {
        assert(reg_coord_valid(&solved));
        assert(coordinate_has_moved(&survey, &solved) || survey.has_stored);
    }
    coordinate_survey_encode(&encoded, &survey);
    const int rc = coordinate_survey_decode(buf_slice(&encoded), &survey);
    assert(rc == 0);
    buf_fini(&encoded);
    return 0;
}
