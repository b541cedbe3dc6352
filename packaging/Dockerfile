# An image of fnd. Build it in a release folder: docker build -t fnd .
# Functions that are programs find their interpreters in BASE. A musl TARGET needs a musl BASE.
ARG BASE=debian:bookworm-slim

FROM ${BASE} AS executable
ARG TARGET=@TARGET@
COPY fnd-@VERSION@-${TARGET} /fnd
# A download loses the mode. Setting it in this stage keeps a second copy out of the image.
RUN chmod 755 /fnd

FROM ${BASE}
COPY --from=executable /fnd /usr/local/bin/fnd
COPY docker-entrypoint.sh /
# Programs need root certificates for HTTPS. A base without any gets those that fnd contains.
RUN roots=/etc/ssl/certs/ca-certificates.crt; [ -s $roots ] || BUN_BE_BUN=1 \
  /bin/sh /docker-entrypoint.sh -e "await Bun.write('$roots', tls.rootCertificates.join('\n') + '\n')"
ENV FND_DATA=/var/lib/fnd
VOLUME /var/lib/fnd
EXPOSE 8080 8081 18080
ENTRYPOINT ["/bin/sh", "/docker-entrypoint.sh"]
CMD ["serve"]
