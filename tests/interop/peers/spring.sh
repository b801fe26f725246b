#!/bin/sh
# Builds the application in spring/ into build/peers/spring, for two versions of Spring Cloud Consul.
set -eu
cd "$(dirname "$0")/../../.."
command -v javac > /dev/null || ci/debian.sh default-jdk-headless
command -v mvn > /dev/null || ci/debian.sh maven

# build CONSUL BOOT CLOUD: the versions of Spring Cloud Consul, Spring Boot and Spring Cloud.
build() {
    folder=build/peers/spring/$1
    rm -rf "$folder"
    mkdir -p "$folder"
    cp -r tests/interop/peers/spring/src "$folder"
    sed "s/BOOT_VERSION/$2/; s/CLOUD_VERSION/$3/" tests/interop/peers/spring/pom.xml > "$folder/pom.xml"
    mvn --batch-mode --quiet --file "$folder" compile dependency:copy-dependencies
}

build 4.3 3.5.16 2025.0.0
build 5.1 4.2.0 2026.0.0
