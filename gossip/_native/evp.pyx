"""AES-GCM by an OpenSSL found at run time, and nonces from the operating system, without the GIL.

This module has no cipher of its own and links no library. It opens one with dlopen, and calls its
EVP functions through pointers. `_aead.py` decides which library to trust.
"""

from cpython.bytes cimport PyBytes_AsString, PyBytes_FromStringAndSize
from libc.errno cimport EINTR, errno
from libc.stdint cimport uint8_t, uint32_t
from libc.stdlib cimport free, malloc
from libc.string cimport memcmp, memcpy, memset

cimport cython

from gossip._core cimport Cipher, NonceSource, slice_t

cdef extern from "<dlfcn.h>" nogil:
    void* dlopen(const char* path, int flags)
    void* dlsym(void* handle, const char* name)
    const char* dlerror()
    int RTLD_LOCAL, RTLD_NOLOAD, RTLD_NOW

cdef extern from "system.h" nogil:
    void gossip_erase(void* data, size_t n)
    ssize_t gossip_random(void* out, size_t n)

cdef enum:
    NONCE_BYTES = 12
    TAG_BYTES = 16
    KEY_BYTES_MAX = 32
    PIECE_BYTES = 16384             # the core's chunk size for long messages
    BLOB_BYTES_MAX = 0x7FFFFFFF     # OpenSSL's lengths are C ints
    CTRL_GET_TAG = 0x10             # EVP_CTRL_AEAD_GET_TAG
    CTRL_SET_TAG = 0x11             # EVP_CTRL_AEAD_SET_TAG
    TEXT_VERSION = 0                # OPENSSL_VERSION

ctypedef const char* (*version_fn)(int what) noexcept nogil
ctypedef const void* (*cipher_fn)() noexcept nogil
ctypedef void* (*new_fn)() noexcept nogil
ctypedef void (*free_fn)(void* ctx) noexcept nogil
ctypedef int (*init_fn)(void* ctx, const void* cipher, void* engine, const uint8_t* key,
                        const uint8_t* nonce) noexcept nogil
ctypedef int (*update_fn)(void* ctx, uint8_t* out, int* written, const uint8_t* data,
                          int n) noexcept nogil
ctypedef int (*final_fn)(void* ctx, uint8_t* out, int* written) noexcept nogil
ctypedef int (*ctrl_fn)(void* ctx, int what, int n, void* data) noexcept nogil
ctypedef void (*clear_errors_fn)() noexcept nogil

cdef struct evp_t:
    version_fn version
    cipher_fn[3] ciphers            # keys of 16, 24 and 32 bytes
    new_fn new
    free_fn free
    init_fn seal_init
    update_fn seal_update
    final_fn seal_final
    init_fn open_init
    update_fn open_update
    final_fn open_final
    ctrl_fn ctrl
    clear_errors_fn clear_errors

# One key, with one reusable context per direction, so that each message only sets the nonce. The
# raw key is stored to create contexts for long messages: OpenSSL 3.0 before 3.0.13 and 3.1 before
# 3.1.5 cannot copy a keyed context.
cdef struct key_t:
    evp_t evp
    void* sealing
    void* opening
    const void* cipher
    uint8_t[KEY_BYTES_MAX] secret


cdef int outcome(const evp_t* evp, bint ok) noexcept nogil:
    """Converts `ok` to 0 (success) or -1. After a failure, clears the thread's OpenSSL error queue:
    a stale error there would abort the application's next TLS connection."""
    if not ok:
        evp.clear_errors()
    return 0 if ok else -1


