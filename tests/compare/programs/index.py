"""The troubles of all programs, by name."""

from tests.compare.programs import listeners, pools, processes, services, shop

TROUBLES = {
    trouble.name: trouble
    for program in (shop, services, listeners, pools, processes)
    for trouble in program.TROUBLES
}
