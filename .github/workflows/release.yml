# Builds the packages, the images, the chart and the manual of a tag, and attaches them to a draft of a release in this repository.
# docs/development/README.md has the steps of a release.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  packages:
    runs-on: ubuntu-24.04
    # The Debian package needs a C library as new as that of its build, so the build uses Debian 12.
    container: rust:1.100-bookworm
    timeout-minutes: 120
    strategy:
      matrix:
        include:
          - architecture: x86_64
            tools: musl-tools
          - architecture: aarch64
            tools: musl-tools musl-dev:arm64 gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user
    env:
      ARCHITECTURE: ${{ matrix.architecture }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Install the tools
        run: |
          dpkg --add-architecture arm64
          apt-get update
          apt-get install --yes --no-install-recommends ca-certificates dpkg-dev tzdata ${{ matrix.tools }}
          rustup target add "$ARCHITECTURE-unknown-linux-gnu" "$ARCHITECTURE-unknown-linux-musl"
      - name: Check the tag, and make the packages
        run: cargo xtask package --tag "$GITHUB_REF_NAME" --architecture "$ARCHITECTURE" --output target/packages
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.architecture }}
          path: target/packages
          if-no-files-found: error

  manual:
    runs-on: ubuntu-24.04
    container: rust:1.100-bookworm
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Install mdBook
        run: cargo install mdbook --version 0.5.2 --locked
      - name: Build the site, and check its links
        run: |
          git config --global --add safe.directory "$PWD"
          cargo xtask site --mdbook mdbook --output target/shoal-manual
          tar --create --gzip --directory target --file "target/shoal-manual-${GITHUB_REF_NAME#v}.tar.gz" shoal-manual
      - uses: actions/upload-artifact@v7
        with:
          name: manual
          path: target/shoal-manual-*.tar.gz
          if-no-files-found: error

  release:
    needs: [packages, manual]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          path: packages
          merge-multiple: true
      - name: Pack the chart
        run: helm package packaging/helm/shoal --destination packages
      - name: Write the checksums
        working-directory: packages
        run: sha256sum shoal* > SHA256SUMS
      - name: Create the draft
        env:
          GH_TOKEN: ${{ github.token }}
        run: >-
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "Shoal ${GITHUB_REF_NAME#v}"
          --notes "CHANGELOG.md lists the changes, and the steps before an upgrade." packages/*
