#!/bin/sh
# Builds an engine whose wall clock a test can shift: into build/engine/shifted, with Go's own package
# `time` changed. It adds the seconds in the file `engine-clock` of its folder, which is memory that it
# shares. For Python there is libfaketime.
set -eu
cd "$(dirname "$0")"
root=$(cd ../../.. && pwd)
made=$root/build/engine/shifted
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$made"
sh faketime.sh

source=$(go env GOROOT)/src/time
sed 's/^\tsec, nsec, mono := runtimeNow()$/&\n\tsec += *shift/' "$source/time.go" > "$work/time.go"
test "$(grep -c 'sec += \*shift' "$work/time.go")" = 1
cat > "$work/shift.go" << 'END'
package time

import (
	"syscall"
	"unsafe"
)

var shift = func() *int64 {
	file, err := syscall.Open("engine-clock", syscall.O_RDONLY, 0)
	if err != nil {
		panic("engine-clock cannot be opened")
	}
	data, err := syscall.Mmap(file, 0, 8, syscall.PROT_READ, syscall.MAP_SHARED)
	if err != nil {
		panic("engine-clock cannot be read")
	}
	return (*int64)(unsafe.Pointer(&data[0]))
}()
END
echo "{\"Replace\": {\"$source/time.go\": \"$work/time.go\", \"$source/shift.go\": \"$work/shift.go\"}}" \
    > "$work/overlay.json"
cp -r "$root/build/engine/site/gossip_raft" "$made/"
cd "$root/engine"
CGO_ENABLED=0 go build -buildvcs=false -overlay "$work/overlay.json" \
    -o "$made/gossip_raft/gossip-raft" .
