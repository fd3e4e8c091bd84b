# The full suite, and the extended suite divided among six jobs.
name: Nightly tests

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: false

jobs:
  test-full:
    uses: ./.github/workflows/debian.yml
    with:
      name: full
      command: make test-full

  test-extended:
    strategy:
      fail-fast: false
      matrix:
        parts: ["coverage unit", "process-*", "e2e-[a-c]*", "e2e-[d-o]*", "e2e-[p-r]*", "e2e-[s-z]*"]
    uses: ./.github/workflows/debian.yml
    with:
      name: extended-${{ strategy.job-index }}
      command: make test-extended AGAIN=1 PARTS='${{ matrix.parts }}'