cdef int evp_seal(void* ctx, const uint8_t* nonce, slice_t aad, const uint8_t* plain,
                  uint32_t n, uint8_t* out) noexcept nogil:
    cdef key_t* key = <key_t*>ctx
    cdef evp_t* evp = &key.evp
    cdef void* to = key.sealing
    cdef int written = 0
    if n > BLOB_BYTES_MAX:
        return -1
    return outcome(evp, evp.seal_init(to, NULL, NULL, NULL, nonce) == 1
                   and (aad.len == 0
                        or evp.seal_update(to, NULL, &written, aad.ptr, <int>aad.len) == 1)
                   and (n == 0 or evp.seal_update(to, out, &written, plain, <int>n) == 1)
                   and evp.seal_final(to, &out[n], &written) == 1
                   and evp.ctrl(to, CTRL_GET_TAG, TAG_BYTES, &out[n]) == 1)


cdef int evp_open(void* ctx, const uint8_t* nonce, slice_t aad, const uint8_t* sealed,
                  uint32_t n, uint8_t* out) noexcept nogil:
    cdef key_t* key = <key_t*>ctx
    cdef evp_t* evp = &key.evp
    cdef void* to = key.opening
    cdef uint32_t plain = n - TAG_BYTES
    cdef int written = 0
    cdef uint8_t[TAG_BYTES] rest    # GCM writes nothing here
    cdef bint ok
    if n < TAG_BYTES or n > BLOB_BYTES_MAX:
        return -1
    ok = (evp.open_init(to, NULL, NULL, NULL, nonce) == 1
          and (aad.len == 0 or evp.open_update(to, NULL, &written, aad.ptr, <int>aad.len) == 1)
          and (plain == 0 or evp.open_update(to, out, &written, sealed, <int>plain) == 1)
          and evp.ctrl(to, CTRL_SET_TAG, TAG_BYTES, <void*>&sealed[plain]) == 1
          and evp.open_final(to, rest, &written) == 1)
    if not ok:
        memset(out, 0, plain)       # never expose unauthenticated plaintext
    return outcome(evp, ok)


# The state of one long message. It has its own context, so that other messages can interleave.
cdef struct text_t:
    evp_t evp
    void* ctx
    bint sealing


cdef void* text_begin(void* ctx, bint sealing, const uint8_t* nonce, slice_t aad) noexcept nogil:
    cdef key_t* key = <key_t*>ctx
    cdef evp_t* evp = &key.evp
    cdef text_t* text = <text_t*>malloc(sizeof(text_t))
    cdef init_fn init = evp.seal_init if sealing else evp.open_init
    cdef update_fn update = evp.seal_update if sealing else evp.open_update
    cdef int written = 0
    if text == NULL:
        return NULL
    text.evp = evp[0]
    text.sealing = sealing
    text.ctx = evp.new()
    if outcome(evp, text.ctx != NULL
               and init(text.ctx, key.cipher, NULL, key.secret, nonce) == 1
               and (aad.len == 0
                    or update(text.ctx, NULL, &written, aad.ptr, <int>aad.len) == 1)) != 0:
        text_drop(text)
        return NULL
    return text


cdef int text_more(void* state, uint8_t* out, const uint8_t* data, uint32_t n) noexcept nogil:
    cdef text_t* text = <text_t*>state
    cdef update_fn update = text.evp.seal_update if text.sealing else text.evp.open_update
    cdef int written = 0
    return outcome(&text.evp, update(text.ctx, out, &written, data, <int>n) == 1)


cdef int text_end(void* state, uint8_t* tag) noexcept nogil:
    cdef text_t* text = <text_t*>state
    cdef evp_t* evp = &text.evp
    cdef uint8_t[TAG_BYTES] rest    # GCM writes nothing here
    cdef int written = 0
    if text.sealing:
        return outcome(evp, evp.seal_final(text.ctx, rest, &written) == 1
                       and evp.ctrl(text.ctx, CTRL_GET_TAG, TAG_BYTES, tag) == 1)
    return outcome(evp, evp.ctrl(text.ctx, CTRL_SET_TAG, TAG_BYTES, tag) == 1
                   and evp.open_final(text.ctx, rest, &written) == 1)


cdef void text_drop(void* state) noexcept nogil:
    cdef text_t* text = <text_t*>state
    text.evp.free(text.ctx)
    free(text)


