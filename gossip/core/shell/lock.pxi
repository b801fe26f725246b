# lock.pxi: the shell's lock, for a core that several threads use. The core below the shell has no
# lock.
#
# It is held during a call of the core, never during a system call. There are two rules, and
# breaking one makes threads hang. Wait for the lock only without the GIL. While you hold it, make
# no Python object, call no Python code (except a Python AEAD), and do not wait for the GIL.
# Free-threaded Python has the same rules: its garbage collector waits for each thread that has not
# "released the GIL".
#
# The cores of a simulation share one lock, that of their `Scratch`. No worker thread waits for it,
# so its holder may run Python code, and may take it again.

cdef extern from "<pthread.h>" nogil:
    ctypedef struct pthread_mutex_t:
        pass
    ctypedef struct pthread_mutexattr_t:
        pass
    int PTHREAD_MUTEX_RECURSIVE
    int pthread_mutexattr_init(pthread_mutexattr_t* attributes)
    int pthread_mutexattr_settype(pthread_mutexattr_t* attributes, int kind)
    int pthread_mutexattr_destroy(pthread_mutexattr_t* attributes)
    int pthread_mutex_init(pthread_mutex_t* mutex, pthread_mutexattr_t* attributes)
    int pthread_mutex_destroy(pthread_mutex_t* mutex)
    int pthread_mutex_lock(pthread_mutex_t* mutex)
    int pthread_mutex_trylock(pthread_mutex_t* mutex)
    int pthread_mutex_unlock(pthread_mutex_t* mutex)
    int pthread_atfork(void (*prepare)() noexcept nogil, void (*parent)() noexcept nogil,
                       void (*child)() noexcept nogil)

cdef struct lock_t:
    pthread_mutex_t mutex
    uint64_t process        # which it was made in

# How many forks lie between this process and the first one. A child finds the lock as its parent's
# threads left it, and the core perhaps in the middle of a change, so it uses neither.
cdef uint64_t process = 0


cdef void forked_child() noexcept nogil:
    global process
    process += 1


pthread_atfork(NULL, NULL, forked_child)


cdef lock_t* lock_new(bint recursive) noexcept:
    cdef lock_t* lock = <lock_t*>malloc(sizeof(lock_t))
    cdef pthread_mutexattr_t attributes
    if lock != NULL:
        lock.process = process
        pthread_mutexattr_init(&attributes)
        if recursive:
            pthread_mutexattr_settype(&attributes, PTHREAD_MUTEX_RECURSIVE)
        pthread_mutex_init(&lock.mutex, &attributes)
        pthread_mutexattr_destroy(&attributes)
    return lock


cdef bint lock_is_foreign(const lock_t* lock) noexcept nogil:
    """Whether the lock, and what it guards, is the copy of a parent process."""
    return lock != NULL and lock.process != process


cdef void lock_free(lock_t* lock) noexcept nogil:
    if lock != NULL and not lock_is_foreign(lock):
        pthread_mutex_destroy(&lock.mutex)
        free(lock)


cdef void lock_take(lock_t* lock) noexcept nogil:
    """Waits for the lock; NULL is free. Not with the GIL held."""
    if lock != NULL:
        pthread_mutex_lock(&lock.mutex)


cdef void lock_release(lock_t* lock) noexcept nogil:
    if lock != NULL:
        pthread_mutex_unlock(&lock.mutex)


cdef void lock_take_with_gil(lock_t* lock) noexcept:
    """Takes the lock for a caller that has the GIL. Other Python threads run while this waits. It
    never waits for the GIL while it holds the lock, because then the worker thread would also wait
    for the interpreter."""
    if lock == NULL:
        return
    while pthread_mutex_trylock(&lock.mutex) != 0:
        with nogil:
            pthread_mutex_lock(&lock.mutex)
            pthread_mutex_unlock(&lock.mutex)
