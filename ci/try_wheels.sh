#!/usr/bin/env bash
# Runs the wheels of dist/ where they will run: `gossip demo`, README's programs, the vectors of the
# real libraries, and encrypted pools of two processors and of two C libraries.
#
# x86-64 with each CPython of PYTHONS, else with those on the path; aarch64 with Debian's Python under
# qemu-user; musl on x86-64 with the CPython 3.11 of MUSL_PYTHON, else with ci/musl_python.sh.
# Of the free-threaded wheels, those for x86-64 with glibc are run.
# On an aarch64 machine, only its own wheels for glibc are run.
# On x86-64 it needs apt-get, and Debian's packages qemu-user-static, musl-tools and tcl. Installs
# nothing on the machine.
set -euo pipefail
cd "$(dirname "$0")/.."

machine=$(uname -m)
here=$PWD/build/wheels
tools=$here/tools/bin                   # of ci/wheels.sh
packages=(pytest hypothesis fastapi uvicorn httpx)
rm -rf "$here"/site-* "$here"/native-*

# try NAME PYTHON: a command that has the wheel and the packages above.
try() {
    echo "--- $1"
    "$2" -P -m gossip demo --nodes 3 > "$here/$1.txt" 2>&1 || { cat "$here/$1.txt"; return 1; }
    "$2" -P -m pytest -q -p no:cacheprovider tests/core/wire/test_{vectors_*,packets}.py
    "$2" -P -m pytest -q -p no:cacheprovider tests/docs/test_pages.py -k of_the_readme
}

# beside PYTHON: an encrypted pool of this Python and the first one.
beside() { "$tools/python" ci/first_program.py "$first -P" "$1 -P"; }

for wheel in $(compgen -G "dist/*-cp3*t-manylinux*_$machine.whl"); do
    [[ $wheel =~ -cp3([0-9]+t)- ]]
    name=native-3.${BASH_REMATCH[1]}
    free=$(ci/free_threaded.sh "${name#native-}")
    "$free" -m venv "$here/$name"
    "$here/$name/bin/pip" install --quiet "$wheel[agent,uvloop]" "${packages[@]}"
    try "$name" "$here/$name/bin/python"
    "$here/$name/bin/pytest" -q -p no:cacheprovider tests/runtime/test_many_threads.py \
        tests/http/test_free_threaded.py
done
compgen -G 'dist/*-abi3-*.whl' > /dev/null || exit 0

first=
for python in ${PYTHONS:-$(compgen -c python3. | grep -x 'python3\.1[1-9]' | sort -u)}; do
    if ! name=native-$("$python" -c 'import sys; print("%d.%d" % sys.version_info[:2])'); then
        echo "--- not tried: $python does not start" >&2
        [ -z "${PYTHONS:-}" ] || exit 1
        continue    # pyenv puts commands on the path for versions that are not selected
    fi
    "$python" -m venv "$here/$name"
    "$here/$name/bin/pip" install --quiet dist/*-abi3-manylinux*_"$machine".whl "${packages[@]}"
    try "$name" "$here/$name/bin/python"
    first=${first:-$here/$name/bin/python}
done
[ -n "$first" ] || { echo "no CPython 3.11 or later is on the path" >&2; exit 1; }
[ "$machine" = x86_64 ] || exit 0

# The free-threaded wheel for musl is not run. musl's loader shows that each extension lacks only
# Python's own symbols.
for wheel in dist/gossip_core-*-musllinux*_x86_64.whl; do
    "$tools/python" -m zipfile --extract "$wheel" "$here/site-linked"
done
for extension in "$here"/site-linked/gossip/{,_native/}*.so; do
    errors=$(/lib/ld-musl-x86_64.so.1 --list "$extension" 2>&1 > /dev/null) || true
    if grep --invert-match ': _\?Py\w*: symbol not found$' <<< "$errors"; then exit 1; fi
done

ci/aarch64.sh "${packages[@]}"
musl=${MUSL_PYTHON:-$(ci/musl_python.sh)}
# cryptography's wheels for musl 1.2 have packed relocations (RELR), and crash with Debian's 1.2.3.
"$tools/pip" install --quiet --target "$here/site-musl" --only-binary=:all: --implementation cp \
    --python-version 3.11 --platform=musllinux_1_{1,2}_x86_64 dist/*-abi3-musllinux*_x86_64.whl \
    "${packages[@]}" 'cryptography<43'
printf '#!/bin/sh\nPYTHONPATH=%s exec %s "$@"\n' "$here/site-musl" "$musl" > "$here/python-musl"

chmod +x "$here"/python-*
for other in aarch64 musl; do
    try "$other" "$here/python-$other"
    beside "$here/python-$other"
done
