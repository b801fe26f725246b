#!/bin/sh
# Downloads what pip needs to build and install the package into build/wheelhouse, because the
# machines of tests/interop/manual reach no package index.
set -eu
cd "$(dirname "$0")/../../.."
python=${PYTHON:-python3}
mkdir -p build/wheelhouse
"$python" - > build/wheelhouse/needed.txt << 'END'
import tomllib

with open("pyproject.toml", "rb") as file:
    declared = tomllib.load(file)
extras = declared["project"]["optional-dependencies"]
print(*declared["build-system"]["requires"], *declared["project"]["dependencies"], sep="\n")
print(*extras["agent"], *extras["prometheus"], *extras["uvloop"], sep="\n")
END
"$python" -m pip download --quiet --dest build/wheelhouse --requirement build/wheelhouse/needed.txt
