# Lint, type checks and unit tests. These need neither root nor Kubernetes.
name: Fast tests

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
  test-fast:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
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
          cache-name: fast
      - run: make test-fast
        timeout-minutes: 25 # less than the job's limit, so that logs are uploaded after a hang
      - name: Upload logs and failure reports
        if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: test-fast-attempt-${{ github.run_attempt }}
          path: |
            .run/failures
            .run/logs
          include-hidden-files: true # .run is a hidden directory
          if-no-files-found: ignore
          retention-days: 14

  macos:
    runs-on: macos-15
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - run: pip install -c constraints.txt .
      - run: bash "$GITHUB_WORKSPACE/tests/integration/clients/first_hour.sh" 127.0.0.1 8443
        working-directory: ${{ runner.temp }}
