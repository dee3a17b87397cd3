# Publishes the release for a tag. See "A new version" in docs/contributing.md.
name: Release

on:
  push:
    tags: ['v[0-9]*']

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container: golang:1.26-bookworm
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global --add safe.directory '*'
      - name: Check the tag against the SDKs and the changelog
        run: |
          version=$(scripts/sdk-version)
          [ "v$version" = "$GITHUB_REF_NAME" ] || { echo "the SDKs say $version; update the files that scripts/sdk-version reads"; exit 1; }
          mkdir -p build
          awk -v version="$version" '/^## / { wanted = ($2 == version); next } wanted' CHANGELOG.md |
            sed "s#](docs/#]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/docs/#g" >build/notes.md
          [ -s build/notes.md ] || { echo "add a section $version to CHANGELOG.md"; exit 1; }
      - run: apt-get update -q && apt-get install -qy --no-install-recommends python3-pip
      - run: make release
      - run: scripts/reproduce
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: |
            build/release
            build/notes.md
  # Only this job may write, and it runs none of the code that the build downloads.
  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          name: release
          path: build
      # Go finds a version of a nested module by a tag that starts with its folder, such as node/client/v0.1.0.
      - name: Tag the Go SDK and the client
        run: |
          git push --atomic origin $(sed -n "s#.* => \./\(.*\)#HEAD:refs/tags/\1/$GITHUB_REF_NAME#p" go.work)
      - env:
          GH_TOKEN: ${{ github.token }}
        run: >-
          gh release create "$GITHUB_REF_NAME" build/release/* --verify-tag --notes-file build/notes.md
          --title "Covey ${GITHUB_REF_NAME#v}" --prerelease=${{ contains(github.ref_name, '-') }}
