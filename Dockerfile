# Packages the static binary, which embeds the manual. Build that first; see docs/install.md.
#
#   docker build -t skep .
#   docker run --rm -it -v /var/run/docker.sock:/var/run/docker.sock skep
#
# The image has no ssh and no docker CLI, so it supports neither ssh:// endpoints nor stack deploys.
FROM scratch
COPY target/x86_64-unknown-linux-gnu/release/skep /skep
ENV HOME=/home TERM=xterm-256color LANG=C.UTF-8
ENTRYPOINT ["/skep"]
