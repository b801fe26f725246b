#!/bin/sh
# Builds Consul 1.14.11 from the Go module proxy into build/consul/consul. That takes minutes.
set -eu
cd "$(dirname "$0")/../../.."
test -x build/consul/consul && exit 0
mkdir -p build/consul
cd build/consul
test -e go.mod || go mod init peer
go get github.com/hashicorp/consul@v1.14.11
go build -buildvcs=false -o consul github.com/hashicorp/consul
