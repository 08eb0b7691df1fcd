# An image with the command `samestep`, from the archive of `pack`:
#
#   cli/pack
#   docker build --file cli/Dockerfile --tag samestep target/release-archive
#   docker run --rm --user "$(id -u)" --volume "$PWD:/project" samestep test
#
# The base needs at least the glibc that `pack` prints. A service without an image sees the programs of the base.
ARG BASE=debian:stable-slim
FROM $BASE
ADD samestep-*.tar.gz /opt/
RUN ln -s /opt/samestep-*/samestep /usr/local/bin/samestep
ENV SAMESTEP_CACHE=/tmp/samestep
USER 1000
WORKDIR /project
ENTRYPOINT ["samestep"]