cdef int system_fill(void* ctx, uint8_t* out, uint32_t n) noexcept nogil:
    cdef uint32_t done = 0
    cdef ssize_t got
    while done < n:
        got = gossip_random(&out[done], n - done)
        if got > 0:
            done += <uint32_t>got
        elif errno != EINTR:
            return -1
    return 0


@cython.final
cdef class SystemNonces(NonceSource):
    """Nonces from getrandom(2)."""

    def __cinit__(self):
        self.fill = system_fill

    def __call__(self, int n):
        # Returns `n` random bytes, for callers in Python.
        cdef bytes out = PyBytes_FromStringAndSize(NULL, n)
        if system_fill(NULL, <uint8_t*>PyBytes_AsString(out), n) != 0:
            raise OSError(errno, "getrandom failed")
        return out


@cython.final
cdef class Library:
    """An OpenSSL, loaded from the shared library at `path` or from its dependencies.

    loaded: use the library only if the process has already loaded it. An empty path means the
    program itself. Raises OSError if there is no such library, LookupError if a function is
    missing.
    """

    cdef evp_t evp

    def __cinit__(self, str path not None, *, bint loaded=False):
        cdef bytes name = path.encode()
        cdef int flags = RTLD_NOW | RTLD_LOCAL | (RTLD_NOLOAD if loaded else 0)
        cdef const char* file = PyBytes_AsString(name) if name else NULL
        cdef void* handle = dlopen(file, flags)
        cdef const char* why
        if handle == NULL:
            why = dlerror()
            raise OSError(why.decode("utf-8", "replace") if why != NULL
                          else f"{path} is not loaded")
        self.evp.version = <version_fn>symbol(handle, b"OpenSSL_version")
        self.evp.ciphers[0] = <cipher_fn>symbol(handle, b"EVP_aes_128_gcm")
        self.evp.ciphers[1] = <cipher_fn>symbol(handle, b"EVP_aes_192_gcm")
        self.evp.ciphers[2] = <cipher_fn>symbol(handle, b"EVP_aes_256_gcm")
        self.evp.new = <new_fn>symbol(handle, b"EVP_CIPHER_CTX_new")
        self.evp.free = <free_fn>symbol(handle, b"EVP_CIPHER_CTX_free")
        self.evp.seal_init = <init_fn>symbol(handle, b"EVP_EncryptInit_ex")
        self.evp.seal_update = <update_fn>symbol(handle, b"EVP_EncryptUpdate")
        self.evp.seal_final = <final_fn>symbol(handle, b"EVP_EncryptFinal_ex")
        self.evp.open_init = <init_fn>symbol(handle, b"EVP_DecryptInit_ex")
        self.evp.open_update = <update_fn>symbol(handle, b"EVP_DecryptUpdate")
        self.evp.open_final = <final_fn>symbol(handle, b"EVP_DecryptFinal_ex")
        self.evp.ctrl = <ctrl_fn>symbol(handle, b"EVP_CIPHER_CTX_ctrl")
        self.evp.clear_errors = <clear_errors_fn>symbol(handle, b"ERR_clear_error")

    @property
    def version(self):
        """The library's version string, like "OpenSSL 3.0.19 27 Jan 2026"."""
        return self.evp.version(TEXT_VERSION).decode("utf-8", "replace")


cdef void* symbol(void* handle, const char* name) except NULL:
    cdef void* found = dlsym(handle, name)
    if found == NULL:
        raise LookupError(f"there is no {name.decode()}")
    return found


