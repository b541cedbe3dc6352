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
ENV FND_DATA=/var/lib/fnd
VOLUME /var/lib/fnd
EXPOSE 8080 8081 18080
ENTRYPOINT ["/usr/local/bin/fnd"]
CMD ["serve"]
