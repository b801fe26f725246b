#!/bin/sh
# Installs Debian's PostgreSQL, unless it is there. Needs root.
set -eu
cd "$(dirname "$0")/../../.."
[ -n "$(ls /usr/lib/postgresql/*/bin/postgres 2> /dev/null)" ] || sh ci/debian.sh postgresql