@cython.final
cdef class EvpCipher(Cipher):
    """One AES key of 16, 24 or 32 bytes for one core, which uses it on one thread at a time."""

    cdef key_t key

    def __cinit__(self, Library library not None, bytes key not None):
        if len(key) not in (16, 24, 32):
            raise ValueError("key size must be 16, 24 or 32 bytes")
        cdef evp_t* evp = &self.key.evp
        evp[0] = library.evp
        memcpy(self.key.secret, PyBytes_AsString(key), len(key))
        self.key.cipher = evp.ciphers[len(key) // 8 - 2]()
        self.key.sealing = evp.new()
        self.key.opening = evp.new()
        if self.key.cipher == NULL or self.key.sealing == NULL or self.key.opening == NULL:
            raise MemoryError()
        if outcome(evp, evp.seal_init(self.key.sealing, self.key.cipher, NULL, self.key.secret,
                                      NULL) == 1
                   and evp.open_init(self.key.opening, self.key.cipher, NULL, self.key.secret,
                                     NULL) == 1) != 0:
            raise RuntimeError(f"{library.version} refuses AES-GCM")
        self.aead.seal = evp_seal
        self.aead.open = evp_open
        self.aead.begin = text_begin
        self.aead.more = text_more
        self.aead.end = text_end
        self.aead.drop = text_drop
        self.aead.ctx = &self.key

    def __dealloc__(self):
        if self.key.evp.free != NULL:
            self.key.evp.free(self.key.sealing)
            self.key.evp.free(self.key.opening)
        gossip_erase(self.key.secret, sizeof(self.key.secret))

    def answers(self, bytes nonce not None, bytes aad not None, bytes plain not None,
                bytes end not None):
        """Known-answer self-test. Encrypts `plain` in one piece and in chunks, and checks that the
        result ends with the bytes `end`, which must cover at least the tag. Also checks that both
        ways of decrypting work, and that wrong associated data is rejected.

        Do not call it on a cipher that a core is using.
        """
        cdef slice_t extra
        cdef uint32_t size = <uint32_t>len(plain)
        cdef uint32_t n = size + TAG_BYTES
        cdef bytes sealed = PyBytes_FromStringAndSize(NULL, n)
        cdef bytes opened = PyBytes_FromStringAndSize(NULL, n)
        cdef uint8_t* box = <uint8_t*>PyBytes_AsString(sealed)
        cdef uint8_t* room = <uint8_t*>PyBytes_AsString(opened)
        cdef const uint8_t* text = <const uint8_t*>PyBytes_AsString(plain)
        cdef const uint8_t* once = <const uint8_t*>PyBytes_AsString(nonce)
        extra.ptr = <const uint8_t*>PyBytes_AsString(aad)
        extra.len = <uint32_t>len(aad)
        if len(nonce) != NONCE_BYTES or not TAG_BYTES <= len(end) <= n:
            return False
        if evp_seal(&self.key, once, extra, text, size, box) != 0 or not sealed.endswith(end):
            return False
        if (crypt_in_chunks(&self.key, True, once, extra, text, size, room, &room[size]) != 0
                or memcmp(room, box, n) != 0):
            return False
        if (crypt_in_chunks(&self.key, False, once, extra, box, size, room, &box[size]) != 0
                or memcmp(room, text, size) != 0):
            return False
        if evp_open(&self.key, once, extra, box, n, room) != 0 or memcmp(room, text, size) != 0:
            return False
        extra.len -= 1 if extra.len else 0
        return evp_open(&self.key, once, extra, box, n, room) != 0


cdef int crypt_in_chunks(key_t* key, bint sealing, const uint8_t* nonce, slice_t aad,
                   const uint8_t* data, uint32_t n, uint8_t* out, uint8_t* tag) noexcept nogil:
    """Encrypts or decrypts in chunks, as the core does with long messages."""
    cdef void* text = text_begin(key, sealing, nonce, aad)
    cdef uint32_t at = 0
    cdef uint32_t piece
    cdef int failed = 0
    if text == NULL:
        return -1
    while at < n and not failed:
        piece = min(n - at, <uint32_t>PIECE_BYTES)
        failed = text_more(text, &out[at], &data[at], piece)
        at += piece
    failed = failed or text_end(text, tag)
    text_drop(text)
    return failed
