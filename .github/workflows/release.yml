# The stages of `ci/run release`, which take too long for each pull request.
name: release

on:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  stages:
    strategy:
      fail-fast: false
      matrix:
        include:
          - {runner: ubuntu-24.04, stages: slow}
          - {runner: ubuntu-24.04, stages: build editable portable sanitize races threads newest oldest}
          - {runner: ubuntu-24.04, stages: sim_wide compare}
          - {runner: ubuntu-24.04, stages: interop postgres kubernetes}
          - {runner: ubuntu-24.04, stages: bench_peers bench routing}
          - {runner: ubuntu-24.04, stages: bench_compare}
          - {runner: ubuntu-24.04-arm, stages: build portable sanitize races interop postgres}
    uses: ./.github/workflows/stages.yml
    with:
      runner: ${{ matrix.runner }}
      stages: ${{ matrix.stages }}

  wheels:    # for both processors
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container: golang:1.26-bookworm
    steps:
      - uses: actions/checkout@v6
      - run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          apt-get -qq update
          apt-get -qq install --yes python3-dev python3-venv
      - run: ci/run wheels
        env:
          ABIS: abi3    # the free-threaded wheels need micromamba
      - uses: actions/upload-artifact@v6
        with:
          name: wheels
          path: dist

  arm-wheel:    # on a real processor
    needs: wheels
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v6
      - uses: actions/download-artifact@v7
        with:
          name: wheels
          path: dist
      - run: ci/try_wheels.sh
