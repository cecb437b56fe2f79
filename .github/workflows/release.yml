# Builds and checks the packages of a release, and attaches them to a draft. It publishes to no registry.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  packages:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { architecture: x86_64, runner: ubuntu-24.04 }
          - { architecture: aarch64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 240
    container:
      # A program that is built here also runs on Ubuntu 22.04. The check of its symbol versions enforces that.
      image: debian:12
      # The checks mount file systems and create network namespaces.
      options: --privileged
    defaults:
      run:
        shell: bash
    steps:
      - name: Install what the actions need
        run: |
          apt-get update
          apt-get install --yes --no-install-recommends build-essential bzip2 ca-certificates curl git python3-venv
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: dtolnay/rust-toolchain@1.95.0
      - uses: mamba-org/setup-micromamba@v2
      - name: Check the tag
        if: github.ref_type == 'tag'
        run: test "v$(cargo pkgid --package tidewater | sed 's/.*[#@]//')" = "$GITHUB_REF_NAME"
      - name: Build and check
        run: |
          git config --global --add safe.directory "$PWD"
          cargo fetch --locked
          cargo xtask dist build check
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.architecture }}
          path: target/packages
          if-no-files-found: error

  draft:
    if: github.ref_type == 'tag'
    needs: packages
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
      - name: Merge the artifacts
        # Both jobs make the chart and the Compose file. The last check fails if their copies differ.
        run: |
          mkdir release
          cp x86_64/* release
          cp aarch64/* release
          sort --unique x86_64/SHA256SUMS aarch64/SHA256SUMS > release/SHA256SUMS
          cd release
          sha256sum --check --strict SHA256SUMS
      - name: Create the draft
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "" release/*
