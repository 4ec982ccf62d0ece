# Publishes a release for a tag such as v0.2.0. The build steps are in .ci/release.
# Actions and compilers are pinned, and system packages come from stable distributions, so that a
# change elsewhere can't block a release.
name: release
on:
  push:
    tags: ["v[0-9]*"]
permissions:
  contents: read
env:
  CARGO_TERM_COLOR: never
  RUSTUP_TOOLCHAIN: 1.100.1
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
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - name: Check that the tag matches Cargo.toml
        run: test "$GITHUB_REF_NAME" = "v$(.ci/release version)"
      - name: Check that the changelog has this version
        run: .ci/release notes >/dev/null
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --target "$TARGET"
      - if: runner.os == 'Linux'
        run: sudo apt-get update && sudo apt-get install --yes musl-tools
      - run: .ci/release build "$TARGET"
      - run: .ci/release archive "$TARGET"
      - if: runner.os == 'Linux'
        uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with:
          go-version: 1.27.5
          cache: false
      - if: runner.os == 'Linux'
        name: Build the packages and the image
        run: |
          go install github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.49.1
          .ci/release packages "$TARGET"
          IMAGE="skep:$TARGET" .ci/release image "$TARGET"
          docker save --output "target/$TARGET.tar" "skep:$TARGET"
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: dist-${{ matrix.target }}
          path: target/dist
      - if: runner.os == 'Linux'
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: image-${{ matrix.target }}
          path: target/${{ matrix.target }}.tar
  test:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # See the job "swarm" in ci.yml.
    container:
      image: rust:1.100.1-bookworm
      options: --privileged --init --cgroupns host
      volumes:
        - /mnt/lab:/tmp
        - /lib/modules:/lib/modules:ro
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: dist-x86_64-unknown-linux-musl
          path: target/dist
      - run: chmod 1777 /tmp && apt-get update && apt-get install --yes kmod
      - run: tar -xzf target/dist/*.tar.gz -C target --strip-components 1
      - run: SKEP_BINARY=target/skep .ci/run release
  publish:
    needs: test
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
      id-token: write
      attestations: write
      artifact-metadata: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          pattern: dist-*
          path: target/dist
          merge-multiple: true
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          pattern: image-*
          path: target/images
          merge-multiple: true
      - run: .ci/release installers "$HOMEPAGE/releases/download/$GITHUB_REF_NAME"
      - run: .ci/release checksums
      - name: Sign the build provenance
        # Most of GitHub's plans offer this only to public repositories.
        if: ${{ !github.event.repository.private }}
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-checksums: target/dist/SHA256SUMS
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
          .ci/release notes >target/notes.md
          flags=(--verify-tag --notes-file target/notes.md)
          [[ $GITHUB_REF_NAME == *-* ]] && flags+=(--prerelease)
          gh release create "$GITHUB_REF_NAME" "${flags[@]}" target/dist/*
