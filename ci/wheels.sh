#!/usr/bin/env bash
# Builds what is published, into dist/: the sdist, from it a wheel for each processor and C library,
# for CPython 3.11 and later and for free-threaded 3.14, and the wheels of engine/. To build only
# some: ABIS=3.14t PLATFORMS=x86_64-gnu ci/wheels.sh. ci/free_threaded.sh finds those Pythons.
#
# gcc compiles for glibc, because its code is the fastest. zig links against the names that old
# glibcs have, and compiles for musl. ci/constraints.txt has its version.
# Needs Go, and two packages of Debian's for aarch64:
arm='gcc-aarch64-linux-gnu libc6-dev-arm64-cross'
set -euo pipefail
cd "$(dirname "$0")/.."

abis=${ABIS:-abi3 3.14t}
platforms=${PLATFORMS:-x86_64-gnu aarch64-gnu x86_64-musl aarch64-musl}
tools=$PWD/build/wheels/tools          # an environment of its own: nothing here is needed elsewhere
made=$PWD/build/wheels/made
zig=$PWD/build/wheels/zig

[[ $platforms != *aarch64-gnu* ]] ||
    echo '#include <stdio.h>' | aarch64-linux-gnu-gcc -E -o /dev/null - || {
    echo "wheels for aarch64 need its compiler: apt-get install $arm" >&2
    exit 1
}
[ "$tools/ready" -nt ci/constraints.txt ] || {
    "${PYTHON:-python3}" -m venv "$tools"
    "$tools/bin/pip" install --quiet --constraint ci/constraints.txt ziglang 'auditwheel>=6.8' \
        abi3audit patchelf build wheel setuptools cython
    touch "$tools/ready"
}
for abi in ${abis/abi3/}; do
    [ "$tools-$abi/ready" -nt ci/constraints.txt ] && continue
    free=$(ci/free_threaded.sh "$abi")
    "$free" -m venv "$tools-$abi"
    "$tools-$abi/bin/pip" install --quiet --constraint ci/constraints.txt build setuptools cython
    touch "$tools-$abi/ready"
done
PATH=$tools/bin:$PATH
printf '#!/bin/sh\nexec "%s/bin/python" -m ziglang cc -target "$ZIG_TARGET" "$@"\n' "$tools" > "$zig"
chmod +x "$zig"

# wheel ABI PROCESSOR LIBRARY: one wheel into $made, with the platform that the build gives it.
wheel() {
    local folder=$made/$1-$2-$3 compiler=$zig target=$2-linux-$3 python=(python)
    [ "$3" = musl ] || target=$target.2.17
    [ "$2-$3" != x86_64-gnu ] || compiler=gcc
    [ "$2-$3" != aarch64-gnu ] || compiler=aarch64-linux-gnu-gcc
    # Extensions would get the name of this machine's platform, and conda-forge's flags for gcc.
    [ "$1" = abi3 ] || python=(env "SETUPTOOLS_EXT_SUFFIX=.cpython-${1/./}-$2-linux-$3.so"
        "CFLAGS=-DNDEBUG -fno-strict-overflow ${CFLAGS:-}" "$tools-$1/bin/python")
    rm -rf build/{lib,temp,bdist}*     # both C libraries of a processor would share them
    CC=$compiler LDSHARED="$zig -shared -s" ZIG_TARGET=$target _PYTHON_HOST_PLATFORM=linux-$2 \
        "${python[@]}" -m build --wheel --no-isolation --outdir "$folder" . > "$folder.txt" 2>&1 \
        || { cat "$folder.txt"; return 1; }
    [ "$3" != musl ] || name_musl "$2" "$folder"
}

# name_musl PROCESSOR FOLDER: zig calls musl libc.so, and systems call it by its processor.
name_musl() {
    local folder=$2 extension
    python -m wheel unpack --dest "$folder" "$folder"/*.whl
    for extension in "$folder"/*/gossip/{,_native/}*.so; do
        patchelf --replace-needed libc.so "libc.musl-$1.so.1" "$extension"
    done
    python -m wheel pack --dest-dir "$folder" "$folder"/*/
}

rm -rf dist "$made"
mkdir -p "$made"
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}      # the same bytes every time
export SOURCE_DATE_EPOCH
python -m build --sdist --no-isolation --outdir dist . > "$made/sdist.txt"
tar -xzf dist/*.tar.gz -C "$made"
cd "$made"/gossip_core-*/
for abi in $abis; do
    for platform in $platforms; do
        wheel "$abi" "${platform%-*}" "${platform#*-}"
    done
done
cd - > /dev/null
for each in "$made"/*/*.whl; do
    auditwheel repair --wheel-dir dist "$each"
done
for each in dist/*.whl; do
    python ci/check_wheel.py "$each"
done
if [[ $abis == *abi3* ]]; then
    abi3audit --strict dist/*-abi3-*.whl
    # The Raft engine: a static Go program for each processor.
    for arch in amd64 arm64; do
        rm -rf engine/build
        GOARCH=$arch python -m build --wheel --no-isolation --outdir dist engine \
            > "$made/raft-$arch.txt"
    done
fi
ls -l dist
