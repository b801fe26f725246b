/* Callgrind's requests, for ctypes. A program runs ten times as fast while it is not instrumented. */
#include <valgrind/callgrind.h>

void start(void) { CALLGRIND_START_INSTRUMENTATION; }

void dump(void) { CALLGRIND_DUMP_STATS; }

void stop(void) { CALLGRIND_STOP_INSTRUMENTATION; }
