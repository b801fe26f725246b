# The search for faults with new seeds, and the slow tests.
name: nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  stages:
    strategy:
      fail-fast: false
      matrix:
        include:
          - {runner: ubuntu-24.04, stages: nightly}
          - {runner: ubuntu-24.04, stages: slow}
          - {runner: ubuntu-24.04-arm, stages: slow}
    uses: ./.github/workflows/stages.yml
    with:
      runner: ${{ matrix.runner }}
      stages: ${{ matrix.stages }}
