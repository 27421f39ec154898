# Runs .ci/run for each change, and builds and tests on Windows and macOS. For a tag, runs each step of
# .ci/steps.txt as a job, and makes a draft release with the packages and the images.
# This file passes actionlint, but has not run on GitHub.
name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:

permissions:
  contents: read

jobs:
  # The arguments of .ci/run for each job of `test`. A change has one job without arguments, and two for single steps.
  plan:
    runs-on: ubuntu-24.04
    outputs:
      steps: ${{ steps.list.outputs.steps }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: list
        shell: bash
        run: |
          steps='["", "without-root", "simulators"]'
          if [ "$GITHUB_REF_TYPE" = tag ]; then
            steps=$(.ci/run --list | awk '$2 != "manual" { print $1 }' | jq --compact-output --null-input --raw-input '[inputs]')
          fi
          echo "steps=$steps" >>"$GITHUB_OUTPUT"

  test:
    needs: plan
    strategy:
      fail-fast: false
      matrix:
        step: ${{ fromJSON(needs.plan.outputs.steps) }}
    runs-on: ubuntu-24.04
    # Each job also compiles what its step needs.
    timeout-minutes: 120
    # The tests install Debian's packages, mount file systems and create network namespaces.
    container:
      image: rust:1.100.1-bookworm
      options: --privileged --init
      volumes:
        - /usr/local/lib/android:/unused/android
        - /usr/share/dotnet:/unused/dotnet
    steps:
      # A runner promises only 14 GB, which the largest steps need for themselves.
      - name: Free disk space
        run: find /unused -mindepth 2 -delete
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # The test of upgrades builds the previous release.
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: actions/setup-go@v6
        with:
          go-version-file: tests/compat/go/go.mod
          cache-dependency-path: tests/compat/go/go.sum
      - uses: actions/setup-node@v5
        with:
          node-version-file: tests/ui/package.json
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - run: git config --global --add safe.directory "$PWD"
      - if: matrix.step == ''
        uses: actions/cache@v4
        with:
          # The stock clients for Go run without a network, so they need their modules too.
          path: |
            ~/.cache/muster-ci
            ~/go/pkg/mod
          key: ci-${{ hashFiles('rust-toolchain.toml', 'Cargo.lock', '**/package-lock.json', '**/requirements.txt', '**/go.sum') }}
      - run: .ci/run ${{ matrix.step }}

  # The tests of the real binary need Linux. These systems get the tests of rt::os, and tests/foreign
  # with their own program in every role. No download waits for this job.
  native:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { os: windows-2025, program: muster.exe }
          - { os: macos-15, program: muster }
    runs-on: ${{ matrix.os }}
    timeout-minutes: 60
    defaults:
      run:
        shell: bash
    env:
      # aws-lc then needs no assembler on Windows.
      AWS_LC_SYS_PREBUILT_NASM: "1"
      PYTHONUTF8: "1"
    steps:
      - run: git config --global core.autocrlf false
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: rustup toolchain install
      - run: cargo build --locked -p muster --bins
      - run: cargo test --locked -p rt --lib -- os::tests os::names os::windows
      - name: Install the client of Nacos
        run: |
          python -m pip install --requirement tests/protocols/clients/nacos/requirements.txt
          python -m pip install --no-deps nacos-sdk-python==3.2.0 a2a-sdk==0.3.26
      - run: python -B tests/foreign/main.py --verbose
        env:
          MUSTER_BINARY: target/debug/${{ matrix.program }}
          MUSTER_FOREIGN_WORK: target/test-foreign

  packages:
    if: github.ref_type == 'tag'
    needs: test
    runs-on: ubuntu-24.04
    # The .deb needs at least the C library of the system that builds it.
    container: ubuntu:22.04
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: amd64, arguments: --arch amd64, artifact: download-amd64 }
          - { name: arm64, arguments: --arch arm64, artifact: download-arm64 }
          - { name: windows, arguments: zip, artifact: untested-zip }
    # Only amd64 has run on real machines. Another platform that fails is left out of the release.
    continue-on-error: ${{ matrix.name != 'amd64' }}
    steps:
      - name: Install git, a C compiler and rustup
        shell: bash
        run: |
          apt-get update
          apt-get install -y --no-install-recommends build-essential ca-certificates curl git
          git config --global --add safe.directory "$PWD"
          curl --fail --silent --show-error https://sh.rustup.rs | sh -s -- -y --default-toolchain none
          echo "$HOME/.cargo/bin" >>"$GITHUB_PATH"
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the tag names this version
        run: grep -xF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: rustup toolchain install
      - if: matrix.name == 'arm64'
        run: |
          scripts/install-packages crossbuild-essential-arm64 qemu-user
          rustup target add aarch64-unknown-linux-gnu
      - if: matrix.name == 'windows'
        run: |
          scripts/install-packages gcc-mingw-w64-x86-64-win32 nasm zip
          rustup target add x86_64-pc-windows-gnu
      - run: scripts/package ${{ matrix.arguments }}
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.artifact }}
          path: target/packages/
          if-no-files-found: error

  # The job `native` uses Microsoft's compiler. The published program is built with MinGW, so test it too.
  published-zip:
    needs: packages
    runs-on: windows-2025
    continue-on-error: true
    timeout-minutes: 30
    defaults:
      run:
        shell: bash
    env:
      PYTHONUTF8: "1"
    steps:
      - run: git config --global core.autocrlf false
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/download-artifact@v5
        with:
          name: untested-zip
          path: target/packages
      - name: Unpack the program
        run: |
          python -m zipfile --extract target/packages/muster-*.zip target/unpacked
          mv target/unpacked/*/muster.exe target/
      - name: Install the client of Nacos
        run: |
          python -m pip install --requirement tests/protocols/clients/nacos/requirements.txt
          python -m pip install --no-deps nacos-sdk-python==3.2.0 a2a-sdk==0.3.26
      - run: python -B tests/foreign/main.py --verbose
        env:
          MUSTER_BINARY: target/muster.exe
          MUSTER_FOREIGN_WORK: target/test-foreign
      - uses: actions/upload-artifact@v4
        with:
          name: download-windows
          path: target/packages/

  # Each image is built on a machine of its architecture, because a build under emulation takes hours.
  images:
    if: github.ref_type == 'tag'
    needs: test
    continue-on-error: ${{ matrix.arch != 'amd64' }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - { arch: amd64, os: ubuntu-24.04 }
          - { arch: arm64, os: ubuntu-24.04-arm }
    runs-on: ${{ matrix.os }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Build the image
        shell: bash
        run: |
          version=${GITHUB_REF_NAME#v}
          docker build -f packaging/Containerfile -t "muster:$version" .
          docker run --rm "muster:$version" version
          docker save "muster:$version" | gzip >"muster-$version-image-${{ matrix.arch }}.tar.gz"
      - uses: actions/upload-artifact@v4
        with:
          name: download-image-${{ matrix.arch }}
          path: muster-*-image-*.tar.gz
          if-no-files-found: error

  release:
    needs: [packages, published-zip, images]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          pattern: download-*
          merge-multiple: true
      - run: sha256sum muster* >SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --generate-notes muster* SHA256SUMS
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
