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
      - name: Remove the wheel that fits only this machine's distribution
        run: rm dist/*-linux_x86_64.whl
      - run: docker save --output "dist/ottla-image-${GITHUB_REF_NAME#v}.tar" "ottla:${GITHUB_REF_NAME#v}"
      - uses: actions/upload-artifact@v4
        with:
          name: ottla-${{ github.ref_name }}
          path: dist
          if-no-files-found: error

  # pyproject.toml has the settings of cibuildwheel.
  compiled-wheel:
    needs: gate
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        # The platforms for which all libraries have wheels; see deploy/install.py.
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15]
    steps:
      - uses: actions/checkout@v5
      - uses: pypa/cibuildwheel@v4.4.0
      - uses: actions/upload-artifact@v4
        with:
          name: ottla-${{ github.ref_name }}-wheel-${{ matrix.runner }}
          path: wheelhouse/*.whl
          if-no-files-found: error
