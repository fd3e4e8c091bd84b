# End-to-end tests on a kind cluster. Tests that need a feature of the local provider are skipped
# on kind (see docs/internals/testing.md).
name: End-to-end tests

on:
  pull_request:
  push:
    branches: [main]
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  kind:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    env:
      FAUNA_TEST_PROVIDER: kind
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
          cache: pip
          cache-dependency-path: requirements/dev.txt
      - uses: ./.github/actions/tools
        with:
          cache-name: kind
      # `make tools` installs these packages only when it runs as root.
      - name: Install system packages
        run: |
          sudo apt-get update -qq
          sudo apt-get install -y -qq --no-install-recommends \
            ca-certificates curl gcc libc6-dev openssl procps
      - name: Raise the inotify limits for seven kind nodes
        run: sudo sysctl fs.inotify.max_user_instances=1024 fs.inotify.max_user_watches=1048576
      - run: make tools stages NAMES="e2e e2e-alone"
        timeout-minutes: 80 # less than the job's limit, so that logs are uploaded after a hang
      - name: Upload logs and failure reports
        if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: e2e-kind-attempt-${{ github.run_attempt }}
          path: |
            .run/failures
            .run/logs
          include-hidden-files: true # .run is a hidden directory
          if-no-files-found: ignore
          retention-days: 14
