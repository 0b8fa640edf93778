# An image with the static binaries and nothing else. Run this in the root of the repository:
#
#   docker build -f deploy/Dockerfile -t quorate .
#
# To package a binary that you have, use its directory as the context, and add --build-arg PROGRAM=prebuilt.
# If it is dynamically linked, also name an image with its libraries: --build-arg BASE=debian:12-slim.
ARG PROGRAM=compiled
ARG BASE=scratch

FROM rust:1.100-bookworm AS compiler
# The text that `quorate --version` shows as the commit.
ARG QUORATE_COMMIT=unknown
# 1 enables profile-guided optimization, which makes the build take more than twice as long.
ARG PGO=0
WORKDIR /source
COPY . .
RUN --mount=type=cache,target=/cache \
    export QUORATE_CACHE=/cache PORTABLE=0 && scripts/env.sh scripts/pgo.sh scripts/static.sh && \
    scripts/env.sh scripts/kafka.sh && install -D -t /programs /cache/target/dist/static/quorate /cache/target/dist/static/quorate-kafka

FROM scratch AS compiled
COPY --from=compiler /programs/ /programs/

FROM scratch AS prebuilt
# The pattern matches quorate, and quorate-kafka if the directory has it.
COPY --chmod=755 quorat*[ea] /programs/

FROM ${PROGRAM} AS program
# Creates the directory without a shell.
WORKDIR /empty

FROM ${BASE}
LABEL org.opencontainers.image.title=Quorate
COPY --from=program /programs/ /usr/bin/
# A new volume takes its owner from this directory.
COPY --from=program --chown=7000:7000 /empty /var/lib/quorate
# For `quorate dev`: its default directory, and the parent of a temporary one.
COPY --from=program --chown=7000:7000 /empty /quorate-dev
COPY --from=program --chown=7000:7000 /empty /tmp
ENV PATH=/usr/bin
USER 7000:7000
EXPOSE 7000 9042 9160 9180
ENTRYPOINT ["/usr/bin/quorate"]
CMD ["serve"]
