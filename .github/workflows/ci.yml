# Calls the project's scripts, which hold all the logic. No host has run this file yet.
name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: debian:12
      options: --privileged --init # for /dev/fuse, mounts and network namespaces
    steps:
      - run: apt-get update && apt-get install -y git ca-certificates
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the full static analysis takes the files that changed last
      - run: ./scripts/test --lint
      - run: ./scripts/test
        if: ${{ !cancelled() }}

  package:
    if: github.ref_type == 'tag'
    needs: test
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    container: debian:12 # its package also installs on Debian 13
    steps:
      - run: apt-get update && apt-get install -y git ca-certificates
      - uses: actions/checkout@v4
      - run: ./scripts/package
      - run: sha256sum dqlitefs_*.deb dqlitefs_*_source.tar.gz >SHA256SUMS
        working-directory: build
      - uses: actions/upload-artifact@v4
        with:
          name: dqlitefs-${{ runner.arch }}
          path: |
            build/dqlitefs_*.deb
            build/dqlitefs_*_source.tar.gz
            build/SHA256SUMS
          if-no-files-found: error
