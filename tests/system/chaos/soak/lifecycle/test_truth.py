"""The model of the lifecycle test reports wrong lookups, and only those."""

import pytest

from tests.system.chaos.soak.lifecycle.truth import (
    AGREEMENT_S,
    MARGIN_S,
    Cause,
    Endpoint,
    Omission,
    Preference,
    Truth,
    View,
    Wrong,
)

VIEW, OTHER_VIEW = View("DNS", "agent"), View("HTTP", "server")
WEB = Endpoint("dc1", "web", "192.0.2.1:80")
LOCAL = WEB._replace(address="192.0.2.9:80")
DELAY_S = 2
LIMIT_S = DELAY_S + MARGIN_S


class Model:
    """An instance that starts to serve at the time 0."""

    def __init__(self):
        self.now, self.problems, self.cause = 0, [], Cause("start", "again", started=0)
        self.truth = Truth(self.problems.append, lambda: self.now)
        self.truth.record([WEB], True, self.cause, DELAY_S)

    def look_up(self, now, addresses, view=VIEW):
        self.now = now
        self.truth.observe(view, WEB.dc, WEB.service, now, addresses)


@pytest.fixture
def model():
    return Model()


def test_delay_within_the_limit_is_measured_until_the_first_right_result(model):
    model.look_up(1, set())
    assert not model.truth.has_spread(model.cause)
    model.look_up(2, {WEB.address})
    assert model.truth.has_spread(model.cause)
    assert (model.problems, model.cause.wrong_s) == ([], 2)


@pytest.mark.parametrize(
    ("addresses", "text"),
    [(set(), "lacks"), ({WEB.address, "192.0.2.2:80"}, "lists"), ("SERVFAIL", "fails")],
)
def test_wrong_result_after_the_limit_is_reported_once(model, addresses, text):
    model.look_up(LIMIT_S + 1, addresses)
    model.look_up(LIMIT_S + 2, addresses)
    assert [text in problem for problem in model.problems] == [True]


def test_lookup_that_began_before_a_change_is_not_judged(model):
    model.now = 100
    model.truth.record([WEB], False, model.cause)
    model.truth.observe(VIEW, WEB.dc, WEB.service, 99, {WEB.address})
    assert (model.problems, model.cause.wrong_s) == ([], 0)


def test_excuse_ends_and_is_charged_to_its_own_cause(model):
    fault = Cause("fault", "stops", started=1)
    with model.truth.excuse(fault, lambda mismatch: mismatch.wrong is Wrong.LATE, 0):
        for now in range(1, 51):
            model.look_up(now, set())
    assert model.problems == []
    model.look_up(51 + MARGIN_S, set())
    assert len(model.problems) == 1
    model.look_up(60, {WEB.address})
    assert (model.cause.wrong_s, fault.wrong_s) == (0, 50)


def test_excuse_for_delays_does_not_cover_a_lost_instance(model):
    model.look_up(1, {WEB.address})
    with model.truth.excuse(model.cause, lambda mismatch: mismatch.wrong is Wrong.LATE, 0):
        model.look_up(50, set())
    assert len(model.problems) == 1


@pytest.mark.parametrize(("view", "is_omitted"), [(VIEW, True), (OTHER_VIEW, False)])
def test_omission_applies_to_its_callers_until_it_ends(model, view, is_omitted):
    omission = Omission({WEB[:2]}, lambda view, _: view == VIEW)
    model.truth.omit(omission, True, model.cause, DELAY_S)
    model.look_up(LIMIT_S + 1, {WEB.address}, view)
    assert len(model.problems) == is_omitted
    model.truth.omit(omission, False, model.cause, DELAY_S)
    model.look_up(2 * LIMIT_S + 2, {WEB.address}, view)
    assert len(model.problems) == is_omitted
    model.look_up(2 * LIMIT_S + 3, set(), view)
    assert len(model.problems) == is_omitted + 1


@pytest.mark.parametrize(("local_serves", "right"), [(True, LOCAL), (False, WEB)])
def test_preference_omits_only_while_a_preferred_instance_serves(model, local_serves, right):
    preference = Preference({WEB[:2]}, lambda _, endpoint: endpoint == WEB, lambda _: [LOCAL])
    model.truth.omit(preference, True, model.cause)
    model.truth.record([LOCAL], local_serves, model.cause)
    model.look_up(LIMIT_S + 1, {right.address})
    assert model.problems == []
    model.look_up(LIMIT_S + 2, {right.address} ^ {WEB.address})
    assert [WEB.address in problem for problem in model.problems] == [True]


@pytest.mark.parametrize(
    ("other_result", "duration_s", "is_reported"),
    [({WEB.address}, 60, False), (set(), AGREEMENT_S, False), (set(), AGREEMENT_S + 3, True)],
)
def test_callers_must_agree_where_both_results_are_allowed(
    model, other_result, duration_s, is_reported
):
    model.truth.record([WEB], None, model.cause)
    for now in range(1, int(duration_s) + 1):
        model.look_up(now, {WEB.address})
        model.look_up(now, other_result, OTHER_VIEW)
    assert ["disagree" in problem for problem in model.problems] == [True] * is_reported


def test_caller_with_an_excused_delay_need_not_agree(model):
    model.truth.record([WEB], None, model.cause)
    with model.truth.excuse(model.cause, lambda mismatch: mismatch.view == VIEW, 0):
        for now in range(1, 60):
            model.look_up(now, {WEB.address})
            model.look_up(now, set(), OTHER_VIEW)
    assert model.problems == []
