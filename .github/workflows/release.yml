name: Release

on: workflow_dispatch

permissions:
  contents: read

concurrency: release

jobs:
  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    # The packages are built on Debian, and tested in systems that need mounts.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # for the tests of earlier releases
      - run: .ci/setup
      - run: ./dev release --check origin
      - run: ./dev package
      - run: ./dev package test
      - uses: actions/upload-artifact@v7
        with: { name: packages, path: target/packages }

  macos:
    needs: packages
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with: { name: packages, path: target/packages }
      - run: .ci/setup
      - run: .ci/installed packages

  # The Go module has the library for macOS too, so all packages wait for that job.
  tags:
    needs: macos
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - uses: actions/download-artifact@v8
        with: { name: packages, path: target/packages }
      - run: .ci/upload check
        env:
          GEM_HOST_API_KEY: ${{ secrets.GEM_HOST_API_KEY }}
          CARGO_REGISTRY_TOKEN: ${{ secrets.CARGO_REGISTRY_TOKEN }}
      - run: ./dev release origin

  # Each upload is a job, so that one that fails can be repeated alone.
  upload:
    needs: tags
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      contents: write
    strategy:
      fail-fast: false
      matrix:
        what: [files, gems, crate]
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with: { name: packages, path: target/packages }
      - run: .ci/upload ${{ matrix.what }}
        env:
          GH_TOKEN: ${{ github.token }}
          GEM_HOST_API_KEY: ${{ secrets.GEM_HOST_API_KEY }}
          CARGO_REGISTRY_TOKEN: ${{ secrets.CARGO_REGISTRY_TOKEN }}
