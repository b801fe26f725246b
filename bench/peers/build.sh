#!/bin/sh
# build.sh [--available | PEER...]: builds what the benchmarks need beside the package.
#
# The C programs and the loops in C are always built; they need only cc. The peers are the functions
# below, by default all of them; `local` is none. Peers need go, cargo, pip or apt-get, and the
# network. Versions and checksums are those of go.mod, go.sum and Cargo.lock. PYTHON is the
# interpreter that has the package.
#
# With --available, a peer that cannot be built is left out, and no system package is installed.
set -eu
cd "$(dirname "$0")"
export PYTHON="${PYTHON:-python}"

memberlist() {
    cd go && CGO_ENABLED=0 go build -trimpath -mod=readonly -o ../bin/memberlist-bench .
}

kinship() {
    cargo build --quiet --release --locked --manifest-path kinship/Cargo.toml \
        --target-dir ../../build/kinship &&
        { [ -d bin/kinship ] || "$PYTHON" -m pip install --quiet --target bin/kinship kinship==0.4.0; } &&
        cp ../../build/kinship/release/kinship-packets bin/
}

foca() {    # for `python -m bench.reports.ping_times` and `python -m bench.reports.beside_peers`
    cargo build --quiet --release --locked --manifest-path foca/Cargo.toml \
        --target-dir ../../build/foca &&
        cp ../../build/foca/release/foca-node bin/
}

nats() {
    { [ -d bin/nats ] || "$PYTHON" -m pip install --quiet --target bin/nats nats-py==2.16.0; } &&
        sh ../../ci/unpack.sh "nats-server=2.9.10-*" nats-server bin/nats-server
}

valgrind() { sh ../../ci/debian.sh valgrind strace; }

engine() { sh ../../tests/interop/peers/engine.sh; }

servers() { sh ../../ci/debian.sh redis-server && sh ../../tests/interop/peers/postgres.sh; }

mkdir -p bin
cc -O2 -Wall -Wextra -pthread -o bin/server c/server.c
cc -O2 -Wall -Wextra -o bin/blaster c/blaster.c
cc -O2 -Wall -Wextra -shared -fPIC -o bin/reference.so c/reference.c
(cd ../.. && "$PYTHON" bench/setup.py -q build_ext --inplace --parallel 2)

if [ "${1:-}" = --available ]; then
    for peer in memberlist foca kinship nats engine; do ("$peer") || echo "left out: $peer"; done
    exit
fi
[ $# -gt 0 ] || set -- memberlist foca kinship nats engine valgrind servers
for peer; do
    case $peer in
        local) ;;
        memberlist | foca | kinship | nats | engine | valgrind | servers) ("$peer") ;;
        *) echo "build.sh: there is no peer called $peer" >&2; exit 2 ;;
    esac
done
