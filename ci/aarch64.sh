#!/usr/bin/env bash
# Makes build/wheels/python-aarch64: Debian's Python for aarch64 under qemu-user, with the wheel of
# dist/, pytest, hypothesis and the packages that the arguments name. Run ci/wheels.sh first.
# Needs apt-get, and Debian's package qemu-user-static. Installs nothing on the machine.
set -euo pipefail
cd "$(dirname "$0")/.."

here=$PWD/build/wheels
root=$here/aarch64                      # Debian's packages
site=$here/site-aarch64

ci/unpack_arm64.sh "$root" python3 libstdc++6
rm -rf "$site"
wheel=$(compgen -G 'dist/*-abi3-manylinux*_aarch64.whl')
"$here/tools/bin/pip" install --quiet --target "$site" --only-binary=:all: --implementation cp \
    --python-version 3.11 --platform=manylinux{_2_34,_2_28,2014}_aarch64 "$wheel[serf]" \
    pytest hypothesis "$@"
# Compiling the standard library would take the emulator a long time.
"$here/tools/bin/python" -m compileall -q "$root/usr/lib/python3.11" -x sitecustomize
# With -0, sys.executable is this script, so that child processes are emulated too.
printf '#!/bin/sh\nPYTHONHOME=%s PYTHONPATH=%s exec qemu-aarch64-static -0 "$0" -L %s %s "$@"\n' \
    "$root/usr" "$site" "$root" "$root/usr/bin/python3.11" > "$here/python-aarch64"
chmod +x "$here/python-aarch64"
