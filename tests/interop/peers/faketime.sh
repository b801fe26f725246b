#!/bin/sh
# Unpacks Debian's libfaketime into bin/. It shifts the clock of a Python process.
set -eu
cd "$(dirname "$0")"
test -e bin/libfaketime.so.1 && exit 0
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
chmod 755 "$work"
(cd "$work" && { apt-get -qq download libfaketime \
    || { apt-get -qq update && apt-get -qq download libfaketime; }; })
dpkg -x "$work"/libfaketime_*.deb "$work"
mkdir -p bin
cp "$work"/usr/lib/*/faketime/libfaketime.so.1 bin/
