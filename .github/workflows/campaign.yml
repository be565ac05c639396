name: Campaign

on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  dependencies:
    name: npm audit and npm outdated
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    container: node:26-bookworm
    steps:
      - uses: actions/checkout@v4
      - run: npm ci --no-audit --no-fund
      # It exits with 1 whenever a newer version exists, which is no failure.
      - run: npm outdated || true
      - run: npm audit

  campaign:
    name: npm run campaign
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container:
      image: node:26-bookworm
      # Tests create namespaces, trace processes, and expect orphans to be reaped.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          # The parts `upgrades` and `formats` build earlier commits.
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v2
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/install campaign
      - run: npm ci --no-audit --no-fund
      - run: .ci/on-node 26 npm run campaign
