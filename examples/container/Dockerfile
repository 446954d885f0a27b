# An image with the Go service of examples/go/service and the portalock command. In the root of the repository:
#
#   docker build -f examples/container/Dockerfile -t service .

FROM docker.io/library/rust:1.100-bookworm AS library
RUN apt-get update && apt-get install -y --no-install-recommends cmake
COPY . /src
WORKDIR /src
# /runtime gets the library, the command and the licences, without the files for compilers.
RUN cmake -S . -B /build -DCMAKE_INSTALL_PREFIX=/usr -DPORTALOCK_BUILD_STATIC=OFF \
    && cmake --build /build \
    && cmake --install /build \
    && DESTDIR=/runtime cmake --install /build \
    && packaging/notices "$(rustc --print host-tuple)" >/runtime/usr/share/doc/portalock/THIRD-PARTY \
    && cd /runtime/usr \
    && rm -r /build include share/portalock lib/*/cmake lib/*/pkgconfig lib/*/libportalock.so

FROM library AS build
RUN apt-get update && apt-get install -y --no-install-recommends golang-go
WORKDIR /src/examples/go
RUN go build -trimpath -o /service ./service

FROM docker.io/library/debian:bookworm-slim
# rediss:// URLs need the CA certificates.
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates && rm -r /var/lib/apt/lists/*
COPY --from=library /runtime /
COPY --from=build /service /service
# Kubernetes can check runAsNonRoot only for a numeric user.
USER 65534:65534
EXPOSE 8080
# With the brackets no shell is started, so the service itself gets SIGTERM.
ENTRYPOINT ["/service"]
