name: Release

on:
  push:
    tags: ['v*']

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    # The servers embed this system's C++ runtime, which needs its glibc or a newer one.
    container: node:26-bookworm
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Check that the tag names the version
        run: |
          version=$(node -p 'require("./package.json").version')
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "The tag is $GITHUB_REF_NAME, but package.json has the version $version." >&2
            exit 1
          fi
      - name: Install the C++ runtime for arm64
        run: apt-get update && apt-get install -y libstdc++6-arm64-cross
      - name: Build the release folder
        run: FND_COMMIT=${GITHUB_SHA::8} npm run build -- --release dist/release
      - uses: actions/upload-artifact@v6
        with:
          name: release
          path: dist/release
          if-no-files-found: error
          retention-days: 7

  try:
    needs: build
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 15
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: release
          path: release
      - name: Install the executable for glibc, and call a function
        run: |
          (cd release && sha256sum --check SHA256SUMS)
          sh release/install.sh --dir bin
          echo 'export default (name: string) => "hello " + name' > hello.ts
          test "$(bin/fnd run hello.ts -d Ada)" = 'hello Ada'
      - name: Install the executable for musl, which starts it
        run: >
          docker run --rm --volume "$PWD/release:/release:ro" alpine:3
          sh -ec 'apk add libstdc++ libgcc && sh /release/install.sh'

  publish:
    needs: try
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: release
          path: release
      - name: Attach the files to the tag's release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          tag=$GITHUB_REF_NAME
          # An immutable release takes files only while it is a draft.
          if ! immutable=$(gh release view "$tag" --json isImmutable --jq .isImmutable); then
            changelog=$GITHUB_SERVER_URL/$GH_REPO/blob/$tag/CHANGELOG.md
            gh release create "$tag" --draft --verify-tag --title "fnd ${tag#v}" \
              --notes "Read the [changelog]($changelog) before you upgrade."
          elif [ "$immutable" = true ]; then
            gh release download "$tag" --pattern SHA256SUMS --output - | cmp - release/SHA256SUMS && exit
            echo "$tag is published and immutable, but lacks these files; tag a new version." >&2
            exit 1
          fi
          gh release upload "$tag" release/* --clobber
          gh release edit "$tag" --draft=false
