# Calls stages of ci/run, in the Debian release whose packages they install.
name: stages

on:
  workflow_call:
    inputs:
      runner: {type: string, required: true}
      stages: {type: string, default: ""}

permissions:
  contents: read

jobs:
  run:
    name: ci/run ${{ inputs.stages }}
    runs-on: ${{ inputs.runner }}
    timeout-minutes: ${{ inputs.stages == '' && 90 || 360 }}
    container:
      image: golang:1.26-bookworm
      options: --init --privileged    # the tests make network namespaces
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0    # the last release is built from the history
      - run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          apt-get -qq update
          apt-get -qq install --yes python3-dev python3-venv iproute2
      - uses: actions/cache@v5
        with:
          path: ~/.cache/gossip-core
          key: releases-${{ inputs.runner }}-${{ inputs.stages }}-${{ hashFiles('docs/install.md', 'tests/interop/peers/released.sh', 'tests/compare/programs/*.py') }}
          restore-keys: releases-${{ inputs.runner }}-${{ inputs.stages }}-
      - if: contains(inputs.stages, 'weekly')
        uses: dtolnay/rust-toolchain@stable
      - if: inputs.stages != ''
        uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
          micromamba-binary-path: /usr/local/bin/micromamba
      - run: ci/run ${{ inputs.stages }}
        env:
          # CPython's own flags, for which the counts of instructions were set. Debian's differ.
          CFLAGS: -Wsign-compare -DNDEBUG -g -fwrapv -O3 -Wall
          # The timed gates were set on x86-64.
          GOSSIP_BENCH_TOLERANCE: ${{ endsWith(inputs.runner, '-arm') && 0.3 || 0 }}
      - if: inputs.stages == 'release'
        uses: actions/upload-artifact@v6
        with:
          name: wheels
          path: dist
