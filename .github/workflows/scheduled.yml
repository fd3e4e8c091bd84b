# The steps of `make qualify` that do not need an idle machine, each in a job of its own.
name: Scheduled tests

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
  qualify:
    strategy:
      fail-fast: false
      matrix:
        step: [full, generated, release, members, kubernetes]
    uses: ./.github/workflows/debian.yml
    with:
      name: ${{ matrix.step }}
      command: make qualify AGAIN=1 STEPS=${{ matrix.step }}
