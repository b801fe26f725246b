# Builds and tests the files of a release. Publishes nothing.
name: release

on:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  release:
    uses: ./.github/workflows/stages.yml
    with: {runner: ubuntu-24.04, stages: release}

  arm-wheel:    # on a real processor
    needs: release
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v6
      - uses: actions/download-artifact@v7
        with:
          name: wheels
          path: dist
      - run: rm dist/*-cp3*t-*.whl    # this runner has no free-threaded Python
      - run: ci/try_wheels.sh
