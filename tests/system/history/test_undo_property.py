"""After random changes, an undo gives exactly the state that ?at= shows, or changes nothing."""

from tests.system.console.helpers import LARGE_HISTORY
from tests.system.history.undo_model import Workload


def test_undo_is_exact_or_refused(server, seed):
    counts = Workload(server(config=LARGE_HISTORY), seed, large_size=2500).run(undos=40)
    print(f"seed {seed}: {counts}")
