# Calls the project's scripts, which hold all the logic. No host has run this file yet.
name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  schedule:
    - cron: "17 4 * * 1"

permissions:
  contents: read

env:
  CC: clang-22 # Debian 12 has no GCC 16

jobs:
  test:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: debian:12
      options: --privileged --init # for /dev/fuse, mounts and network namespaces
    steps:
      - run: apt-get update && apt-get install -y git ca-certificates clang-22
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the full static analysis takes the files that changed last
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: ./scripts/test --lint
      - run: ./scripts/test
        if: ${{ !cancelled() }}

  engines: # SQLite changes without a commit here. This job fails if it cannot get the newest version.
    if: github.event_name == 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: debian:12
      options: --privileged --init
    steps:
      - run: apt-get update && apt-get install -y git ca-certificates clang-22
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: .ci/release engines

  package:
    if: github.ref_type == 'tag'
    needs: test
    runs-on: ubuntu-24.04
    container: debian:12 # a later one would make the program need a later glibc
    steps:
      - run: apt-get update && apt-get install -y git ca-certificates clang-22
      - uses: actions/checkout@v4
      - run: ./scripts/package --release
      - uses: actions/upload-artifact@v4
        with:
          name: dqlitefs-${{ github.ref_name }}
          path: build/dist/
          if-no-files-found: error
