# Builds the wheels, the source archives and the image of a tag such as v0.4.0. It publishes nothing.
name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  gate:
    uses: ./.github/workflows/gate.yml

  build:
    needs: gate
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - name: Check that the tag is the version
        run: grep -Fx "__version__ = \"${GITHUB_REF_NAME#v}\"" clients/ottla/__init__.py
      - uses: ./.github/actions/ci
        with:
          stages: package
      - run: sudo chown -R "$USER" dist
      - run: docker save --output "dist/ottla-image-${GITHUB_REF_NAME#v}.tar" "ottla:${GITHUB_REF_NAME#v}"
      - uses: actions/upload-artifact@v4
        with:
          name: ottla-${{ github.ref_name }}
          path: dist
          if-no-files-found: error
