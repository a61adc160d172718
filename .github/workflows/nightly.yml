name: Nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      stages: ${{ steps.list.outputs.stages }}
      campaigns: ${{ steps.list.outputs.campaigns }}
    steps:
      - uses: actions/checkout@v5
      - id: list
        run: |
          echo "stages=$(.ci/run list | jq -Rc 'split(" ")')" >>"$GITHUB_OUTPUT"
          echo "campaigns=$(python3 -I tests/tools/tasks.py nightly)" >>"$GITHUB_OUTPUT"

  stage:
    needs: list
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        stage: ${{ fromJSON(needs.list.outputs.stages) }}
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the upgrades install releases from the history
      - uses: ./.github/actions/ci
        with:
          stages: ${{ matrix.stage }}

  campaign:
    needs: list
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        campaign: ${{ fromJSON(needs.list.outputs.campaigns) }}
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
