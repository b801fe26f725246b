#!/bin/sh
# Prints the short commit of the last release, which is the first in docs/install.md.
sed -n '/^| [0-9.]* | `\([0-9a-f]\{8\}\)[0-9a-f]*` |$/{s//\1/p;q;}' "$(dirname "$0")/../../../docs/install.md"
