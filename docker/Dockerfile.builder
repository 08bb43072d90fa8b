# The compilers of scripts/release.sh, with scripts/ as the context. The worker needs the glibc and the libstdc++ of this image.
ARG RUST=1
FROM rust:${RUST}-slim AS rust

FROM ubuntu:22.04
COPY --from=rust /usr/local/cargo /usr/local/cargo
COPY --from=rust /usr/local/rustup /usr/local/rustup
ENV RUSTUP_HOME=/usr/local/rustup PATH=/usr/local/cargo/bin:$PATH HOME=/tmp
COPY setup.sh /setup.sh
# The build runs as the checkout's owner, who can install no packages, and adds Rust targets.
RUN ROCKSDB_COMPILE=1 CARGO_HOME=/usr/local/cargo /setup.sh dist flow && chmod -R a+w /usr/local/rustup
