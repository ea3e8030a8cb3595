# Runs the full test suite with privileges, and the quick tier as an ordinary user. This workflow has been
# checked with actionlint, but has never run on GitHub. See docs/development/testing.md.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  full:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - name: Build the image
        run: docker build --tag krg .
      # The volumes are necessary because a lab's overlay mounts cannot keep their changes on another overlay.
      - name: Run all tests
        run: docker run --rm --init --privileged -v /run -v /tmp -v /var/tmp krg .ci/run

  unprivileged:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: npm test
