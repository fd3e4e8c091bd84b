# Tests a version tag, builds its files with `make release`, installs them, and then signs and
# publishes those same files. A manual run is a rehearsal that publishes nothing.
# docs/internals/releasing.md describes the variable REGISTRY and the credentials.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}

env:
  REGISTRY: ${{ vars.REGISTRY }}

jobs:
  test:
    uses: ./.github/workflows/debian.yml
    with:
      name: test
      command: make test-full

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - name: Check the registry and the version
        run: |
          if [ -z "$REGISTRY" ]; then
            echo "::error::Set the repository variable REGISTRY, such as registry.example.com/team."
            exit 1
          fi
          version=$(PYTHONPATH=tools python -c 'from devcluster.release import VERSION; print(VERSION)')
          if [ "$GITHUB_EVENT_NAME" = push ] && [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::The tag $GITHUB_REF_NAME does not match version $version in pyproject.toml."
            exit 1
          fi
      # The tool cache is not restored, so that no other run can influence the published files.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: docker/setup-qemu-action@v3
        with:
          cache-image: false
      - uses: docker/setup-buildx-action@v3
        with:
          cache-binary: false
      - run: make release ARCHITECTURES=amd64,arm64
      - uses: actions/upload-artifact@v6
        with:
          name: release
          path: dist/release
          compression-level: 0 # The large files are already compressed.
          if-no-files-found: error

  install:
    needs: build
    uses: ./.github/workflows/debian.yml
    with:
      name: install
      command: FAUNA_RELEASE_FILES=dist/release make tools stages NAMES=release-files
      with-release-files: true

  # This job has the credentials, so it neither checks out nor runs any code of the repository.
  publish:
    needs: [test, build, install]
    if: github.event_name == 'push'
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      attestations: write # to store the provenance
      contents: write # to create the GitHub release
      id-token: write # to sign with the workflow's identity instead of a key
      packages: write # for a registry that accepts the workflow's token
    steps:
      - uses: actions/download-artifact@v6
        with:
          name: release
          path: release
      - name: Check the files
        working-directory: release
        run: |
          sha256sum --check --strict SHA256SUMS
          echo "VERSION=${GITHUB_REF_NAME#v}" >> "$GITHUB_ENV"
          echo "REGISTRY_HOST=${REGISTRY%%/*}" >> "$GITHUB_ENV"
      - uses: azure/setup-helm@v4
      - uses: sigstore/cosign-installer@v4.0.0
      - name: Log in # buildah, Helm and cosign use Docker's credentials
        uses: docker/login-action@v3
        with:
          registry: ${{ env.REGISTRY_HOST }}
          username: ${{ secrets.REGISTRY_USERNAME || github.actor }}
          password: ${{ secrets.REGISTRY_PASSWORD || github.token }}
      - name: Push the images and the charts
        id: push
        shell: bash # with pipefail
        run: |
          for name in faunadb fauna-operator; do
            buildah manifest create "$name"
            for archive in "release/$name-$VERSION"-*.oci.tar; do
              buildah manifest add "$name" "oci-archive:$PWD/$archive"
            done
            buildah manifest push --all --digestfile "$name.digest" "$name" "docker://$REGISTRY/$name:$VERSION"
            test -s "$name.digest" # Some versions of buildah exit with 0 after a failed push.
            echo "$name=$(cat "$name.digest")" >> "$GITHUB_OUTPUT"
          done
          for name in fauna-operator fauna-cluster; do
            helm push "release/$name-$VERSION.tgz" "oci://$REGISTRY/charts" 2>&1 | tee pushed
            echo "$name-chart=$(sed -n 's/^Digest: //p' pushed)" >> "$GITHUB_OUTPUT"
          done
      - name: Sign the images, the charts and the checksums
        env:
          DATABASE: ${{ steps.push.outputs.faunadb }}
          OPERATOR: ${{ steps.push.outputs.fauna-operator }}
          OPERATOR_CHART: ${{ steps.push.outputs.fauna-operator-chart }}
          CLUSTER_CHART: ${{ steps.push.outputs.fauna-cluster-chart }}
        run: |
          cosign sign --yes --recursive "$REGISTRY/faunadb@$DATABASE"
          cosign sign --yes --recursive "$REGISTRY/fauna-operator@$OPERATOR"
          cosign sign --yes "$REGISTRY/charts/fauna-operator@$OPERATOR_CHART"
          cosign sign --yes "$REGISTRY/charts/fauna-cluster@$CLUSTER_CHART"
          cosign sign-blob --yes --bundle release/SHA256SUMS.sigstore.json release/SHA256SUMS
      - name: Record the provenance of the files
        uses: actions/attest-build-provenance@v3
        with:
          subject-checksums: release/SHA256SUMS
      - name: Record the provenance of the database's image
        uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ env.REGISTRY }}/faunadb
          subject-digest: ${{ steps.push.outputs.faunadb }}
      - name: Record the provenance of the operator's image
        uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ env.REGISTRY }}/fauna-operator
          subject-digest: ${{ steps.push.outputs.fauna-operator }}
      - name: Create the GitHub release
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" release/* --verify-tag --notes "See CHANGELOG.md."
