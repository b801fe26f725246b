# The stages that every change must pass, and each night the slow ones.
name: ci

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 1 * * *"

permissions:
  contents: read

jobs:
  gate:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    uses: ./.github/workflows/stages.yml
    with:
      runner: ${{ matrix.runner }}
      stages: ${{ github.event_name == 'schedule' && 'slow' || '' }}
