# Packages the static binary, which embeds the manual. See docs/start/install.md.
#
#   .ci/release build && .ci/release image
#   docker run --rm -it -v /var/run/docker.sock:/var/run/docker.sock skep
#
# The image has no ssh and no docker CLI, so it supports neither ssh:// endpoints nor stack deploys.
FROM scratch
ARG TARGET=x86_64-unknown-linux-musl
COPY target/$TARGET/release/skep /skep
# `.ci/release image` puts the CA certificates in target/image-root. The brackets make it optional.
COPY LICENSE target/image-roo[t] /
ENV HOME=/home TERM=xterm-256color LANG=C.UTF-8
ENTRYPOINT ["/skep"]
