name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.event.pull_request.number || github.sha }}
  cancel-in-progress: true

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    # The system tests install Debian's packages, and create namespaces, cgroups and loop devices.
    # They also mount overlays, which cannot lie on the container's own overlay.
    container:
      image: node:26-bookworm
      options: --privileged --init --cgroupns=host
      volumes:
        - /dev:/dev
        - /tmp
        - /var/cache/fnd-tests
    steps:
      - uses: actions/checkout@v6
        with:
          # The upgrade tests build the earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - name: Let root use the checkout, which belongs to the runner's user
        run: chown -R root:root .
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Test the change
        if: github.event_name == 'push' || github.event_name == 'pull_request'
        env:
          BASE: ${{ github.event.pull_request.base.sha || github.event.before }}
        # The base is unknown after a forced push, and after the first one.
        run: |
          if git cat-file -e "$BASE"; then .ci/run --since "$BASE"; else .ci/run; fi
      - name: Run every test
        if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        run: .ci/run --all

  client:
    strategy:
      fail-fast: false
      matrix:
        runner: [macos-latest, windows-latest]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 15
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - name: Build the client and a server
        run: |
          npm run build
          npm run build -- --target linux-x64
      - name: Run the client
        run: |
          dist/fnd --version
          dist/fnd init service '.tmp/new é/shop'
          test -f '.tmp/new é/shop/app.yaml'
          dist/fnd dev 2> .tmp/refusal || test $? = 2
          grep 'only on Linux' .tmp/refusal
      - name: Install it with npm
        run: npm install --global --ignore-scripts "./$(npm pack --silent)"
      # On Windows, PowerShell starts it through another of npm's shims than bash does.
      - name: Run the installed command
        shell: pwsh
        run: fnd --version
