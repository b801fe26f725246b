"""What a change of tags waits for, in virtual time."""

import gossip.sim
from tests.virtual.programs import pool


@gossip.sim.test(seeds=2)
async def test_a_node_that_is_cut_off_changes_its_tags_and_members_get_them_later(world):
    other, changer = await pool(world, 2)
    world.partition([other], [changer])
    await changer.node.update_tags(role="web", timeout=3)
    assert other.node.member("web-1").tags == {}
    world.heal()
    await world.until(lambda: other.node.member("web-1").tags == {"role": "web"}, within=90)
