FROM debian:13-slim
ARG PACKAGES="postgresql-17 patroni python3-etcd etcd-server etcd-client curl locales"
# The user gets a fixed id, because the files in the volumes outlast the image.
RUN apt-get update \
 && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends $PACKAGES \
 && rm -rf /var/lib/apt/lists/* /var/lib/postgresql/17 /etc/postgresql/17 \
 && localedef -i en_US -f UTF-8 en_US.UTF-8 \
 && groupmod -g 5432 postgres && usermod -u 5432 postgres \
 && install -d -o postgres -g postgres /data
COPY --chown=postgres member patroni.yml /opt/member/
ENV PATH=/opt/member:/usr/lib/postgresql/17/bin:/usr/sbin:/usr/bin LANG=C.UTF-8
USER postgres
CMD ["member", "run"]
