# Builds the Debian package and installs it in a small image. From the top of the checkout:
#   docker build -f contrib/Dockerfile -t keyless .
FROM rust:1-slim-bookworm AS build
WORKDIR /src
COPY . .
RUN contrib/package --out /dist

FROM debian:bookworm-slim
COPY --from=build /dist/*.deb /tmp/
COPY contrib/compose-init /usr/local/bin/
# HTTPS webhooks need ca-certificates.
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates /tmp/*.deb \
    && rm -r /var/lib/apt/lists/* /tmp/*.deb /var/lib/keylessd/bitcoin.conf \
    && install -d -o keyless -g keyless -m 700 /var/lib/keylessd/.bitcoin
USER keyless
ENV HOME=/var/lib/keylessd
VOLUME /var/lib/keylessd/.bitcoin
ENTRYPOINT ["keylessd"]
