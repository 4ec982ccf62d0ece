# Runs the checks of .ci/run, and builds each target that is released.
name: ci
on: [push, pull_request]
permissions:
  contents: read
env:
  CARGO_TERM_COLOR: never
  INSTA_UPDATE: "no"
jobs:
  test:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install stable --profile minimal --component rustfmt,clippy
      - run: cargo fmt --check
      - run: cargo clippy --locked --all-targets -- -D warnings
      - run: cargo doc --locked --no-deps --lib --document-private-items
        env:
          RUSTDOCFLAGS: -D warnings
      - run: cargo test --locked
  macos:
    runs-on: macos-15
    timeout-minutes: 60
    env:
      # The default is behind a symbolic link, and leaves little room for the paths of sockets.
      TMPDIR: /private/tmp
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install stable --profile minimal
      - run: ulimit -Sn 10240 && cargo test --locked --no-fail-fast
  swarm:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # The lab takes Engine 20.10 from Debian 12, and its nodes need a /tmp that is not an overlay.
    container:
      image: rust:bookworm
      options: --privileged --init --cgroupns host
      volumes:
        - /mnt/lab:/tmp
        - /lib/modules:/lib/modules:ro
    steps:
      - uses: actions/checkout@v7
      - run: chmod 1777 /tmp && apt-get update && apt-get install --yes kmod
      - uses: mamba-org/setup-micromamba@v3
      - run: .ci/run swarm
  targets:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { target: x86_64-unknown-linux-musl, runner: ubuntu-24.04 }
          - { target: aarch64-unknown-linux-musl, runner: ubuntu-24.04-arm }
          - { target: x86_64-apple-darwin, runner: macos-15-intel }
          - { target: aarch64-apple-darwin, runner: macos-15 }
    runs-on: ${{ matrix.runner }}
    env:
      TARGET: ${{ matrix.target }}
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install stable --profile minimal --target "$TARGET"
      - if: runner.os == 'Linux'
        run: sudo apt-get update && sudo apt-get install --yes musl-tools
      - run: cargo run --locked --target "$TARGET" -- --demo calm check
  msrv:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install 1.100 --profile minimal
      - run: cargo +1.100 check --locked --all-targets
  deny:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v7
      - uses: EmbarkStudios/cargo-deny-action@v2
