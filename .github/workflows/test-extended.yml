# The extended suite, divided among six jobs. It uses the local provider, which needs root and
# Debian 12 packages. Hosted runners run Ubuntu, so each job runs in a privileged Debian container.
name: Extended tests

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
  test-extended:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        parts: ["coverage unit", "process-*", "e2e-[a-c]*", "e2e-[d-o]*", "e2e-[p-r]*", "e2e-[s-z]*"]
    container:
      image: debian:12
      # --privileged: the tests create namespaces, mounts and firewall rules.
      # --cgroupns=host: cgroup v2 cannot enable controllers in the container's own cgroup,
      #   because that cgroup contains processes.
      # --init: the tests kill process trees, and PID 1 must reap the orphans.
      options: --privileged --cgroupns=host --init
      volumes:
        # Loop devices that are created after the container starts must be visible in it.
        - /dev:/dev
        # The nodes store images under /var/lib, and overlayfs cannot be stacked on overlayfs.
        - /var/lib
    env:
      FAUNA_TEST_PROVIDER: local
    steps:
      - name: Install system packages
        env:
          DEBIAN_FRONTEND: noninteractive
        run: |
          apt-get update -qq
          apt-get install -y -qq --no-install-recommends \
            ca-certificates git make procps python3 python3-pip python3-venv zstd
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/tools
        with:
          cache-name: debian-12-${{ strategy.job-index }}
      - name: Raise the inotify limits for the cluster's nodes
        run: sysctl fs.inotify.max_user_instances=1024 fs.inotify.max_user_watches=1048576
      - run: make test-extended PARTS='${{ matrix.parts }}'
        timeout-minutes: 225 # less than the job's limit, so that logs are uploaded after a hang
      - name: Upload logs and failure reports
        if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: extended-${{ strategy.job-index }}-attempt-${{ github.run_attempt }}
          path: |
            .run/failures
            .run/logs
          include-hidden-files: true # .run is a hidden directory
          if-no-files-found: ignore
          retention-days: 14
