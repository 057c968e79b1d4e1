"""The threshold of token purges. See thresholds.md."""

from concurrent.futures import ThreadPoolExecutor

import pytest

pytestmark = pytest.mark.long

PURGE_TOKEN_VERSIONS = 10_000


def test_purge_erases_the_description_in_every_version_of_a_token(server):
    main = server(acl=True)
    for name in "ab":
        main.put("/v1/acl/policy", {"Name": name})
    created = main.put("/v1/acl/token", {"Description": "alice", "Policies": [{"Name": "a"}]})
    path = f"/v1/acl/token/{created['AccessorID']}"

    def update(n):
        return main.put(path, {"Description": f"alice {n}", "Policies": [{"Name": "ab"[n % 2]}]})

    def read(index):
        token = main.get(f"{path}?at={index}")
        return token["Description"], token["Policies"]

    with ThreadPoolExecutor(32) as pool:
        versions = pool.map(update, range(PURGE_TOKEN_VERSIONS + 50))
        last = max(token["ModifyIndex"] for token in versions)
    indexes = list(range(created["ModifyIndex"], last + 1))
    assert len(indexes) > PURGE_TOKEN_VERSIONS
    before = {index: read(index) for index in indexes[:70] + indexes[70::200] + indexes[-20:]}
    assert all(description.startswith("alice") for description, _ in before.values())

    main.delete(path)
    main.delete(path.replace("acl/token", "x/who"))
    for index, (_, policies) in before.items():
        assert read(index) == ("", policies), f"index {index}"
