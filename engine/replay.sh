#!/bin/bash
# Runs the simulation so that a seed plays the same way each time, for example:
#     engine/replay.sh -sim.first 30 -sim.seeds 1 -sim.trace
#
# Go has no seed for select, maps, equal timers or preemption. So this test binary alone is built with
# edited copies of five files of the installed runtime. Preemption returns after 60 real seconds.
set -eu
cd "$(dirname "$0")"
runtime=$(go env GOROOT)/src/runtime work=$(mktemp -d) replaced=
trap 'rm -r "$work"' EXIT

edit() {
    sed "$2" "$runtime/$1" > "$work/$1"
    if cmp -s "$runtime/$1" "$work/$1"; then
        echo "this Go has another runtime/$1: adapt $0, or repeat the seed with go test -count" >&2
        exit 2
    fi
    replaced+="\"$runtime/$1\": \"$work/$1\","
}
edit rand.go '/^func rand() uint64 {/a if b := getg().bubble; b != nil {\
    hi, lo := math.Mul64(uint64(b.now)*0xa0761d6478bd642f, uint64(b.now)^0xe7037ed1a0b428db)\
    return hi ^ lo }'
edit select.go 's/j := cheaprandn(uint32(norder + 1))/j := uint32(rand()>>(norder%32)) % uint32(norder+1)/'
edit time.go 's/t.rand = cheaprand()/t.rand = uint32(rand())/'
edit alg.go 's/bootstrapRand()/(0x9e3779b97f4a7c15 * uint64(i+1))/'
edit proc.go 's/if retake(now) != 0 {/if now-runtimeInitTime > 60e9 \&\& retake(now) != 0 {/'
echo "{\"Replace\": {${replaced%,}}}" > "$work/overlay.json"
go test -vet=off -overlay "$work/overlay.json" -run '^TestSimulation$' "$@"
