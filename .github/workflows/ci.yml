name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      image: debian:12
      # The tests make network namespaces and mounts, and check that killed processes are gone.
      options: --privileged --init
    steps:
      - name: Install git
        run: |
          apt-get update
          apt-get install -y --no-install-recommends ca-certificates git
          git config --system --add safe.directory '*'
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the compatibility tests build release 0.8
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2 # .ci/run installs GCC, CMake and Node.js with it
      - run: .ci/run
