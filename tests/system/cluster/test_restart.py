"""Acknowledged writes survive a restart and the loss of a leader."""


def test_key_survives_a_restart(server, seed):
    node = server(acl=True)
    node.put("/v1/kv/seed", str(seed))
    node.restart()
    assert node.cli("kv", "get", "seed").stdout.split() == [b"%d" % seed]


def test_key_survives_the_loss_of_the_leader(cluster, seed):
    nodes = cluster()
    leader = nodes.leader()
    leader.put("/v1/kv/seed", str(seed))
    leader.kill()
    assert nodes.leader().get("/v1/kv/seed?raw") == seed
