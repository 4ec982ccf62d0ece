# Describes the .deb and .rpm packages. `.ci/release packages` sets the variables.
name: skep
version: ${VERSION}
arch: ${ARCH}
section: admin
priority: optional
license: MIT
homepage: ${HOMEPAGE}
maintainer: ${MAINTAINER}
description: |
  Terminal UI for Docker Swarm
  skep shows nodes, services, tasks and logs live, explains what is wrong, and
  previews every change before applying it.
overrides:
  deb:
    recommends: [openssh-client]
  rpm:
    recommends: [openssh-clients]
contents:
  - { src: "${STAGING}/skep", dst: /usr/bin/skep, expand: true }
  - { src: "${STAGING}/skep.1.gz", dst: /usr/share/man/man1/skep.1.gz, expand: true }
  - src: ${STAGING}/completions/skep.bash
    dst: /usr/share/bash-completion/completions/skep
    expand: true
  - src: ${STAGING}/completions/skep.fish
    dst: /usr/share/fish/vendor_completions.d/skep.fish
    expand: true
  - src: ${STAGING}/completions/_skep
    dst: /usr/share/zsh/vendor-completions/_skep
    expand: true
    packager: deb
  - src: ${STAGING}/completions/_skep
    dst: /usr/share/zsh/site-functions/_skep
    expand: true
    packager: rpm
  - { src: LICENSE, dst: /usr/share/doc/skep/copyright, packager: deb }
  - { src: LICENSE, dst: /usr/share/licenses/skep/LICENSE, type: license, packager: rpm }
