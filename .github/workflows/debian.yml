# Runs one test command with the local provider, which is the only one that skips no test. It needs
# root and Debian 12 packages. Hosted runners run Ubuntu, so the job runs in a privileged container.
name: Tests on Debian

on:
  workflow_call:
    inputs:
      command:
        description: The command to run.
        type: string
        required: true
      name:
        description: The name of the job's tool cache and logs, which is unique within a run.
        type: string
        required: true
      with-release-files:
        description: Whether to download the artifact `release` of this run into dist/release.
        type: boolean
        default: false

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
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
      CI: "true" # A stage that cannot run, or that skips a test, is a failure.
      FAUNA_TEST_PROVIDER: local
    steps:
      - name: Install system packages
        env:
          DEBIAN_FRONTEND: noninteractive
        run: |
          apt-get update -qq
          apt-get install -y -qq --no-install-recommends \
            ca-certificates git make procps python3 python3-venv zstd
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # The upgrade test builds the commit of the last release.
          persist-credentials: false
      - name: Let root use the checkout, which belongs to the runner's user
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - run: make python
      - uses: ./.github/actions/tools
        with:
          cache-name: debian-12-${{ inputs.name }}
      - if: inputs.with-release-files
        uses: actions/download-artifact@v6
        with:
          name: release
          path: dist/release
      - name: Raise the inotify limits for the cluster's nodes
        run: sysctl fs.inotify.max_user_instances=1024 fs.inotify.max_user_watches=1048576
      - run: ${{ inputs.command }}
        timeout-minutes: 225 # less than the job's limit, so that logs are uploaded after a hang
      - name: Upload logs and failure reports
        if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: ${{ inputs.name }}-attempt-${{ github.run_attempt }}
          path: |
            .run/failures
            .run/logs
          include-hidden-files: true # .run is a hidden directory
          if-no-files-found: ignore
          retention-days: 14
