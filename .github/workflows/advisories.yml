name: Advisories

# An advisory can appear without any commit, and must not fail an unrelated change. So this is no part of CI.
on:
  schedule:
    - cron: "17 5 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  crates:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v7
      - run: ./dev advisories
