# Tests each change, and makes a draft release of each tag. The steps that test and build also run on any Debian machine.
name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  # A run by hand builds and tests the files of a release without a tag, and keeps them as artifacts.
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        include:
          - runner: ubuntu-24.04
            # A hosted runner does not know the last source that passed, so it also runs the long tier.
            command: .ci/run && .ci/run --long
          # The servers and clients of the second tier have been tried only on x86-64.
          - runner: ubuntu-24.04-arm
            command: scripts/test.sh quick flow-tests
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 300
    container:
      image: rust:1.95-bookworm
      # Some tests mount file systems and trace the broker.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory "$PWD"
      - run: echo "CARGO_TARGET_DIR=$PWD/target" >>"$GITHUB_ENV"
      - run: rustup component add clippy rustfmt
      - uses: actions/setup-go@v5
        with:
          go-version: stable
          cache: false
      - uses: actions/setup-node@v4
        with:
          node-version: 22
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: Swatinem/rust-cache@v2
      - run: ${{ matrix.command }}

  release:
    if: github.ref_type == 'tag' || github.event_name == 'workflow_dispatch'
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v4
      - run: rustup default 1.95
      - run: cargo install --locked cargo-deny && cargo deny check advisories licenses sources
      - if: runner.os == 'Linux'
        uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - if: runner.os == 'macOS'
        run: brew install coreutils gnu-tar go kcat
      - run: scripts/release.sh ${TAG:+--tag "$TAG"}
        env:
          TAG: ${{ github.ref_type == 'tag' && github.ref_name || '' }}
      - run: scripts/test-wheel.sh target/archives/*.whl
      - if: runner.os == 'Linux'
        run: |
          sudo scripts/test-release.sh target/archives/thalweg-[0-9]*.tar.gz
          docker/test.sh target/archives/thalweg-images-*.tar.gz
          scripts/install.sh target/archives/thalweg-[0-9]*.tar.gz --root "$RUNNER_TEMP"
          for image in rockylinux:9 amazonlinux:2023; do
            docker run --rm --volume "$RUNNER_TEMP/bin:/programs:ro" "$image" /programs/thalweg-flow --version
          done
      - if: runner.os == 'macOS'
        run: |
          scripts/install.sh target/archives/thalweg-[0-9]*.tar.gz --root "$RUNNER_TEMP"
          PATH=$RUNNER_TEMP/bin:$PATH scripts/demo.sh --installed
          scripts/test.sh
      - uses: actions/upload-artifact@v4
        with:
          name: release-${{ matrix.runner }}
          path: target/archives/
          compression-level: 0
          if-no-files-found: error

  draft:
    if: github.ref_type == 'tag'
    needs: [test, release]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          merge-multiple: true
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." ./*.tar.gz ./*.whl ./*.sha256
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
