# A static binary on distroless. Build it from the root of the repository:
#
#	docker build -f deploy/Dockerfile -t sotto .
#	docker run -p 8080:8080 -v sotto:/var/lib/sotto --stop-timeout 35 sotto
#
# Flags after the name of the image replace those below. Probes are GET /healthz
# and GET /readyz; there is no shell in the image to run a HEALTHCHECK with.
FROM golang:1.26 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
# .dockerignore admits only sources. Without .git, the version has to be given:
# docker build --build-arg VERSION=v1.2.3
COPY . .
ARG VERSION
RUN CGO_ENABLED=0 go build -trimpath -buildvcs=false -ldflags="-s -w -X main.release=$VERSION" -o /sotto ./cmd/sotto
RUN mkdir -p /data/cache

# It has the CA certificates that --files, --jwks and ACME need.
FROM gcr.io/distroless/static-debian12:nonroot
COPY --from=build /sotto /sotto
COPY --from=build --chown=65532:65532 /data /var/lib/sotto
# The first is the default of --data.
ENV STATE_DIRECTORY=/var/lib/sotto XDG_CACHE_HOME=/var/lib/sotto/cache
VOLUME /var/lib/sotto
EXPOSE 8080
# A drain takes 30 s at most, hence the longer --stop-timeout.
STOPSIGNAL SIGTERM
ENTRYPOINT ["/sotto", "serve"]
CMD ["--listen", "ws://0.0.0.0:8080"]
