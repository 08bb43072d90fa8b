# Two images. The last has both programs, and what compose files, health checks and test containers expect of Kafka's images.
# `--target small` has only the static broker.
#
# The first stage compiles, and needs BuildKit. `--build-arg PROGRAMS=--broker-only` leaves out the worker.
# docker/build.sh replaces that stage with programs that exist already.
ARG BUILDER=rust:1-bookworm
FROM ${BUILDER} AS files
COPY scripts/setup.sh /setup.sh
RUN /setup.sh image-source
ARG PROGRAMS
# Cargo compares times, so it builds a copy of the source in which a file is new exactly if its content has changed.
RUN --mount=type=bind,target=/context \
    --mount=type=cache,id=thalweg-source,target=/src,sharing=locked \
    --mount=type=cache,id=thalweg-crates,target=/usr/local/cargo/registry,sharing=locked \
    rsync --recursive --links --perms --checksum --delete --exclude=/target /context/ /src/ && \
    /src/docker/rootfs.sh /rootfs $PROGRAMS

FROM scratch AS small
COPY --from=files /rootfs/small/ /
# Folders that the user below owns, so that a new volume is owned by it, too.
COPY --from=files --chown=1000:1000 /rootfs/folders/ /
USER 1000:1000
VOLUME /var/lib/thalweg
EXPOSE 9092 9644
# Data goes to the first of these that is a volume, else to the last.
ENV THALWEG_VOLUMES=/bitnami/kafka/data:/tmp/kraft-combined-logs:/tmp/kafka-logs:/var/lib/kafka/data:/var/lib/thalweg
# So that `docker exec … /thalweg topic list` finds the node wherever its listeners are named.
ENV THALWEG_BOOTSTRAP=127.0.0.1:9092
# Where metrics, /livez and /readyz are, unless the settings say.
ENV THALWEG_METRICS=0.0.0.0:9644
ENTRYPOINT ["/thalweg"]
CMD ["start"]

FROM scratch AS compatible
COPY --from=files /rootfs/compatible/ /
COPY --from=files --chown=1000:0 /rootfs/folders/ /
VOLUME /var/lib/kafka/data
EXPOSE 9092 9644
ENV PATH=/opt/kafka/bin:/usr/local/bin:/usr/bin
ENV THALWEG_VOLUMES=/bitnami/kafka/data:/var/lib/redpanda/data:/kafka/data:/kafka:/tmp/kraft-combined-logs:/tmp/kafka-logs:/var/lib/thalweg:/var/lib/kafka/data
# The container starts as its superuser, gives the data folder to this user and goes on as that one.
ENV THALWEG_USER=1000:0
ENV THALWEG_BOOTSTRAP=127.0.0.1:9092
ENV THALWEG_METRICS=0.0.0.0:9644
ENTRYPOINT ["/entrypoint.sh"]
CMD ["/etc/kafka/docker/run"]
