# Publishes a release for a tag such as v0.2.0. The build steps are in .ci/release.
name: release
on:
  push:
    tags: ["v[0-9]*"]
permissions:
  contents: read
env:
  CARGO_TERM_COLOR: never
  HOMEPAGE: ${{ github.server_url }}/${{ github.repository }}
  MAINTAINER: ${{ github.repository_owner }}
jobs:
  build:
    strategy:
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
      - name: Check that the tag matches Cargo.toml
        run: test "$GITHUB_REF_NAME" = "v$(.ci/release version)"
      - run: rustup toolchain install stable --profile minimal --target "$TARGET"
      - if: runner.os == 'Linux'
        run: sudo apt-get update && sudo apt-get install --yes musl-tools
      - run: .ci/release build "$TARGET"
      - run: .ci/release archive "$TARGET"
      - if: runner.os == 'Linux'
        uses: actions/setup-go@v7
        with:
          go-version: stable
          cache: false
      - if: runner.os == 'Linux'
        name: Build the packages and the image
        run: |
          go install github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.43.0
          .ci/release packages "$TARGET"
          IMAGE="skep:$TARGET" .ci/release image "$TARGET"
          docker save --output "target/$TARGET.tar" "skep:$TARGET"
      - uses: actions/upload-artifact@v7
        with:
          name: dist-${{ matrix.target }}
          path: target/dist
      - if: runner.os == 'Linux'
        uses: actions/upload-artifact@v7
        with:
          name: image-${{ matrix.target }}
          path: target/${{ matrix.target }}.tar
  test:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # See the job "swarm" in ci.yml.
    container:
      image: rust:bookworm
      options: --privileged --init --cgroupns host
      volumes:
        - /mnt/lab:/tmp
        - /lib/modules:/lib/modules:ro
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          name: dist-x86_64-unknown-linux-musl
          path: target/dist
      - run: chmod 1777 /tmp && apt-get update && apt-get install --yes kmod
      - uses: mamba-org/setup-micromamba@v3
      - run: tar -xzf target/dist/*.tar.gz -C target --strip-components 1
      - run: SKEP_BINARY=target/skep .ci/run release
  publish:
    needs: test
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          pattern: dist-*
          path: target/dist
          merge-multiple: true
      - uses: actions/download-artifact@v8
        with:
          pattern: image-*
          path: target/images
          merge-multiple: true
      - run: .ci/release installers "$HOMEPAGE/releases/download/$GITHUB_REF_NAME"
      - run: .ci/release checksums
      - name: Push the container image
        run: |
          repository=ghcr.io/${GITHUB_REPOSITORY,,}
          version=${GITHUB_REF_NAME#v}
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          images=()
          for file in target/images/*.tar; do
            target=$(basename "$file" .tar)
            image=$repository:$version-${target%%-*}
            docker load --input "$file"
            docker tag "skep:$target" "$image"
            docker push "$image"
            images+=("$image")
          done
          tags=(--tag "$repository:$version")
          [[ $version == *-* ]] || tags+=(--tag "$repository:latest")
          docker buildx imagetools create "${tags[@]}" "${images[@]}"
      - name: Create the release
        run: |
          flags=(--verify-tag --notes "See $HOMEPAGE/blob/$GITHUB_REF_NAME/CHANGELOG.md")
          [[ $GITHUB_REF_NAME == *-* ]] && flags+=(--prerelease)
          gh release create "$GITHUB_REF_NAME" "${flags[@]}" target/dist/*
