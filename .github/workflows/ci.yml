# Hosted CI. The checks themselves are in .ci/run, which runs the same on any machine.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Run the gate as root, so that no test is skipped
        run: |
          sudo apt-get update
          sudo env "PATH=$PATH" "HOME=$HOME" .ci/run
