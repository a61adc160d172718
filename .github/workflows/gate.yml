name: Gate
on:
  push:
    branches: ["**"]
  pull_request:
  workflow_call:
permissions:
  contents: read
jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the upgrade installs a release from the history
      - uses: ./.github/actions/ci

  macos:
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: |
          brew install helm kcat postgresql@17
          echo "$(brew --prefix postgresql@17)/bin" >>"$GITHUB_PATH"
      - run: make test selected
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: failures-macos
          path: .test-failures
          include-hidden-files: true
          if-no-files-found: ignore
