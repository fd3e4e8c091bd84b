name: Set up test tools
description: Install micromamba and Node.js, and restore the tool cache that `make tools` fills.

inputs:
  cache-name:
    description: Name of the cache. Jobs that need different tools must use different names.
    required: true

runs:
  using: composite
  steps:
    # With micromamba on the PATH, `make tools` installs prebuilt programs instead of compiling them.
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
    - uses: actions/setup-node@v6
      with:
        node-version: 26
    - uses: actions/cache@v5
      with:
        # The product images change with every commit, and the rest is temporary build state.
        path: |
          ~/.cache/fauna-tools/*
          !~/.cache/fauna-tools/images
          !~/.cache/fauna-tools/buildah
          !~/.cache/fauna-tools/go-work*
        key: >-
          tools-${{ inputs.cache-name }}-${{ runner.arch }}-${{ hashFiles(
          'tools/devcluster/tool_versions.py',
          'tools/devcluster/builders.py',
          'tools/devcluster/**/*.c',
          'tools/devcluster/**/*.go',
          'tools/devcluster/**/go.*') }}
