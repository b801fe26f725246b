#!/usr/bin/env bash
# Prints where a CPython 3.11 for musl is. Debian packages none, so the first call builds one from
# Debian 12's sources, without optimisation, into the user's cache folder. It is only fit for tests.
# Needs x86-64, apt-get, make, perl, and Debian's packages musl-tools and tcl.
set -euo pipefail
home=${XDG_CACHE_HOME:-$HOME/.cache}/gossip-core/musl-python
work=$home/work

download() {
    local apt=(apt-get -qq -o Dir::Etc::sourcelist=/dev/null -o "Dir::Etc::sourceparts=$work"
        -o "Dir::State::lists=$work/lists" -o "Dir::Cache=$work" -o APT::Sandbox::User=root)
    mkdir -p lists/partial
    sed 's/^Types: .*/Types: deb-src/' /etc/apt/sources.list.d/debian.sources > debian.sources
    "${apt[@]}" update
    "${apt[@]}" source --download-only --only-source {python3.11,openssl,zlib,libffi,sqlite3}/bookworm
    for archive in *.orig.tar.*[z2]; do tar --extract --file "$archive"; done
}

# build FOLDER TARGET CONFIGURE...
build() (
    cd "$1"
    "${@:3}" --prefix="$home"
    make "$2"
)

build_all() {
    # musl-gcc does not see the kernel's headers.
    ln -s /usr/include/{linux,asm-generic,x86_64-linux-gnu/asm} "$home/include"
    export CC=musl-gcc CFLAGS='-O0 -g0 -fPIC' CPPFLAGS=-I$home/include LDFLAGS=-L$home/lib
    export PKG_CONFIG_LIBDIR=$home/lib/pkgconfig
    build zlib-*/ install ./configure --static
    build libffi-*/ install ./configure --disable-{shared,docs,multi-os-directory}
    build sqlite*/ install ./configure --disable-{shared,tcl,readline}
    build openssl-*/ install_dev ./Configure --libdir=lib no-{asm,tests,legacy,engine} "-Wl,-rpath,$home/lib"
    # musl-gcc names the platform of glibc, so Python would take glibc's headers and suffix.
    sed -i 's/$CC --print-multiarch/echo x86_64-linux-musl/' Python-*/configure
    sed -i '/self.add_multiarch_paths()/d' Python-*/setup.py
    sed -i 's/$(PYTHON_FOR_BUILD) -Wi .*compileall.py/true/' Python-*/Makefile.pre.in    # takes minutes
    build Python-*/ install ./configure --build=x86_64-linux-musl --with-openssl="$home" \
        --with-openssl-rpath=auto --without-ensurepip --disable-test-modules
    # Python overflows musl's thread stacks of 128 KB, so Alpine's builds enlarge them, too.
    echo 'import _thread; _thread.stack_size(1 << 20)' > "$home/lib/python3.11/sitecustomize.py"
    "$home/bin/python3" -c 'import ctypes, sqlite3, ssl, zlib'
}

if [ ! -e "$home/ready" ]; then
    rm -rf "$home"
    mkdir -p "$work" "$home/include"
    echo "building a CPython for musl; the log is $home/log" >&2
    (cd "$work"; download; build_all) > "$home/log" 2>&1
    rm -rf "$work"
    touch "$home/ready"
fi
echo "$home/bin/python3"
