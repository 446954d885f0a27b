# An image with the Go service of examples/go/service and the portalock command. In the root of the repository:
#
#   ./dev package debian
#   docker build -f examples/container/Dockerfile -t service .

FROM docker.io/library/debian:bookworm-slim AS build
RUN apt-get update && apt-get install -y --no-install-recommends gcc libc6-dev pkg-config golang-go
COPY target/packages/libportalock0_*.deb target/packages/libportalock-dev_*.deb /packages/
RUN dpkg -i /packages/*.deb
COPY bindings/go /src/bindings/go
COPY examples/go /src/examples/go
WORKDIR /src/examples/go
RUN go build -trimpath -o /service ./service

FROM docker.io/library/debian:bookworm-slim
COPY target/packages/libportalock0_*.deb target/packages/portalock_*.deb /packages/
# rediss:// URLs need the CA certificates.
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates /packages/*.deb \
    && rm -r /packages /var/lib/apt/lists/*
COPY --from=build /service /service
# Kubernetes can check runAsNonRoot only for a numeric user.
USER 65534:65534
EXPOSE 8080
# With the brackets no shell is started, so the service itself gets SIGTERM.
ENTRYPOINT ["/service"]
