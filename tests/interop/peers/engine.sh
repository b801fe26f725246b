#!/bin/sh
# Builds the Raft engine for the tests, into build/engine/site, as its wheel has it.
# Versions and checksums are go.mod's and go.sum's; the sources come from the Go module proxy.
# With GOSSIP_TEST_WHEELS=1, unpacks the wheel of dist/ instead.
set -eu
cd "$(dirname "$0")/../../../engine"
if [ -n "${GOSSIP_TEST_WHEELS:-}" ]; then
    rm -rf ../build/engine/site
    exec "${PYTHON:-python3}" -m pip install --quiet --no-index --target ../build/engine/site \
        ../dist/gossip_raft-*_"$(uname -m)".whl
fi
test -z "$(gofmt -l . | tee -a /dev/stderr)"
"${PYTHON:-python3}" setup.py -q build --build-base ../build/engine/made \
    --build-lib ../build/engine/site
