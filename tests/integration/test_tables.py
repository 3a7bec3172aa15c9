"""The table of enrolled peers in each store: sharing, the store's tools, and the format version."""
import os

import lib
from postgres import with_servers


@with_servers
def test_registry_on_postgres(world, start):
    suite = os.path.join(os.environ["TF_BUILD"], "tests", "unit", "test_fleet_registry_postgres")
    world.programs.append(lib.Program([suite], env={**world.env, "TF_POSTGRES_URL": start("fsync = off").url}))
    assert world.programs[-1].wait() == 0, world.programs[-1].out.text()


lib.main(globals())
