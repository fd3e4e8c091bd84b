# Looks for known vulnerabilities in the locked dependencies and in both images. It also runs on a
# schedule, because advisories are published for code that has not changed.
name: Dependency scan

on:
  pull_request:
    paths:
      - .github/workflows/scan.yml
      - Dockerfile
      - console/package-lock.json
      - requirements/**
  schedule:
    - cron: "43 4 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  python:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    strategy:
      fail-fast: false
      matrix:
        requirements: [faunadb, fauna-operator, build, dev, uv]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - run: python -m pip install 'pip-audit==2.*'
      - run: pip-audit --disable-pip --require-hashes -r requirements/${{ matrix.requirements }}.txt

  npm:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: npm audit --package-lock-only
        working-directory: console

  images:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - uses: ./.github/actions/tools
        with:
          cache-name: scan
      - uses: docker/setup-buildx-action@v3
      # The SBOMs are scanned instead of the images, because only they list the bundled libraries.
      - run: |
          make release
          cp dist/release/faunadb-*.spdx.json dist/faunadb.spdx.json
          cp dist/release/fauna-operator-*.spdx.json dist/fauna-operator.spdx.json
      - name: Scan the database's image
        uses: anchore/scan-action@v6
        with:
          sbom: dist/faunadb.spdx.json
          severity-cutoff: high
          only-fixed: true
          output-format: table
      - name: Scan the operator's image
        if: ${{ !cancelled() }}
        uses: anchore/scan-action@v6
        with:
          sbom: dist/fauna-operator.spdx.json
          severity-cutoff: high
          only-fixed: true
          output-format: table
