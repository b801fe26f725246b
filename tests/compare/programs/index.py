"""The troubles of all programs, by name."""

from tests.compare.programs import calls, listeners, pools, processes, services, shop, slow_links

TROUBLES = {
    trouble.name: trouble
    for program in (shop, calls, services, listeners, slow_links, pools, processes)
    for trouble in program.TROUBLES
}
