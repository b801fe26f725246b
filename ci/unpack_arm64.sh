#!/usr/bin/env bash
# ci/unpack_arm64.sh FOLDER PACKAGE...: unpacks Debian's packages for arm64, with their dependencies,
# into a folder with an absolute path. apt keeps its state beside that folder, and installs nothing.
set -euo pipefail
root=$1
state=$1-apt
shift

[ ! -e "$state/ready" ] || exit 0
mkdir -p "$state"/{lists,cache/archives}/partial
: > "$state/status"
apt=(apt-get -qq -o APT::Architecture=arm64 -o APT::Architectures::=arm64
    -o "Dir::State=$state" -o "Dir::State::status=$state/status"
    -o "Dir::Cache=$state/cache" -o APT::Sandbox::User=root)
"${apt[@]}" update
"${apt[@]}" install -y --no-install-recommends --download-only "$@"
for deb in "$state"/cache/archives/*.deb; do dpkg-deb -x "$deb" "$root"; done
touch "$state/ready"
