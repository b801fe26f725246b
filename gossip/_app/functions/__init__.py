"""Remote functions: `App.function`.

A call that need not wait passes through one native object on each side (_native/calling). Python
continues from the same object if the call waits or fails, so each rule exists on both paths:

    step    without a wait                              otherwise
    send    `Function._await`, `Outgoing.send_now`      `Calls.call`
    admit   `Server.on_request`, `Run.begin_now`        `Admission.admit`
    run     `Executor._run`; a plain function           with a store, inside `StoredGroup.run`
            needs no task
    reply   `Run.end`, `Outgoing.receive`               `responses.result_of`

    function.py         the public class
    spec.py             checks a declaration
    feature.py          the caller's waits and retries; the feature's metrics
    callee.py           the caller's windows for one member, and that member's clock
    detours.py          calls with `failover=True`
    spillover.py        calls with `exclusive=False`
    call_message.py     the messages that carry a call
    responses.py        the kinds of responses, and the errors that they become
    raises.py           exceptions that reach the caller as themselves
    executor.py         runs a call
    admission.py        decides when a call may begin, and reports an overload
    keeper.py           keeps an owner for the calls of running work when all members stop
    call_queue.py       the order of waiting calls
    turns.py            one call at a time for each key, with `serial=True`
    nesting.py          what a call knows of its callers
    lending_queue.py    lets a nested call borrow the place of a waiting one
    deadlines.py        cancels async functions at their timeout
    due_calls.py        calls a function with `due`; `due_times.py` reads the times for it
    key_heap.py         keys in the order of their times
    symptoms.py         finds functions that keep failing or hanging
"""
