#!/usr/bin/env bash
# Prints where a free-threaded CPython is: `ci/free_threaded.sh 3.14t`. It is the one on the path, or
# else micromamba installs it from conda-forge in build/tools.
set -euo pipefail
home=$(cd "$(dirname "$0")/.." && pwd)/build/tools/python-$1

"python$1" -c 'import sys; print(sys.executable)' 2> /dev/null && exit
[ -x "$home/bin/python" ] || micromamba create --quiet --yes --prefix "$home" \
    --channel conda-forge "python=${1%t}.*=*_cp${1/./}" >&2 || {
    echo "no free-threaded Python: put python$1 on the path; micromamba did not install it" >&2
    exit 1
}
echo "$home/bin/python"
