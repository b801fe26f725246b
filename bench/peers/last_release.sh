#!/bin/sh
# last_release.sh COMMIT: builds that release in build/bench/COMMIT, for `python -m bench.compare`,
# and gives it the benchmarks of the checkout, so that both do the same work. Run build.sh first.
#
# The builds of tests/interop/peers/released.sh would not do: they are hardly optimised, and the
# benchmarks' loops in C need the source of the core that they drive.
set -eu
cd "$(dirname "$0")/../.."
python=${PYTHON:-python}
folder=build/bench/$1
# Against a build that was kept from a run with -O0, every time would pass.
settings="$("$python" -VV) ${CC:-} ${CFLAGS:-}"

if [ "$settings" != "$(cat "$folder/ready" 2> /dev/null)" ]; then
    rm -rf "$folder"
    mkdir -p "$folder"
    git archive "$1" | tar -x -C "$folder"
    (cd "$folder" && "$python" setup.py -q build_ext --inplace)
    echo "$settings" > "$folder/ready"
fi
rm -rf "$folder/bench" "$folder/tests"
git ls-files --cached --others --exclude-standard bench tests |
    tar -c --ignore-failed-read --files-from - | tar -x -C "$folder"
git archive "$1" 'bench/*.pyx' | tar -x -C "$folder"
git show "$1:bench/targets.toml" > "$folder/released-targets.toml"
ln -sfn "$PWD/bench/peers/bin" "$folder/bench/peers/bin"
ln -sfn "$PWD/build/peers" "$folder/build/peers"
cd "$folder"
"$python" bench/setup.py -q build_ext --inplace
