# Publishes the files of cluster/release.sh for both architectures when a version is tagged.
name: release

on:
  push:
    tags: ['v*']

permissions:
  contents: read

jobs:
  build:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    # The oldest supported system, so that the program runs with its C library.
    container: rust:1.95-bookworm
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
      - name: Build
        run: |
          git config --global --add safe.directory "$PWD"
          KEELSON_RELEASE_URL=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/releases/download/$GITHUB_REF_NAME cluster/release.sh dist
      - name: Install it, and compare its version with the tag
        run: |
          dist/install.sh --no-start
          test "$(keelson --version)" = "keelson ${GITHUB_REF_NAME#v}"
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.runner }}
          path: dist

  publish:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          path: built
      - name: Publish
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          mkdir dist
          for one in built/*; do cp "$one"/* dist; done
          sort -u built/*/SHA256SUMS >dist/SHA256SUMS
          (cd dist && sha256sum --check SHA256SUMS)
          gh release create "$GITHUB_REF_NAME" --verify-tag --notes 'CHANGELOG.md says what has changed, and how to upgrade.' dist/*
