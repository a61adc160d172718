name: Nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  all:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the upgrades install releases from the history
      - uses: ./.github/actions/ci
        with:
          stages: all

  campaign:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        campaign:
          - chaos MINUTES=20
          - chaos MINUTES=10 SECURE=1
          - chaos MINUTES=10 APP=listener
          - damage
          - exactly-once
          - property-long
          - reassign
          - simulate
          - simulate-planted
          - simulate-quorum
          - streams
          - upgrade
          - year
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - uses: ./.github/actions/ci
        with:
          stages: install
      - run: sudo env "PATH=$PATH" CI=true make campaign WHAT=${{ matrix.campaign }}
      - if: failure() # a campaign that fails keeps its folder, which belongs to root
        run: sudo tar --create --gzip --ignore-failed-read --file campaign.tar.gz /tmp/ottla-*
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: campaign-${{ strategy.job-index }}
          path: campaign.tar.gz
